"""Spreads node health between hosts by gossip. No change of the cluster map depends on it.

A host pushes each update to a few random peers at once, and a peer forwards any update that is new to it.
Periodic anti-entropy with one random peer repairs lost messages: the hosts compare a digest, and then their
version vectors if the digests differ. The number of messages therefore grows with the number of changes, not
with the number of nodes or hosts.
"""

import hashlib
import random
from collections.abc import Iterable, Mapping, Sequence

import attrs

from pycluster.cluster.care.health import NodeHealth, NodeLife
from pycluster.cluster.charter.charter import ClusterMap, HostId
from pycluster.cluster.messages.peers import News, NewsDigest, NewsVersion, NewsVersions, NodeNews
from pycluster.cluster.view import Health, LinkState, NodeId
from pycluster.cluster.votes.outbox import Outbox

PASSED_ON_TO = 3
"""The number of peers to which each update is pushed."""
COMPARE_MS = 500
FIRST_NUMBERS = 2**31
"""The range of the clock-derived offset that is added to a host's first sequence number."""
DIGEST_BYTES = 8


@attrs.define
class _Known:
    """The known state of one host's nodes. `number` is the sequence number of that host's latest update."""

    number: int = 0
    nodes: dict[NodeId, NodeNews] = attrs.field(factory=dict)


