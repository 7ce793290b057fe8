"""Describes what a crash would lose, for the output of `up` and `status`. No I/O."""

from collections.abc import Iterable, Mapping

from pycluster.cluster.shard_mode import CONSISTENCY_DEFAULT_SETTING, Consistency
from pycluster.runtime.shard_kind import PERSISTENCE_DEFAULT_SETTING, is_cache, saves_only_at_stop
from pycluster.supervisor.monitoring.report.limits import describe_ports
from pycluster.supervisor.monitoring.report.report import NodeReport
from pycluster.supervisor.wording import join_with_and

_LOSS_BY_FSYNC = {
    "always": "no acknowledged write",
    "everysec": "at most the last 2 s of writes",
    "no": "the writes that the kernel has not flushed",
}


def describe_crash_loss(settings: Mapping[str, str], *, has_aof: bool) -> str:
    """Describe a node by the settings that it was assigned, and by whether it currently has an AOF."""
    fsync = settings.get("appendfsync", "everysec").lower()
    is_replicated = settings.get(CONSISTENCY_DEFAULT_SETTING) == Consistency.REPLICATED.value
    if has_aof and fsync != "always" and is_replicated:
        loss = f"loses nothing, and a power failure {_LOSS_BY_FSYNC[fsync]} (append-only file)"
    elif has_aof:
        loss = f"loses {_LOSS_BY_FSYNC[fsync]} (append-only file)"
    elif saves_only_at_stop(settings):
        loss = "loses all keys, and revives no old value (saved only at a clean stop)"
    elif settings.get("save", "").strip() or PERSISTENCE_DEFAULT_SETTING in settings:
        loss = "loses the writes since the last snapshot"
    else:
        loss = "loses all keys (persistence is off)"
    return f"{'cache' if is_cache(settings) else 'store'}; a crash of all nodes {loss}"


def describe_crash_losses(nodes: Iterable[NodeReport]) -> list[str]:
    """Return a line for each group of nodes that would lose the same. A silent node is omitted."""
    groups: dict[str, list[NodeReport]] = {}
    for node in nodes:
        if node.crash_loss:
            groups.setdefault(node.crash_loss, []).append(node)
    return [f"{_name(group)}: {loss}" for loss, group in groups.items()]


def _name(nodes: list[NodeReport]) -> str:
    sharded = [node.name for node in nodes if not node.plain_port]
    ports = sorted({node.plain_port for node in nodes} - {0})
    names = [describe_ports(sharded, ())] if sharded else []
    return join_with_and([*names, describe_ports((), ports)] if ports else names)
