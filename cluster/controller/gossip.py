"""Spreads node health between hosts by gossip. Missing gossip can only delay a change of the cluster map.

A host pushes each update to a few random peers at once, and a peer forwards any update that is new to it.
Periodic anti-entropy with one random peer repairs lost messages: the hosts compare a digest, and then their
version vectors if the digests differ. The number of messages therefore grows with the number of changes, not
with the number of nodes or hosts.
"""

import hashlib
import random
from collections.abc import Iterable, Mapping, Sequence

import attrs

from pycluster.cluster.consensus.outbox import Outbox
from pycluster.cluster.controller.node_health import LocalNodeState, NodeHealth
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, Incarnation, RunId
from pycluster.cluster.messages.peers import (
    GossipDigest,
    GossipUpdate,
    GossipVersion,
    GossipVersionVector,
    NodeGossip,
)
from pycluster.cluster.view import Health, LinkState, NodeId

FANOUT = 3
"""The number of peers to which each update is pushed."""
ANTI_ENTROPY_INTERVAL_MS = 500
QUIET_AFTER_MS, QUIET_INTERVAL_MS = 10_000, 2_000
"""A host whose state has not changed for a while runs anti-entropy less often. The hosts that did receive an
update keep the short interval, so a lost message is repaired almost as quickly.
"""
SEQ_OFFSET_RANGE = 2**31
"""The range of the clock-derived offset that is added to a host's first sequence number."""
DIGEST_BYTES = 8


@attrs.define
class _HostGossip:
    """The known state of one host's nodes. `seq` is the sequence number of that host's latest update."""

    seq: int = 0
    nodes: dict[NodeId, NodeGossip] = attrs.field(factory=dict)
    _failed: tuple[int, dict[NodeId, NodeGossip]] | None = None

    def nodes_as_failed(self) -> dict[NodeId, NodeGossip]:
        """Return the nodes as they appear while the host is fenced. Every health check reads the result, so
        rebuilding it would add load when many hosts are already fenced because of overload.
        """
        if self._failed is None or self._failed[0] != self.seq:
            self._failed = self.seq, {key: _as_failed(each) for key, each in self.nodes.items()}
        return self._failed[1]


