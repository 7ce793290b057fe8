"""Warns of changes that lower durability or consistency, or that disconnect TLS clients. No I/O."""

from collections.abc import Iterator, Mapping

from pycluster.cluster.shard_mode import CONSISTENCY_DEFAULT_SETTING, Consistency
from pycluster.node.proxy.spec import effective_timeout_ms
from pycluster.runtime.shard_kind import PERSISTENCE_DEFAULT_SETTING, saves_only_at_stop
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.port_entries import PortEntry
from pycluster.supervisor.configuration.ports import Port
from pycluster.supervisor.directory.node_settings import shard_settings
from pycluster.supervisor.wording import join_with_and

_FSYNC_RANKS = {"no": 0, "everysec": 1, "always": 2}


def describe_weaker_guarantees(before: ClusterConfig, after: ClusterConfig) -> list[str]:
    """Return a warning for each way in which `after` can lose writes that `before` keeps."""
    scopes: dict[str, list[str]] = {}
    for port in sorted({0, *before.plain_ports} & {0, *after.plain_ports} - after.closing_ports):
        for risk in _durability_risks(*(shard_settings(each, port).values for each in (before, after))):
            scopes.setdefault(risk, []).append(PortEntry(port, "").scope)
    warnings = [f"lower durability for {join_with_and(names)}: {risk}" for risk, names in scopes.items()]
    if after.ack_replicas < before.ack_replicas:
        counts = f"{after.ack_replicas} of the replicas instead of {before.ack_replicas}"
        warnings.append(f"lower consistency: writes will wait for {counts}, so a failover can lose more")
    else:
        warnings += (
            f"lower consistency for port {port}: a failover can lose more writes"
            for port in sorted({*before.plain_ports} & {*after.plain_ports} - after.closing_ports)
            if _consistency_rank(after, port) < _consistency_rank(before, port)
        )
    return warnings


def _consistency_rank(config: ClusterConfig, port: int) -> int:
    values = shard_settings(config, port).values
    if values.get("consistency", "").lower() == Consistency.ACKNOWLEDGED.value:
        return 2
    # On a single host, neither writes nor deletions wait for a replica by default.
    return int(
        values.get(CONSISTENCY_DEFAULT_SETTING) != Consistency.EVENTUAL.value and bool(config.bus_port)
    )


def _durability_risks(old: Mapping[str, str], new: Mapping[str, str]) -> Iterator[str]:
    had_aof, has_aof = (each.get("appendonly", "").lower() == "yes" for each in (old, new))
    old_fsync, fsync = (each.get("appendfsync", "everysec").lower() for each in (old, new))
    had_files = had_aof or old.get("save")
    if saves_only_at_stop(new):
        yield from ["a cache saves only when it stops, so a crash loses all keys"] if had_files else ()
    elif (had_files or PERSISTENCE_DEFAULT_SETTING in old) and not (has_aof or new.get("save")):
        yield "without snapshots or an AOF, `down` or a reboot loses all keys"
    elif saves_only_at_stop(old) and not has_aof:
        yield "with periodic snapshots, a crash revives deleted and replaced values"
    elif had_aof and not has_aof:
        yield "without the AOF, a crash loses the writes since the last snapshot"
    elif had_aof and _FSYNC_RANKS[fsync] < _FSYNC_RANKS[old_fsync]:
        yield f"a power failure loses more writes with appendfsync {fsync} than with {old_fsync}"


def describe_tls_disconnects(before: ClusterConfig, after: ClusterConfig) -> list[str]:
    """Return a warning for each port whose proxy threads are replaced, which closes TLS connections."""
    changes_workers = before.proxy_workers != after.proxy_workers
    return [
        f"the TLS clients of port {port.number} will be disconnected, and must reconnect"
        for port in before.proxy_ports
        if before.settings.get("tls-cert-file") and (changes_workers or _is_reconfigured(port, before, after))
    ]


def _is_reconfigured(port: Port, before: ClusterConfig, after: ClusterConfig) -> bool:
    """Return whether `port` stays open with other options, or with another derived timeout."""
    if port.number not in after.ports:
        return False
    old_ms, new_ms = (
        effective_timeout_ms(port.timeout_ms, shard_settings(each, port.plain_port).values)
        for each in (before, after)
    )
    return after.ports[port.number] != port or old_ms != new_ms
