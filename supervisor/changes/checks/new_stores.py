"""Checks that a cache has the disk space for an AOF before a change makes it a store."""

from pycluster.runtime.shard_kind import PERSISTENCE_DEFAULT_SETTING, PersistenceDefault
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.port_entries import PortEntry
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import shard_settings
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.monitoring.aof_space import measure_disk_space
from pycluster.supervisor.monitoring.collector import probe_nodes
from pycluster.supervisor.monitoring.report.limits import describe_size


def check_new_stores(directory: ClusterDirectory, before: ClusterConfig, after: ClusterConfig) -> None:
    """Raise `InputError` if this host lacks the space for the AOFs of its running nodes. Blocks."""
    ports = [
        port
        for port in (*before.plain_ports, 0)
        if port in (0, *after.plain_ports)
        and (_default(before, port), _default(after, port))
        == (PersistenceDefault.CACHE.value, PersistenceDefault.STORE.value)
    ]
    if not (plans := [plan for plan in before.active_nodes if plan.plain_port in ports]):
        return
    replies = {plan: reply for plan, reply in zip(plans, probe_nodes(before, plans), strict=True) if reply}
    try:
        spaces = measure_disk_space(directory, ports, replies)
    except OSError as exc:
        raise InputError(f"cannot measure the space for an append-only file: {exc}") from exc
    for port, space in spaces.items():
        if not space.suffices:
            needed, free = (describe_size(each) for each in space)
            raise InputError(
                f"{PortEntry(port, '').scope} would become a store, and an append-only file needs {needed} "
                f"of disk space, but {free} are free in {directory.path}; add space, or delete keys"
            )


def _default(config: ClusterConfig, port: int) -> str | None:
    return shard_settings(config, port).values.get(PERSISTENCE_DEFAULT_SETTING)
