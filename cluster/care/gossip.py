"""Spreads the health of all nodes from host to host. No change of the charter depends on it.

A change is sent to a few random hosts at once, and whoever learns something new from it passes it on. Lost
messages are made up for by comparing with one random host now and then: first a digest, and the versions if
the digests differ. So the number of messages grows with the number of changes, not with that of nodes or
hosts.
"""

import hashlib
import random
from collections.abc import Iterable, Mapping, Sequence

import attrs

from pycluster.cluster.care.health import NodeHealth, NodeLife
from pycluster.cluster.charter.charter import Charter, HostId
from pycluster.cluster.messages.peers import News, NewsDigest, NewsVersion, NewsVersions, NodeNews
from pycluster.cluster.view import Health, LinkState, NodeId
from pycluster.cluster.votes.outbox import Outbox

PASSED_ON_TO = 3
"""To how many hosts news is passed on at once."""
COMPARE_MS = 500
FIRST_NUMBERS = 2**31
"""Of so many numbers, the time of its start says which one a host begins with."""
DIGEST_BYTES = 8


@attrs.define
class _Known:
    """What is known of one host's nodes; ``number`` is that of its newest change."""

    number: int = 0
    nodes: dict[NodeId, NodeNews] = attrs.field(factory=dict)


class Gossip:
    """What one host knows of other hosts' nodes, and tells them of its own.

    Args:
        host_id: This host.
        first_number: Above all numbers that this host's changes had before its bus started.
        now_ms: The monotonic time of the start.
    """

    def __init__(
        self, host_id: HostId, first_number: int, outbox: Outbox, rng: random.Random, *, now_ms: int
    ) -> None:
        self._host_id = host_id
        self._outbox = outbox
        self._rng = rng
        # A host that was restored from a copy begins as often as before. If its news had the same numbers as
        # what others have heard, they would go on with the old.
        self._own = _Known(number=first_number + now_ms % FIRST_NUMBERS)
        self._known = {host_id: self._own}
        self._peers: Sequence[HostId] = ()
        self._looked_at = -1
        self._compare_ms = now_ms
        self.changes = 0
        """Counts everything that was learned of other hosts."""

    def lives(self, charter: Charter, own: Mapping[NodeId, NodeLife]) -> dict[NodeId, NodeLife | NodeNews]:
        """The health of all known nodes; those of a host that is out of the cluster are down."""
        lives: dict[NodeId, NodeLife | NodeNews] = {}
        for host in charter.hosts:
            if host.host_id != self._host_id and host.host_id in self._known:
                nodes = self._known[host.host_id].nodes
                lives.update({key: _down(each) for key, each in nodes.items()} if host.is_out else nodes)
        lives.update(own)
        return lives

    def handle_time(self, nodes: NodeHealth, peers: Sequence[HostId], *, now_ms: int) -> None:
        """Send what has changed here, and compare with another host if it is time to.

        Args:
            nodes: Those of this host.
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
        """When :meth:`handle_time` has something to do."""
        return self._compare_ms

    def handle_news(self, sender: HostId, news: News) -> None:
        """Take over another host's news about nodes."""
        if news.host_id not in self._peers:
            return
        known = self._known.setdefault(news.host_id, _Known())
        if news.number <= known.number:
            return
        if news.since > known.number:
            # A change in between was lost.
            self._compare(sender)
            return
        before, known.number = known.number, news.number
        if news.since == 0:
            known.nodes.clear()
        known.nodes.update({each.node_id: each for each in news.nodes})
        self.changes += 1
        self._pass_on(news.host_id, since=before, but=sender)

    def handle_digest(self, sender: HostId, message: NewsDigest) -> None:
        """Answer another host's digest if it differs from that of this host."""
        if message.digest != self._digest():
            self._compare(sender)

    def handle_versions(self, sender: HostId, message: NewsVersions) -> None:
        """Another host lists how much it knows: send it what it lacks, and ask for what is missing here."""
        theirs = {each.host_id: each.number for each in message.versions}
        if theirs.get(self._host_id, 0) > self._own.number:
            # This host's memory was restored from a copy: number its news above what others have seen.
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
        """Queue news of own nodes whose state has changed."""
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
        # A host without nodes has no news, so the others don't know its number.
        numbers = sorted((key, each.number) for key, each in self._known.items() if each.nodes)
        return hashlib.blake2b(repr(numbers).encode(), digest_size=DIGEST_BYTES).digest()

    def _number_of(self, host_id: HostId) -> int:
        known = self._known.get(host_id)
        return 0 if known is None else known.number


def _down(news: NodeNews) -> NodeNews:
    return attrs.evolve(news, health=Health.FAIL, link=LinkState.DISCONNECTED)