class Gossip:
    """One host's gossip state: it collects the health of remote nodes and publishes that of local nodes.

    Args:
        host_id: This host.
        first_number: A sequence number above any that this host used before its bus started.
        now_ms: The monotonic start time.
    """

    def __init__(
        self, host_id: HostId, first_number: int, outbox: Outbox, rng: random.Random, *, now_ms: int
    ) -> None:
        self._host_id = host_id
        self._outbox = outbox
        self._rng = rng
        # A host restored from a backup repeats an earlier start count. Without the clock-derived offset it
        # would reuse sequence numbers, and its peers would keep their stale state.
        self._own = _Known(number=first_number + now_ms % FIRST_NUMBERS)
        self._known = {host_id: self._own}
        self._peers: Sequence[HostId] = ()
        self._looked_at = -1
        self._compare_ms = now_ms
        self.changes = 0
        """Incremented for every update received about another host."""

    def lives(
        self, cluster_map: ClusterMap, own: Mapping[NodeId, NodeLife]
    ) -> dict[NodeId, NodeLife | NodeNews]:
        """Return the health of all known nodes. Nodes of a fenced host are reported as down."""
        lives: dict[NodeId, NodeLife | NodeNews] = {}
        for host in cluster_map.hosts:
            if host.host_id != self._host_id and host.host_id in self._known:
                nodes = self._known[host.host_id].nodes
                lives.update({key: _down(each) for key, each in nodes.items()} if host.is_out else nodes)
        lives.update(own)
        return lives

    def handle_time(self, nodes: NodeHealth, peers: Sequence[HostId], *, now_ms: int) -> None:
        """Push local changes, and start an anti-entropy round if one is due.

        Args:
            nodes: This host's nodes.
            peers: The other hosts.
            now_ms: The monotonic time.
        """
        if peers != self._peers:
            self._peers = peers
            self._known = {key: each for key, each in self._known.items() if key in {*peers, self._host_id}}
        if nodes.changes != self._looked_at:
            self._looked_at = nodes.changes
            self._note(nodes.lives.values())
        if peers and now_ms >= self._compare_ms:
            self._compare_ms = now_ms + COMPARE_MS
            digest = NewsDigest(digest=self._digest())
            self._outbox.send(self._rng.choice(peers), digest, otherwise=self._versions())

    def next_deadline_ms(self) -> int:
        """Return when :meth:`handle_time` must next be called."""
        return self._compare_ms

    def handle_news(self, sender: HostId, news: News) -> None:
        """Apply a gossip update from a peer, and forward it if it is new."""
        if news.host_id not in self._peers:
            return
        known = self._known.setdefault(news.host_id, _Known())
        if news.number <= known.number:
            return
        if news.since > known.number:
            # An earlier update was lost: start anti-entropy with the sender.
            self._compare(sender)
            return
        before, known.number = known.number, news.number
        if news.since == 0:
            known.nodes.clear()
        known.nodes.update({each.node_id: each for each in news.nodes})
        self.changes += 1
        self._pass_on(news.host_id, since=before, but=sender)

    def handle_digest(self, sender: HostId, message: NewsDigest) -> None:
        """Reply with this host's version vector if the peer's digest differs from the local one."""
        if message.digest != self._digest():
            self._compare(sender)

    def handle_versions(self, sender: HostId, message: NewsVersions) -> None:
        """Compare a peer's version vector: send the updates that the peer lacks, and request those missing
        here.
        """
        theirs = {each.host_id: each.number for each in message.versions}
        if theirs.get(self._host_id, 0) > self._own.number:
            # This host's state was restored from a backup: continue above the sequence number that peers have
            # seen.
            self._own.number = theirs[self._host_id]
            self._own.nodes.clear()
            self._looked_at = -1
        for host_id, known in self._known.items():
            if known.number > theirs.get(host_id, 0) and known.nodes:
                self._tell(sender, host_id, since=theirs.get(host_id, 0))
        lacks = (theirs.get(peer, 0) > self._number_of(peer) for peer in self._peers)
        if not message.is_answer and any(lacks):
            self._compare(sender, is_answer=True)

    def _note(self, lives: Iterable[NodeLife]) -> None:
        """Queue an update for the local nodes whose state has changed."""
        number, before = self._own.number + 1, self._own.number if self._own.nodes else 0
        changed = False
        for life in lives:
            news = NodeNews(
                node_id=life.node_id,
                number=number,
                run_id=life.run_id,
                health=life.health,
                link=life.link,
                changed_unix_ms=life.changed_unix_ms,
                announced=life.announced,
                is_silent=life.is_silent,
                is_loading=life.is_loading,
                replication_fault=life.replication_fault,
            )
            known = self._own.nodes.get(life.node_id)
            if known is None or attrs.evolve(known, number=number) != news:
                self._own.nodes[life.node_id] = news
                changed = True
        if changed:
            self._own.number = number
            self._pass_on(self._host_id, since=before)

    def _pass_on(self, host_id: HostId, *, since: int, but: HostId | None = None) -> None:
        others = [peer for peer in self._peers if peer not in (host_id, but)]
        for peer in self._rng.sample(others, min(PASSED_ON_TO, len(others))):
            self._tell(peer, host_id, since=since)

    def _tell(self, peer: HostId, host_id: HostId, *, since: int) -> None:
        known = self._known[host_id]
        nodes = tuple(each for each in known.nodes.values() if each.number > since)
        self._outbox.send(peer, News(host_id=host_id, since=since, number=known.number, nodes=nodes))

    def _compare(self, peer: HostId, *, is_answer: bool = False) -> None:
        self._outbox.send(peer, self._versions(is_answer=is_answer))

    def _versions(self, *, is_answer: bool = False) -> NewsVersions:
        versions = tuple(NewsVersion(host_id=key, number=each.number) for key, each in self._known.items())
        return NewsVersions(versions=versions, is_answer=is_answer)

    def _digest(self) -> bytes:
        # Skip hosts without nodes: they send no updates, so peers do not know their sequence numbers.
        numbers = sorted((key, each.number) for key, each in self._known.items() if each.nodes)
        return hashlib.blake2b(repr(numbers).encode(), digest_size=DIGEST_BYTES).digest()

    def _number_of(self, host_id: HostId) -> int:
        known = self._known.get(host_id)
        return 0 if known is None else known.number


def _down(news: NodeNews) -> NodeNews:
    return attrs.evolve(news, health=Health.FAIL, link=LinkState.DISCONNECTED)
