"""Step 3 of `up`: checks that this host can apply a plan. Changes nothing.

`checks.plan_impact` queries the other hosts, and predicts the data that the plan evicts or deletes.
"""

import os
from pathlib import Path

from pycluster.runtime.user_lines import USERS
from pycluster.shared_state.join_files import read_probation
from pycluster.supervisor.changes.checks.databases import check_databases
from pycluster.supervisor.changes.checks.machine import check_socket_group
from pycluster.supervisor.changes.checks.new_stores import check_new_stores
from pycluster.supervisor.changes.checks.ports import (
    check_added_ports,
    check_announced_port,
    check_bus_port,
    check_http_ports,
    check_ports,
)
from pycluster.supervisor.changes.checks.settings_validation import (
    MAXCLIENTS,
    check_maxmemory_shares,
    check_nodes,
)
from pycluster.supervisor.changes.checks.user_limits import check_user_count, check_user_size
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.plan import Plan
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.port_facts import closed_shards
from pycluster.supervisor.configuration.settings import check_combination, check_settings
from pycluster.supervisor.configuration.tls_settings import check_tls
from pycluster.supervisor.configuration.users import check_password, check_user_source
from pycluster.supervisor.diagnostics.hosts import REMOVED_PROBLEM, is_removed
from pycluster.supervisor.diagnostics.versions import check_running_processes
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import check_maxmemory_share
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.hints import down_warning, format_command
from pycluster.supervisor.wording import join_truncated


def check_options(options: UpOptions) -> None:
    """Raise `InputError` for a setting that is invalid or cannot be shared by several nodes."""
    if options.cache is not None and "maxmemory" in options.settings:
        raise InputError(
            "--cache (shared by all nodes) and --maxmemory (per node) cannot be combined; pass only one"
        )
    check_settings(options.settings)
    check_combination(options.settings)
    check_socket_group(options.settings)
    if options.settings.get("unixsocket"):
        raise InputError(
            "--unixsocket is not supported for a cluster, because all nodes would listen on the same path"
        )


def check_config(plan: Plan) -> None:
    """Raise `InputError` if the nodes could not start with the plan's settings, users or memory limits."""
    options, config, joiner = plan.options, plan.config, plan.seen.joiner
    if USERS in options.settings:
        before = plan.before.settings if plan.seen.config else {}
        check_user_count(before, config.settings)
        check_user_size(plan.before.given if plan.seen.config else {}, config.given)
    entries = [name for name, each in config.common.items() if each.value]
    if joiner is not None:
        check_user_source(joiner.cluster.settings, config.settings, options.settings, entries)
        check_socket_group(config.settings)
    elif plan.seen.config is not None and options.settings:
        check_password(config.settings, options.settings)
        check_combination(config.settings)
        check_user_source(plan.before.settings, config.settings, options.settings, entries)
    if plan.seen.config is None or options.cache or options.port_settings or options.opened_shard_ports:
        check_maxmemory_share(config)
    check_announced_port(plan.seen.config, config)


def check_host(directory: ClusterDirectory, plan: Plan) -> list[str]:
    """Check a plan against this host's machine and processes. Returns warnings; raises `SupervisorError`."""
    before, config, backups = plan.seen.config, plan.config, plan.options.backups
    if backups and backups.folder:
        _check_backup_dir(Path(backups.folder))
    if before is None:
        directory.check_empty()
        check_ports(directory, config, is_new=True, is_joining=plan.seen.joiner is not None)
    else:
        _check_existing_host(directory, plan)
    check_http_ports(before, config)
    is_new = before is None or before.settings != config.settings
    return check_tls(
        config.settings,
        has_hosts=bool(config.bus_port),
        is_new=is_new,
        has_files=not config.makes_certificates,
    )


