"""Collects the failover history of all hosts, for `status` and `history`."""

from collections.abc import Callable, Collection, Iterable, Sequence
from datetime import datetime
from functools import partial

import attrs
import trio

from pycluster.cluster.history.loss import is_loss_unknown, is_promoted_empty, may_have_lost_writes
from pycluster.cluster.history.record import FailoverRecord, logged_records, with_address
from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord
from pycluster.cluster.messages.host_requests import HistoryReply, HistoryRequest
from pycluster.runtime import clock
from pycluster.shared_state.history import (
    HISTORY_FILE_NAME,
    merge_records,
    parse_failover_records,
    read_history,
)
from pycluster.shared_state.migrations.history_side_files import read_side_files, without_refuted_changes
from pycluster.supervisor.directory.adoption import running_bus
from pycluster.supervisor.directory.bus_state import load_persistent_state, own_host_id
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.connections.bus_watchdog import query_hosts
from pycluster.supervisor.monitoring.report.report import NodeReport
from pycluster.supervisor.wording import join_truncated, pluralize

HISTORY_BYTES_MAX = 1024 * 1024
"""How much of the history file is read: enough for several failovers on each of a thousand nodes."""
LOSS_REPORT_WINDOW_MS = 24 * 3_600_000
"""How long `status` and `doctor` report lost writes."""


@attrs.frozen(kw_only=True)
class FailoverHistory:
    """The failover records, oldest first, and a message in `missing` for each host that could not be
    queried.
    """

    failovers: tuple[FailoverRecord, ...]
    missing: tuple[str, ...] = ()


def collect_history(
    directory: ClusterDirectory,
    *,
    bytes_max: int,
    voters_only: bool = False,
    waits_for_pending: bool = False,
    skipped_hosts: Collection[str] = (),
) -> FailoverHistory:
    """Merge the last `bytes_max` bytes of each host's failover history.

    With `voters_only`, only the current voters are queried. A coordinator writes a record up to a second
    late, to add the time of the first write. `waits_for_pending` waits for that. `skipped_hosts` are the ids
    of hosts not to query.
    """
    try:
        state = load_persistent_state(directory)
    except SupervisorError:
        state = None  # the history must stay readable if the state file is damaged, which `doctor` reports
    request = partial(HistoryRequest, waits_for_pending=waits_for_pending, with_replicated=True)
    if state and waits_for_pending and running_bus(directory):
        trio.run(
            query_hosts, directory.bus_socket, [request(host_id=state.host_id, bytes_max=0)], HistoryReply
        )
    # Records move from the map and the side files to the history file, which is therefore read last.
    logged = [] if state is None else [*logged_records(state.committed_map, state.host_id)]
    legacy = read_side_files(directory.path, None if state is None else state.committed_map)
    own = [*read_history(directory.path / HISTORY_FILE_NAME, bytes_max=bytes_max), *logged, *legacy]
    if state is None or len(state.committed_map.hosts) == 1:
        return _merged_history(own)
    ids = {*(state.committed_map.voters if voters_only else state.committed_map.hosts_by_id)} - {
        *skipped_hosts
    }
    hosts = [each for each in state.committed_map.hosts if each.host_id in ids]
    answers = trio.run(query_other_hosts, directory, hosts, partial(request, bytes_max=bytes_max))
    # Most lines are the same on all hosts, and are parsed once.
    sources = {line: host for host, answer in answers for line in answer.lines}
    others = [
        with_address(each, host) for line, host in sources.items() for each in parse_failover_records([line])
    ]
    missing = [
        f"the history of host {host.display_name} is unavailable: {answer.problem}"
        for host, answer in answers
        if answer.problem
    ]
    return attrs.evolve(_merged_history([*own, *others]), missing=tuple(missing))


def _merged_history(records: Iterable[FailoverRecord]) -> FailoverHistory:
    return FailoverHistory(failovers=tuple(without_refuted_changes(merge_records(records))))


