"""The controller: failure detection, failover, switchover, in-sync sets and slot migration.

Each bus monitors its own nodes, reports them to the coordinator and gossips their health to the other hosts.
The controller runs on the coordinator. It turns the reports into changes of the cluster map and into
directives for individual nodes.

Invariants:

- A shard has at most one writer. A new primary is committed only after the old one is fenced: it has paused
  writes, its process has exited, or its host's lease has expired on the clocks of a quorum.
- A paused primary or fenced replica resumes only on a later version of the cluster map, never on a timeout.
- In acknowledged mode with `ack-replicas` k, a failover promotes only a node that is known to have every
  acknowledged write. Normally that requires the offsets of all but k - 1 members of the in-sync set. Only a
  forced failover accepts data loss.
- A migration transfers its slots in a single map version, and the source deletes its keys only after that.
"""
