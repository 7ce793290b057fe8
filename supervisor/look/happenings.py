"""Cluster events from all hosts, as `top` and `history --follow` show them."""

from collections.abc import Iterator
from datetime import datetime

import attrs

from pycluster.cluster.charter.charter import ClusterMap, HostId
from pycluster.cluster.slots import from_bitset, to_bitset
from pycluster.files.history import FailoverRecord
from pycluster.files.restarts import KILLED, RESUMED, SPARED, Hang, Restart


@attrs.frozen(kw_only=True)
class Happening:
    """A cluster event.

    Attributes:
        unix_ms: The time at which the event occurred or was detected.
        kind: `primary`, `move`, `member`, `host`, `vote`, `restart`, `hang` or `backup`.
        text: A human-readable description.
        reason: The cause; empty if unknown.
        passage: The failover record, for a change of primary.
    """

    unix_ms: int
    kind: str
    text: str
    reason: str = ""
    passage: FailoverRecord | None = None

    def __str__(self) -> str:
        return f"{self.text}: {self.reason}" if self.reason else self.text

    @property
    def time(self) -> str:
        """The time of day in the local time zone."""
        return f"{datetime.fromtimestamp(self.unix_ms / 1_000):%H:%M:%S}"

    def to_plain(self) -> dict[str, object]:
        """Convert to JSON fields, without the failover record."""
        return {"unix_ms": self.unix_ms, "kind": self.kind, "text": self.text, "reason": self.reason}


def of_restart(restart: Restart, host: str = "") -> Happening:
    """Build the event for a process restart. `host` is its address if it is on another host."""
    place = f"{host}:" if host else ""
    return Happening(
        unix_ms=restart.unix_ms,
        kind="restart",
        text=f"{place}{restart.process} exited and is restarting",
        reason=restart.reason,
    )


def of_hang(hang: Hang, host: str = "") -> Happening:
    """Build the event for a node that hung or resumed. `host` is its address if it is on another host."""
    text = {
        KILLED: "hung and was killed",
        SPARED: "is hung, but has not been killed because it may hold the only current data",
        RESUMED: "is responding again",
    }.get(hang.outcome, "hung")
    place = f"{host}:" if host else ""
    return Happening(unix_ms=hang.unix_ms, kind="hang", text=f"{place}{hang.process} {text}")


def of_passage(passage: FailoverRecord) -> Happening:
    """Build the event for a change of primary."""
    before, after = passage.before_at or passage.before, passage.after_at or passage.after
    reason = f"{passage.reason} in {passage.command.upper()}" if passage.command else passage.reason
    lost = f", {passage.lost_bytes} B lost" if passage.lost_bytes else ""
    is_first = before is None or passage.reason == "started"
    return Happening(
        unix_ms=passage.unix_ms,
        kind="primary",
        text=f"{after} became primary of {passage.slots}",
        reason="started" if is_first else f"{before} {reason}{lost}",
        passage=passage,
    )


def changes_between(before: ClusterMap, after: ClusterMap, *, unix_ms: int) -> Iterator[Happening]:
    """Yield the events between two cluster map versions, except for failovers, which come from the
    history.
    """

    def happened(kind: str, text: str, reason: str = "") -> Happening:
        return Happening(unix_ms=unix_ms, kind=kind, text=text, reason=reason)

    for node_id in after.members_by_id.keys() - before.members_by_id.keys():
        yield happened("member", f"{after.names[node_id]} joined the cluster")
    for node_id in before.members_by_id.keys() - after.members_by_id.keys():
        yield happened("member", f"{before.names[node_id]} left the cluster")
    yield from (happened("move", text) for text in _moves(before, after))
    for host_id, host in after.hosts_by_id.items():
        old = before.hosts_by_id.get(host_id)
        if old is not None and old.is_fenced is not host.is_fenced:
            name = _host_name(after, host_id)
            text = f"host {name} is down" if host.is_fenced else f"host {name} is back"
            yield happened("host", text, "unreachable" if host.is_fenced else "")
    if set(before.voters) != set(after.voters):
        names = ", ".join(_host_name(after, host_id) for host_id in after.voters)
        gone = [_host_name(before, host_id) for host_id in before.voters if host_id not in after.voters]
        yield happened("vote", f"the voters are now {names}", f"removed {', '.join(gone)}" if gone else "")


def new_primaries(before: ClusterMap, after: ClusterMap, *, unix_ms: int) -> Iterator[tuple[str, Happening]]:
    """Yield the name of each new primary with a fallback event, for use if no failover record arrives."""
    for shard in after.shards:
        old = before.shards_by_id.get(shard.shard_id)
        if old is not None and old.primary_id != shard.primary_id:
            name, was = after.names[shard.primary_id], before.names[old.primary_id]
            yield (
                name,
                Happening(
                    unix_ms=unix_ms,
                    kind="primary",
                    text=f"{name} became primary of {shard.display_name}",
                    reason=f"replacing {was}",
                ),
            )


def _moves(before: ClusterMap, after: ClusterMap) -> Iterator[str]:
    """Describe the slots that moved between shards."""
    for shard in after.shards:
        for source in before.shards:
            if source.shard_id == shard.shard_id or not (shard.slots and source.slots):
                continue
            if moved := from_bitset(to_bitset(source.slots) & to_bitset(shard.slots)):
                was, now = before.names[source.primary_id], after.names[shard.primary_id]
                yield f"slots {' '.join(map(str, moved))} moved from {was} to {now}"


def _host_name(cluster_map: ClusterMap, host_id: HostId) -> str:
    """Return the host's bus address, or its abbreviated id if it has no bus port."""
    host = cluster_map.hosts_by_id.get(host_id)
    return host.bus_host if host is not None and host.bus_port else f"{host_id:.8}"