async def query_other_hosts(
    directory: ClusterDirectory, hosts: Sequence[HostRecord], request: Callable[..., HistoryRequest]
) -> list[tuple[HostRecord, HistoryReply]]:
    """Return the history of these `hosts`, except for this host. `request` takes a `host_id`."""
    own_id = own_host_id(directory)
    hosts = [each for each in hosts if each.host_id != own_id]
    requests = [request(host_id=each.host_id) for each in hosts if not each.is_fenced]
    replies = await query_hosts(directory.bus_socket, requests, HistoryReply)
    errors = {True: "the host is unreachable", False: "the local bus is not responding"}
    return [(each, replies.get(each.host_id, HistoryReply(problem=errors[each.is_fenced]))) for each in hosts]


def with_history(
    nodes: Sequence[NodeReport], failovers: Iterable[FailoverRecord], cluster_map: ClusterMap | None = None
) -> tuple[NodeReport, ...]:
    """Annotate the nodes with their failover history. `failovers` must be ordered oldest first.

    A primary gets no promotion time if `cluster_map` shows that the record of its promotion is missing.
    """
    names = {node.node_id: node.name for node in nodes}
    last_promotion: dict[str, FailoverRecord] = {}
    last_crash: dict[str, FailoverRecord] = {}
    losses: dict[str, list[FailoverRecord]] = {}
    shard_losses: dict[str, list[FailoverRecord]] = {}
    since_unix_ms = clock.unix_ms() - LOSS_REPORT_WINDOW_MS
    for each in failovers:
        before = names.get(each.before_id) or each.before_at or each.before
        after = names.get(each.after_id) or each.after_at or each.after
        named = attrs.evolve(each, before=before, after=after)
        last_promotion[after] = named
        # Lost writes belong to the shard, so they carry over to each new primary.
        carried = [] if before is None else losses.pop(before, [])
        new = [named] if may_have_lost_writes(each) and each.unix_ms >= since_unix_ms else []
        if each.shard_id:
            # The shard id also links records if the old primary was removed, or a record is missing.
            shard_losses.setdefault(each.shard_id, []).extend(new)
            losses[after] = [*(loss for loss in carried if not loss.shard_id), *shard_losses[each.shard_id]]
        else:
            losses[after] = carried + new
        if before is not None and each.command:
            last_crash[before] = named

    def annotate(node: NodeReport) -> NodeReport:
        promotion = last_promotion.get(node.name)
        # The record may refer to an earlier node on the same port.
        if node.role == "primary" and promotion is not None and plain_port_of(promotion) == node.plain_port:
            if cluster_map is None or not _is_superseded(promotion, cluster_map):
                node = attrs.evolve(
                    node, leads_since_unix_ms=promotion.unix_ms, leads_because=promotion_reason(promotion)
                )
            if lossy := losses.get(node.name):
                node = attrs.evolve(
                    node,
                    lost_bytes=sum(each.lost_bytes or 0 for each in lossy),
                    unknown_losses=sum(is_loss_unknown(each) for each in lossy),
                    lost_unix_ms=max(each.unix_ms for each in lossy),
                )
        if (crash := last_crash.get(node.name)) is not None:
            node = attrs.evolve(node, died_in=crash.command.upper(), died_unix_ms=crash.unix_ms)
        return node

    return tuple(map(annotate, nodes))


def _is_superseded(promotion: FailoverRecord, cluster_map: ClusterMap) -> bool:
    """Return whether the map has a later primary than the record. Earlier releases record no run ids."""
    if not promotion.after_run_id or promotion.map_version > cluster_map.version:
        return False
    shard = cluster_map.shards_by_id.get(promotion.shard_id)
    return shard is None or shard.primary_run_id not in (None, promotion.after_run_id)


def plain_port_of(failover: FailoverRecord) -> int:
    """Return the plain port of the record's shard, or 0 for a shard with slots."""
    kind, _, port = failover.slots.partition(" ")
    return int(port) if kind == "port" and port.isdecimal() else 0


