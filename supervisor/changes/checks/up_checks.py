"""Validation that `up` performs before it changes anything."""

from typing import TYPE_CHECKING

import attrs

from pycluster.shared_state.join_files import read_probation
from pycluster.supervisor.changes.checks.databases import (
    CLUSTER_DATABASES,
    DATABASES_DEFAULT,
    check_databases,
)
from pycluster.supervisor.changes.checks.eviction_policies import (
    ports_needing_noeviction,
    replica_ports_needing_noeviction,
    with_noeviction,
)
from pycluster.supervisor.changes.checks.ports import (
    check_added_proxy_ports,
    check_bus_port,
    check_http_ports,
    check_ports,
)
from pycluster.supervisor.changes.description.start import facts_for_other_hosts, losses_on_other_hosts
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING, is_compression_on
from pycluster.supervisor.configuration.memory import POLICY_SETTING
from pycluster.supervisor.confirmation import confirm_impact
from pycluster.supervisor.diagnostics.hosts import REMOVED_PROBLEM, is_removed
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import has_other_hosts, load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.hints import down_warning, format_command
from pycluster.supervisor.wording import join_with_and

if TYPE_CHECKING:
    from pycluster.cluster.map.cluster_map import ClusterMap, MemberRecord


def check_membership(directory: ClusterDirectory, config: ClusterConfig) -> None:
    """Raise `SupervisorError` if this host has learned that it was removed from the cluster."""
    if config.bus_port and is_removed(directory):
        stop = (
            f"run `{format_command('down', directory.path)}`, and "
            if adoption.is_up(directory, config)
            else ""
        )
        raise SupervisorError(f"this host {REMOVED_PROBLEM}; {stop}delete {directory.path} to join again")


def check_join(directory: ClusterDirectory, up_options: UpOptions) -> None:
    """Raise `InputError` for `--join` on a host that has founded a second cluster, which cannot merge."""
    if up_options.hosts.join and read_probation(directory.path):
        raise InputError(
            f"this host has founded a second cluster; run `{format_command('down', directory.path)}` "
            f"and delete {directory.path} before you join"
        )


def plan_change(
    directory: ClusterDirectory, before: ClusterConfig, up_options: UpOptions
) -> tuple[ClusterConfig, UpOptions, list[int]]:
    """Like `validated_config`, but first add the databases for a new cache port, and the overrides that keep
    plain ports from starting to evict.

    Returns the config, the options including those additions, and the ports with new overrides.
    """
    adds_cache_port = up_options.port_numbers("cache") - {*before.port_numbers("cache")}
    # All hosts must have the same number of databases, so one host cannot change it implicitly.
    if adds_cache_port and CLUSTER_DATABASES not in before.settings and not has_other_hosts(directory):
        settings = {CLUSTER_DATABASES: str(DATABASES_DEFAULT), **up_options.settings}
        up_options = attrs.evolve(up_options, settings=settings)
    config = validated_config(directory, before, up_options)
    needing = (
        *ports_needing_noeviction(before, config),
        *replica_ports_needing_noeviction(config, _remote_primaries(directory, before, up_options)),
    )
    ports = [port for port in needing if POLICY_SETTING not in up_options.port_settings.get(port, {})]
    up_options = attrs.evolve(up_options, port_settings=with_noeviction(up_options.port_settings, ports))
    return (validated_config(directory, before, up_options) if ports else config), up_options, ports


