"""The cluster map, which is the state that the hosts agree on, and the changes that can be applied to it.

The map is an immutable, versioned value. It lists the hosts, voters, nodes and cluster-wide settings, and
each shard's slots, primary and in-sync set. A change is a pure function from one map to the next; the
coordinator commits the result by Paxos.

Invariants:

- A slot or plain port belongs to at most one shard, and a shard has at most one primary incarnation.
- A change of a shard's primary or in-sync set names the entry version that it was computed for, and is
  rejected if the entry has changed since (optimistic concurrency control).
- One version adds or removes at most one voter.
"""