def promotion_reason(failover: FailoverRecord) -> str:
    """Describe why a node became primary, such as `7000 exited`."""
    is_start = failover.before is None or failover.reason == "started"
    return failover.reason if is_start else f"{failover.before} {failover.reason}"


def describe_crash(node: NodeReport) -> str:
    """Describe the node's last crash: the command that it was executing, and the time."""
    return f"{node.name} crashed while executing {node.died_in} at {format_time(node.died_unix_ms)}"


def describe_loss(node: NodeReport) -> str:
    """Describe the writes that a primary's shard has recently lost."""
    known = f"is missing {node.lost_bytes} B of writes that were lost in failovers"
    unknown = (
        f"may be missing writes after {pluralize(node.unknown_losses, 'failover')} whose loss is unknown"
    )
    losses = [text for text, amount in ((known, node.lost_bytes), (unknown, node.unknown_losses)) if amount]
    return (
        f"{node.name} {', and '.join(losses)}, most recently at {format_time(node.lost_unix_ms)}; "
        "run `history` for details"
    )


def describe_recent_losses(failovers: Iterable[FailoverRecord]) -> tuple[str, ...]:
    """Summarize the known and the possible losses of the last day, without `describe_emptied_shards`."""
    since_unix_ms = clock.unix_ms() - LOSS_REPORT_WINDOW_MS
    recent = [each for each in failovers if each.unix_ms >= since_unix_ms and not is_promoted_empty(each)]
    lost_bytes = sum(each.lost_bytes or 0 for each in recent)
    groups = {
        f"{lost_bytes} B of writes were lost": [each for each in recent if each.lost_bytes],
        "writes may have been lost": [each for each in recent if is_loss_unknown(each)],
    }
    return tuple(
        f"{loss} in a failover or start of {join_truncated(sorted({each.slots for each in records}))}, "
        f"most recently at {format_time(max(each.unix_ms for each in records))}"
        for loss, records in groups.items()
        if records
    )


def describe_removed_shard_losses(
    failovers: Iterable[FailoverRecord], cluster_map: ClusterMap
) -> tuple[str, ...]:
    """Describe the recent losses of shards that have since been removed, and so have no primary."""
    since_unix_ms = clock.unix_ms() - LOSS_REPORT_WINDOW_MS
    latest = {
        each.shard_id: each
        for each in failovers
        if each.shard_id
        and each.shard_id not in cluster_map.shards_by_id
        and each.map_version <= cluster_map.version
        and each.unix_ms >= since_unix_ms
        and may_have_lost_writes(each)
    }
    return tuple(
        f"the removed shard of {each.slots} may have lost writes in failovers, most recently at "
        f"{format_time(each.unix_ms)}; run `history` for details"
        for each in latest.values()
    )


def describe_emptied_shards(failovers: Iterable[FailoverRecord]) -> tuple[str, ...]:
    """Describe the shards that have recently continued without their keys."""
    since_unix_ms = clock.unix_ms() - LOSS_REPORT_WINDOW_MS
    latest = {
        each.shard_id: each for each in failovers if is_promoted_empty(each) and each.unix_ms >= since_unix_ms
    }
    return tuple(
        f"the shard of {each.slots} has lost any keys that it had, because {describe_promotion(each)}"
        for each in latest.values()
    )


def describe_promotion(failover: FailoverRecord) -> str:
    """Describe the promotion of a node that was not in sync."""
    state = "without keys" if is_promoted_empty(failover) else "while it was not in sync"
    node = failover.after_at or failover.after
    return f"{node} became the primary {state} at {format_time(failover.unix_ms)}"


def format_time(unix_ms: int | None, precision: str = "seconds") -> str:
    """Format a time in the local time zone."""
    return datetime.fromtimestamp((unix_ms or 0) / 1_000).astimezone().isoformat(" ", precision)