def validated_config(
    directory: ClusterDirectory, before: ClusterConfig, up_options: UpOptions
) -> ClusterConfig:
    """Return the config with the options applied. Raises `InputError` if the change is not possible now."""
    remote = _remote_primaries(directory, before, up_options)
    primaries = {port: each.node_id for port, each in remote.items()}
    config = up_options.applied_to(directory, before, primaries).with_tls_directory(directory.path)
    if config.makes_certificates and not before.settings.get("tls-cert-file") and has_other_hosts(directory):
        _check_staged_tls_rollout(config)
    if config.bind != before.bind and adoption.is_up(directory, before):
        stop = format_command("down", directory.path)
        raise InputError(
            f"cannot change the bind address ({before.bind}) of a running cluster; run `{stop}` first"
            f"{down_warning(before)}"
        )
    if not config.bus_port and has_other_hosts(directory):
        raise InputError(
            "this host needs a bus port, because the cluster has other hosts; set one with --bus-port"
        )
    if config.bus_port != before.bus_port:
        check_bus_port(config)
    leaving = {plan.plain_port for plan in config.nodes if plan.is_leaving and plan not in before.nodes}
    leaving |= {*before.plain_ports} - {*config.plain_ports}
    if leaving and has_other_hosts(directory):
        ports = join_with_and(sorted(map(str, leaving)))
        raise InputError(
            f"cannot close port {ports}: other hosts hold replicas of its data and still serve it; to free "
            "its memory, send it FLUSHALL and lower its maxmemory"
        )
    if {*config.port_numbers("redis")} - {*before.port_numbers("redis")} or {
        *config.port_numbers("cache")
    } - {*before.port_numbers("cache")}:
        check_added_proxy_ports(before, config)
    check_http_ports(before, config)
    check_databases(directory, before, config)
    return config


def _remote_primaries(
    directory: ClusterDirectory, before: ClusterConfig, up_options: UpOptions
) -> dict[int, "MemberRecord"]:
    """Return the remote primaries of the ports that the options add to this host."""
    ports = {*up_options.opened_shard_ports} - {*before.shared_ports, *before.plain_ports}
    if not ports or not has_other_hosts(directory):
        return {}
    cluster_map = load_cluster_map(directory)
    return {
        shard.plain_port: cluster_map.members_by_id[shard.primary_id]
        for shard in cluster_map.shards
        if shard.plain_port in ports
    }


def check_new_ports(directory: ClusterDirectory, config: ClusterConfig, *, plain_advice: str) -> None:
    holder, advice = "", "; choose other ports with --port"
    if adoption.processes_with_deleted_records(directory):
        stop = format_command("down", directory.path)
        holder, advice = (
            " by a cluster whose files were deleted from this directory",
            f"; stop it with `{stop}`",
        )
    check_ports(directory, config, holder=holder, advice=advice, plain_advice=plain_advice)
    check_http_ports(None, config)


def check_running_nodes(directory: ClusterDirectory, before: ClusterConfig, after: ClusterConfig) -> None:
    """Raise `InputError` if a running node cannot support its new share of `--cache` or its new `maxclients`.

    A starting node lowers `maxclients` instead.
    """
    changes_maxclients = before.settings.get("maxclients") != after.settings.get("maxclients")
    if not (before.cache or after.cache or changes_maxclients):
        return
    # Imported lazily to keep startup fast; few starts need it.
    from pycluster.supervisor.changes.checks.settings_validation import check_maxmemory_shares, check_nodes

    check_maxmemory_shares(directory, before, after)
    if changes_maxclients:
        check_nodes(directory, after, ["maxclients"])