def check_membership(directory: ClusterDirectory, config: ClusterConfig, *, is_joining: bool = False) -> None:
    """Raise `SupervisorError` if this host was removed from the cluster, or has founded a second one."""
    stop = f"run `{format_command('down', directory.path)}`"
    if config.bus_port and is_removed(directory):
        first = f"{stop}, and " if adoption.is_up(directory, config) else ""
        raise SupervisorError(f"this host {REMOVED_PROBLEM}; {first}delete {directory.path} to join again")
    if is_joining and read_probation(directory.path):
        raise InputError(
            f"this host has founded a second cluster; {stop} and delete {directory.path} before you join"
        )


def check_not_witness(directory: ClusterDirectory) -> None:
    """Raise `InputError` for a witness's directory, whose settings and ports are not kept up to date."""
    if (config := directory.load_config()) and config.is_witness:
        raise InputError(
            f"{directory.path} belongs to a witness: start or reconfigure it with "
            f"`{format_command('witness', directory.path)}`, or choose another directory with --dir"
        )


def _check_existing_host(directory: ClusterDirectory, plan: Plan) -> None:
    before, config, stop = plan.before, plan.config, format_command("down", directory.path)
    check_running_processes(directory, before)
    if config.bind != before.bind and adoption.is_up(directory, before):
        raise InputError(
            f"cannot change the bind address ({before.bind}) of a running cluster; run `{stop}` first"
            f"{down_warning(before)}"
        )
    if plan.seen.has_other_hosts:
        _check_multi_host_rules(plan)
    if config.bus_port != before.bus_port:
        check_bus_port(config)
    check_added_ports(before, config)
    check_databases(directory, before, config)
    check_maxmemory_shares(directory, before, plan.result)
    if plan.seen.is_running:
        check_new_stores(directory, before, plan.result)
    if before.settings.get(MAXCLIENTS) != config.settings.get(MAXCLIENTS):
        # A starting node lowers `maxclients` instead.
        check_nodes(directory, config, [MAXCLIENTS])
    if not plan.seen.is_running:
        _check_resume(directory, plan)


def _check_resume(directory: ClusterDirectory, plan: Plan) -> None:
    config = plan.config
    if hidden := adoption.processes_in_other_namespace(directory, config):
        raise InputError(
            f"{join_truncated(hidden)}: running as {adoption.OTHER_NAMESPACE_LABEL}; run `up` in "
            "that namespace"
        )
    shard_ports = {*config.port_numbers("plain", "redis")}
    if closed := (config.closing_ports - plan.before.closing_ports) & shard_ports:
        raise InputError(
            f"a {config.ports[min(closed)].label} port can only be closed while the cluster is running, "
            "because closing it deletes its data"
        )
    check_ports(directory, config)


def _check_multi_host_rules(plan: Plan) -> None:
    before, config, seen = plan.before, plan.config, plan.seen
    if config.makes_certificates and not before.settings.get("tls-cert-file"):
        _check_staged_tls_rollout(config)
    if not config.bus_port:
        raise InputError(
            "this host needs a bus port, because the cluster has other hosts; set one with --bus-port"
        )
    for port in {*plan.options.opened_shard_ports} & {*before.plain_ports} & {*closed_shards(seen.facts)}:
        if seen.is_running and not seen.facts.get(f"port {port}"):
            raise InputError(f"port {port} is still being closed on this host; try again in a moment")


def _check_staged_tls_rollout(config: ClusterConfig) -> None:
    """Raise `InputError` if enabling TLS would cut this host off from hosts that have no certificates yet."""
    settings = config.settings
    if "yes" in (settings.get("tls-cluster", "yes"), settings.get("tls-required", "yes")):
        raise InputError(
            "enabling TLS in one step would cut off the other hosts; first run `up --tls "
            "--tls-cluster no --tls-required no` on every host, then `up --tls-cluster yes` on "
            "every host, and finally `up --tls-required yes`"
        )


def _check_backup_dir(folder: Path) -> None:
    """Raise `SupervisorError` if the folder is not writable or cannot be created."""
    existing = next(path for path in (folder, *folder.parents) if path.exists())
    if not existing.is_dir():
        raise InputError(f"--backup-dir {folder}: {existing} is not a directory")
    if not os.access(existing, os.W_OK | os.X_OK):
        raise SupervisorError(f"--backup-dir {folder}: cannot write to {existing}")
