"""Cluster events from all hosts, as `top` and `history --follow` show them."""

from collections.abc import Iterator
from datetime import datetime

import attrs

from pycluster.cluster.history.loss import is_loss_unknown, is_promoted_empty
from pycluster.cluster.history.record import FailoverRecord
from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.slots import from_bitset, to_bitset
from pycluster.shared_state.restarts import KILLED, RESUMED, SPARED, HangRecord, RestartRecord


@attrs.frozen(kw_only=True)
class ClusterEvent:
    """A cluster event.

    Attributes:
        unix_ms: The time at which the event occurred or was detected.
        kind: `primary`, `move`, `member`, `host`, `vote`, `restart`, `hang` or `backup`.
        text: A human-readable description.
        reason: The cause; empty if unknown.
        failover: The failover record, for a change of primary.
    """

    unix_ms: int
    kind: str
    text: str
    reason: str = ""
    failover: FailoverRecord | None = None

    def __str__(self) -> str:
        return f"{self.text}: {self.reason}" if self.reason else self.text

    @property
    def time(self) -> str:
        """The time of day in the local time zone."""
        return f"{datetime.fromtimestamp(self.unix_ms / 1_000):%H:%M:%S}"

    def to_plain(self) -> dict[str, object]:
        """Convert to JSON fields, without the failover record."""
        return {"unix_ms": self.unix_ms, "kind": self.kind, "text": self.text, "reason": self.reason}


def restart_event(restart: RestartRecord, prefix: str) -> ClusterEvent:
    """Build the event for a process restart. `prefix` is `HOST:` if it is on another host."""
    text = f"{prefix}{restart.process} exited and is restarting"
    return ClusterEvent(unix_ms=restart.unix_ms, kind="restart", text=text, reason=restart.reason)


def hang_event(hang: HangRecord, prefix: str) -> ClusterEvent:
    """Build the event for a node that hung or resumed. `prefix` is `HOST:` if it is on another host."""
    text = {
        KILLED: "hung and was killed",
        SPARED: "is hung, but has not been killed because it may hold the only current data",
        RESUMED: "is responding again",
    }.get(hang.outcome, "hung")
    return ClusterEvent(unix_ms=hang.unix_ms, kind="hang", text=f"{prefix}{hang.process} {text}")


def failover_event(failover: FailoverRecord) -> ClusterEvent:
    """Build the event for a change of primary."""
    before, after = failover.before_at or failover.before, failover.after_at or failover.after
    reason = f"{failover.reason} in {failover.command.upper()}" if failover.command else failover.reason
    lost = f", {failover.lost_bytes} B lost" if failover.lost_bytes else ""
    lost += ", loss unknown" if is_loss_unknown(failover) else ""
    lost += ", no keys left" if is_promoted_empty(failover) else ""
    is_first = before is None or failover.reason == "started"
    return ClusterEvent(
        unix_ms=failover.unix_ms,
        kind="primary",
        text=f"{after} became primary of {failover.slots}",
        reason=f"started{lost}" if is_first else f"{before} {reason}{lost}",
        failover=failover,
    )


def events_between(before: ClusterMap, after: ClusterMap, *, unix_ms: int) -> Iterator[ClusterEvent]:
    """Yield the events between two cluster map versions, except for failovers, which come from the
    history.
    """

    def event(kind: str, text: str, reason: str = "") -> ClusterEvent:
        return ClusterEvent(unix_ms=unix_ms, kind=kind, text=text, reason=reason)

    for node_id in after.members_by_id.keys() - before.members_by_id.keys():
        yield event("member", f"{after.display_names_by_id[node_id]} joined the cluster")
    for node_id in before.members_by_id.keys() - after.members_by_id.keys():
        yield event("member", f"{before.display_names_by_id[node_id]} left the cluster")
    yield from (event("move", text) for text in _describe_slot_moves(before, after))
    for host_id, host in after.hosts_by_id.items():
        old = before.hosts_by_id.get(host_id)
        if old is not None and old.is_fenced is not host.is_fenced:
            name = _host_name(after, host_id)
            text = f"host {name} is down" if host.is_fenced else f"host {name} is back"
            yield event("host", text, "unreachable" if host.is_fenced else "")
    if set(before.voters) != set(after.voters):
        names = ", ".join(_host_name(after, host_id) for host_id in after.voters)
        removed = [_host_name(before, host_id) for host_id in before.voters if host_id not in after.voters]
        yield event("vote", f"the voters are now {names}", f"removed {', '.join(removed)}" if removed else "")


def _describe_slot_moves(before: ClusterMap, after: ClusterMap) -> Iterator[str]:
    """Describe the slots that moved between shards."""
    for shard in after.shards:
        for source in before.shards:
            if source.shard_id == shard.shard_id or not (shard.slots and source.slots):
                continue
            if moved := from_bitset(to_bitset(source.slots) & to_bitset(shard.slots)):
                old_name, new_name = (
                    before.display_names_by_id[source.primary_id],
                    after.display_names_by_id[shard.primary_id],
                )
                yield f"slots {' '.join(map(str, moved))} moved from {old_name} to {new_name}"


def _host_name(cluster_map: ClusterMap, host_id: HostId) -> str:
    """Return the host's bus address, or its abbreviated id if it has no bus port."""
    host = cluster_map.hosts_by_id.get(host_id)
    return host.bus_host if host is not None and host.bus_port else f"{host_id:.8}"