class Gossip:
    """One host's gossip state: it collects the health of remote nodes and publishes the health of local
    nodes.

    Args:
        host_id: This host.
        first_seq: A sequence number above any that this host used before its bus started.
        now_ms: The monotonic start time.
    """

    def __init__(
        self, host_id: HostId, first_seq: int, outbox: Outbox, rng: random.Random, *, now_ms: int
    ) -> None:
        self._host_id = host_id
        self._outbox = outbox
        self._rng = rng
        # A host restored from a backup repeats an earlier start count. Without the clock-derived offset it
        # would reuse sequence numbers, and its peers would keep their stale state.
        self._own = _HostGossip(seq=first_seq + now_ms % SEQ_OFFSET_RANGE)
        self._known = {host_id: self._own}
        self._peers: Sequence[HostId] = ()
        self._summary: tuple[GossipDigest, GossipVersionVector] | None = None
        """The digest and version vector of `_known`, cached until it changes."""
        self._seen_change_count = -1
        self._next_anti_entropy_ms = self._changed_ms = now_ms
        self.change_count = 0
        """Incremented for every update received about another host."""

    def node_states(
        self, cluster_map: ClusterMap, own: Mapping[NodeId, LocalNodeState]
    ) -> dict[NodeId, LocalNodeState | NodeGossip]:
        """Return the health of all known nodes. Nodes of a fenced host are reported as down."""
        node_states: dict[NodeId, LocalNodeState | NodeGossip] = {}
        for host in cluster_map.hosts:
            if host.host_id != self._host_id and host.host_id in self._known:
                known = self._known[host.host_id]
                node_states.update(known.nodes_as_failed() if host.is_fenced else known.nodes)
        node_states.update(own)
        return node_states

    def up_to_date_replicas(self) -> dict[Incarnation, tuple[RunId, ...]]:
        """Return the replicas that each incarnation last gossiped as up to date."""
        return {
            Incarnation(node_id=node.node_id, run_id=node.run_id): node.up_to_date_replicas
            for host in self._known.values()
            for node in host.nodes.values()
            if node.run_id is not None
        }

    def handle_time(self, nodes: NodeHealth, peers: Sequence[HostId], *, now_ms: int) -> None:
        """Push local changes, and start an anti-entropy round if one is due.

        Args:
            nodes: This host's nodes.
            peers: The other hosts.
            now_ms: The monotonic time.
        """
        if peers is not self._peers:
            self._peers, hosts = peers, {*peers, self._host_id}
            self._known = {key: each for key, each in self._known.items() if key in hosts}
            self._summary = None
        if nodes.change_count != self._seen_change_count:
            self._seen_change_count = nodes.change_count
            self._publish_changes(nodes.node_states.values())
        if self._summary is None:
            self._changed_ms = now_ms
            self._next_anti_entropy_ms = min(self._next_anti_entropy_ms, now_ms + ANTI_ENTROPY_INTERVAL_MS)
        if peers and now_ms >= self._next_anti_entropy_ms:
            is_quiet = now_ms - self._changed_ms >= QUIET_AFTER_MS
            self._next_anti_entropy_ms = now_ms + (
                QUIET_INTERVAL_MS if is_quiet else ANTI_ENTROPY_INTERVAL_MS
            )
            digest, _version_vector = self._summarize()
            self._outbox.send(self._rng.choice(peers), digest)

    def forget_nodes(self, node_ids: set[NodeId]) -> None:
        """Drop the state of nodes that have left the cluster."""
        for known in self._known.values() if node_ids else ():
            # A host without nodes sends no updates, so its last ones stay to carry its sequence number.
            if remaining := {key: each for key, each in known.nodes.items() if key not in node_ids}:
                known.nodes = remaining

    def next_deadline_ms(self) -> int:
        """Return when :meth:`handle_time` must next be called."""
        return self._next_anti_entropy_ms

    def handle_update(self, sender: HostId, update: GossipUpdate) -> None:
        """Apply a gossip update from a peer, and forward it if it is new."""
        if update.host_id not in self._peers:
            return
        known = self._known.setdefault(update.host_id, _HostGossip())
        if update.seq <= known.seq:
            return
        if update.since_seq > known.seq:
            # An earlier update was lost: start anti-entropy with the sender.
            self._send_version_vector(sender)
            return
        before, known.seq = known.seq, update.seq
        if update.since_seq == 0:
            known.nodes.clear()
        known.nodes.update({each.node_id: each for each in update.nodes})
        self.change_count += 1
        self._summary = None
        self._push(update.host_id, since_seq=before, exclude=sender)

    def handle_digest(self, sender: HostId, message: GossipDigest) -> None:
        """Reply with this host's version vector if the peer's digest differs from the local one."""
        if message != self._summarize()[0]:
            self._send_version_vector(sender)

    def handle_version_vector(self, sender: HostId, message: GossipVersionVector) -> None:
        """Compare a peer's version vector: send the updates that the peer lacks, and request the updates that
        this host lacks.
        """
        theirs = {each.host_id: each.seq for each in message.versions}
        if theirs.get(self._host_id, 0) > self._own.seq:
            # This host's state was restored from a backup: continue above the sequence number that peers have
            # seen.
            self._own.seq = theirs[self._host_id]
            self._own.nodes.clear()
            self._summary = None
            self._seen_change_count = -1
        for host_id, known in self._known.items():
            if known.seq > theirs.get(host_id, 0) and known.nodes:
                self._send_update(sender, host_id, since_seq=theirs.get(host_id, 0))
        lacks = (theirs.get(peer, 0) > self._seq_of(peer) for peer in self._peers)
        if not message.is_reply and any(lacks):
            self._send_version_vector(sender, is_answer=True)

    def _publish_changes(self, node_states: Iterable[LocalNodeState]) -> None:
        """Queue an update for the local nodes whose state has changed."""
        seq, before = self._own.seq + 1, self._own.seq if self._own.nodes else 0
        changed = False
        for node_state in node_states:
            update = NodeGossip(
                node_id=node_state.node_id,
                seq=seq,
                run_id=node_state.run_id,
                health=node_state.health,
                link=node_state.link,
                changed_unix_ms=node_state.changed_unix_ms,
                announced=node_state.announced,
                is_unresponsive=node_state.is_unresponsive,
                is_loading=node_state.is_loading,
                replication_fault=node_state.replication_fault,
                up_to_date_replicas=node_state.up_to_date_replicas,
                is_empty=node_state.is_empty,
                backfill=node_state.backfill,
                write_error=node_state.write_error,
                is_aof_incomplete=node_state.is_aof_incomplete,
                settings_version=node_state.settings_version,
                delays=node_state.delays,
            )
            known = self._own.nodes.get(node_state.node_id)
            if known is None or attrs.evolve(known, seq=seq) != update:
                self._own.nodes[node_state.node_id] = update
                changed = True
        if changed:
            self._own.seq, self._summary = seq, None
            self._push(self._host_id, since_seq=before)

    def _push(self, host_id: HostId, *, since_seq: int, exclude: HostId | None = None) -> None:
        others = [peer for peer in self._peers if peer not in (host_id, exclude)]
        for peer in self._rng.sample(others, min(FANOUT, len(others))):
            self._send_update(peer, host_id, since_seq=since_seq)

    def _send_update(self, peer: HostId, host_id: HostId, *, since_seq: int) -> None:
        known = self._known[host_id]
        nodes = tuple(each for each in known.nodes.values() if each.seq > since_seq)
        self._outbox.send(
            peer, GossipUpdate(host_id=host_id, since_seq=since_seq, seq=known.seq, nodes=nodes)
        )

    def _send_version_vector(self, peer: HostId, *, is_answer: bool = False) -> None:
        self._outbox.send(peer, self._version_vector(is_answer=is_answer))

    def _version_vector(self, *, is_answer: bool = False) -> GossipVersionVector:
        versions = tuple(GossipVersion(host_id=key, seq=each.seq) for key, each in self._known.items())
        return GossipVersionVector(versions=versions, is_reply=is_answer)

    def _summarize(self) -> tuple[GossipDigest, GossipVersionVector]:
        if self._summary is None:
            self._summary = GossipDigest(digest=self._digest()), self._version_vector()
        return self._summary

    def _digest(self) -> bytes:
        # Skip hosts without nodes: they send no updates, so peers do not know their sequence numbers.
        seqs = sorted((key, each.seq) for key, each in self._known.items() if each.nodes)
        return hashlib.blake2b(repr(seqs).encode(), digest_size=DIGEST_BYTES).digest()

    def _seq_of(self, host_id: HostId) -> int:
        known = self._known.get(host_id)
        return 0 if known is None else known.seq


def _as_failed(update: NodeGossip) -> NodeGossip:
    return attrs.evolve(update, health=Health.FAIL, link=LinkState.DISCONNECTED)
