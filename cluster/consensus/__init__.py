"""Consensus: commits cluster maps by Paxos over a single register, and grants write leases to hosts.

Every voter (1, 3 or 5 of the hosts) is an acceptor. One of them, the coordinator, is the only proposer.

1. Pre-vote. A voter that misses the coordinator's heartbeats first checks that a quorum misses the heartbeats
   too, so that one isolated host cannot depose a healthy coordinator.
2. Phase 1 (prepare, promise). The candidate collects promises for a new ballot from a quorum, and adopts the
   accepted map with the highest ballot and version.
3. Phase 2 (accept, accepted). It commits that map again under its own ballot. After that, each batch of
   changes takes a single phase 2 round, as in Multi-Paxos.

Unlike textbook Multi-Paxos, there is no log: each version replaces the whole map, and at most one is in
flight. The map also lists the voters. The voters change one at a time and at least one lease apart. A version
needs a joint quorum: a majority of its own voters and a majority of the previous version's voters.

Invariants:

- Of any two committed maps, one is a later version of the other.
- An acceptor persists a promise or an accepted map before it replies, and never accepts a ballot lower than
  the one that it has promised, even across restarts.
- A voter that is found to have lost promises (its state file was restored) does not vote until it is
  re-added.
- A host's primaries accept writes only under a lease from a majority of the voters. The primaries of a fenced
  host are replaced only after a quorum has seen its last lease expire. Leases assume bounded clock drift; the
  safety of Paxos does not depend on clocks.
"""