def confirm_data_loss(
    directory: ClusterDirectory,
    before: ClusterConfig,
    after: ClusterConfig,
    up_options: UpOptions,
    *,
    assume_yes: bool,
) -> None:
    """Report the data that `up` would evict or delete. Raises the errors of `confirm_impact`."""
    maxmemory = up_options.settings.get("maxmemory")
    is_running = adoption.running_supervisor(directory) is not None
    # A stopped cluster refuses to close a plain or Redis port.
    switches_off = COMPRESSION_SETTING in up_options.settings and not (
        is_compression_on(up_options.settings) and is_compression_on(after.settings)
    )
    if (after == before and maxmemory is None and not switches_off) or (
        up_options.closed_shard_ports and not is_running
    ):
        return
    # Imported late, because a start without changes does not need these modules.
    from pycluster.supervisor.changes.checks.data_loss import predict_impact
    from pycluster.supervisor.changes.options.cluster_wide_options import cluster_wide_setting_names

    all_hosts = None
    if maxmemory is not None and is_running and (before.common or has_other_hosts(directory)):
        cluster_map = load_cluster_map(directory)
        if cluster_wide_setting_names(before, cluster_map, {"maxmemory": maxmemory}):
            all_hosts = cluster_map
            after = after.with_cluster_wide_change({"maxmemory": maxmemory})
    impact = predict_impact(directory, before, after, all_hosts=all_hosts, warns_of_oom=True)
    if is_running and (facts := facts_for_other_hosts(before, after, up_options)):
        impact = attrs.evolve(impact, losses=[*impact.losses, *losses_on_other_hosts(directory, facts)])
    if switches_off:
        losses = _predict_switching_off(directory, before, after, up_options, is_running=is_running)
        impact = impact.with_decompression(losses)
    confirm_impact(impact, assume_yes=assume_yes)


def confirm_join(
    directory: ClusterDirectory, config: ClusterConfig, cluster_map: "ClusterMap", *, assume_yes: bool
) -> None:
    """Report the shards that this host's replicas would shrink. Raises the errors of `confirm_impact`."""
    # Imported late, because only a join needs this module at its first start.
    from pycluster.supervisor.changes.checks.data_loss import predict_new_replicas

    config = config.with_cluster_wide_settings(cluster_map.settings)
    confirm_impact(predict_new_replicas(directory, config, config.nodes, cluster_map), assume_yes=assume_yes)


def _predict_switching_off(
    directory: ClusterDirectory,
    before: ClusterConfig,
    after: ClusterConfig,
    up_options: UpOptions,
    *,
    is_running: bool,
) -> list[str]:
    """Describe the harm of `up --value-compression no`, on all hosts to which it applies."""
    from pycluster.cluster.map.setting_changes import ChangeSettings
    from pycluster.supervisor.changes.cluster_wide_change import validate_cluster_settings
    from pycluster.supervisor.changes.options.cluster_wide_options import cluster_wide_setting_names
    from pycluster.supervisor.diagnostics.decompression import (
        nodes_switching_off,
        predict_decompression,
        starts_with_compression,
    )

    if is_running and (before.common or has_other_hosts(directory)):
        cluster_map = load_cluster_map(directory)
        relevant = up_options.settings.keys() & {COMPRESSION_SETTING, "maxmemory", "maxmemory-policy"}
        given = {name: up_options.settings[name] for name in relevant}
        names = cluster_wide_setting_names(before, cluster_map, given)
        if COMPRESSION_SETTING in names:
            shared = {name: given[name] for name in names}
            change = ChangeSettings(since=cluster_map.settings.version, given=shared)
            # The cluster-wide change precedes this host's own options, such as a new limit, so both must fit.
            if losses := validate_cluster_settings(directory, cluster_map, change):
                return losses
            after = after.with_cluster_wide_change(shared)
    is_changed = before.settings.get(COMPRESSION_SETTING) != after.settings.get(COMPRESSION_SETTING)
    plans = [
        plan
        for plan in nodes_switching_off(after, [COMPRESSION_SETTING])
        if plan in before.nodes and (is_changed or starts_with_compression(directory, before, plan))
    ]
    return predict_decompression(directory, before, after, plans)


def _check_staged_tls_rollout(config: ClusterConfig) -> None:
    """Raise `InputError` if enabling TLS would cut this host off from hosts that have no certificates yet."""
    settings = config.settings
    if "yes" in (settings.get("tls-cluster", "yes"), settings.get("tls-required", "yes")):
        raise InputError(
            "enabling TLS in one step would cut off the other hosts; first run `up --tls "
            "--tls-cluster no --tls-required no` on every host, then `up --tls-cluster yes` on "
            "every host, and finally `up --tls-required yes`"
        )
