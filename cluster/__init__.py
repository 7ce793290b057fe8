"""The cluster's decision logic: consensus, slot ownership, failure detection and failover.

This package does no I/O and reads no clock. Time, randomness, disk state and messages are passed in as
arguments, so the bus process and the deterministic simulator run the same code. The entry point is
:class:`pycluster.cluster.host.Host`.

A *host* is one bus with its nodes. An *incarnation* is one run of a node's process. The *cluster map* is the
state that the hosts agree on by Paxos. The *coordinator* is the Paxos leader; it also runs the controller,
which decides on failovers and slot migrations.
"""
