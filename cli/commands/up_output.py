"""The output of `up` other than its changes: the dry run, and the warnings about the result."""

from pathlib import Path

import click

from pycluster.cli.options.settings_command import USED_CONFIG_FILE_KEY
from pycluster.runtime.user_lines import USERS
from pycluster.supervisor.changes.change_messages import (
    describe_dry_plan,
    describe_running_limits,
)
from pycluster.supervisor.changes.checks.databases import cache_database_warnings
from pycluster.supervisor.changes.checks.exposure import (
    exposure_warnings,
    memcached_auth_notes,
    password_warnings,
    protected_mode_notes,
)
from pycluster.supervisor.changes.checks.machine import budget_notes, memory_warnings
from pycluster.supervisor.changes.observation import Observation
from pycluster.supervisor.changes.options.auto_nodes import auto_nodes_notes, unused_cores_notes
from pycluster.supervisor.changes.options.placement_options import (
    describe_missing_replicas,
    describe_replicas_mismatch,
)
from pycluster.supervisor.changes.options.start_users import config_file_user_notes
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.plan import Plan
from pycluster.supervisor.changes.procedure import check_plan, has_supervisor, plan_options
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.confirmation import print_notes
from pycluster.supervisor.diagnostics.hosts import multi_host_warnings
from pycluster.supervisor.diagnostics.outage import wait_for_discovery
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import check_state, load_cluster_map, min_replica_count
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.hints import ack_replicas_warnings, format_command
lazy from pycluster.cli.slots.auto_placement import complete_state, describe_effect
lazy from pycluster.supervisor.changes.commit import check_can_commit
lazy from pycluster.supervisor.diagnostics.diagnosis import outage_warnings
lazy from pycluster.supervisor.monitoring.connections.placement_requests import local_client
lazy from pycluster.supervisor.monitoring.host import HostState


def describe_dry_run(directory: ClusterDirectory, options: UpOptions, *, rebuild_state: bool) -> list[str]:
    """Plan and check as `up` does, and return the plan as lines. Raises the same errors."""
    directory.check_socket_paths()
    plan = plan_options(directory, options, is_running=has_supervisor(directory))
    plan, impact = check_plan(directory, plan)
    config = plan.config
    if plan.seen.is_running:
        check_can_commit(directory, plan)
        action = "reconfigure the running cluster"
    elif plan.seen.config is not None:
        if not (rebuild_state or adoption.running_bus(directory)):
            check_state(directory, config)
        action = f"start the cluster in {directory.path}"
    else:
        action = f"join {options.hosts.join}" if plan.seen.joiner else f"create a cluster in {directory.path}"
    lines = describe_dry_plan(directory, plan)
    notes = [*memory_warnings(plan.result), *budget_notes(plan.result)]
    if not (plan.seen.config or plan.seen.joiner):
        notes = config_warnings(directory.path, config, options, plan.seen)
    result = "with this result:" if lines else "without changing its options"
    summary = [f"`up` would {action}, {result}", *(f"  {line}" for line in lines)]
    return [*summary, *impact.lines, *notes, "dry run: nothing has changed"]


def config_warnings(path: Path, config: ClusterConfig, options: UpOptions, seen: Observation) -> list[str]:
    """Return the warnings about the `config` that the given `options` have resulted in."""
    directory, settings = ClusterDirectory(path), options.settings
    notes = [
        *multi_host_warnings(config),
        *memory_warnings(config),
        *budget_notes(config),
        *exposure_warnings(directory, config),
        *protected_mode_notes(directory, config),
        *replicas_warnings(options, directory),
    ]
    if options.has_auto_nodes:
        notes += auto_nodes_notes(directory, config, is_new=seen.config is None)
    elif options.nodes is None and seen.config is None and seen.joiner is None:
        notes += unused_cores_notes(config)
    if not seen.is_running or settings.keys() & {"consistency", "ack-replicas"}:
        notes += _ack_warnings(directory, config, options, seen)
    if settings.get("requirepass"):
        notes += password_warnings(config, settings)
    if options.port_numbers("memcached") or settings.keys() & {"requirepass", "aclfile", USERS}:
        notes += memcached_auth_notes(config)
    if options.port_numbers("cache"):
        notes += cache_database_warnings(path, config)
    if USED_CONFIG_FILE_KEY in click.get_current_context().meta:
        notes += config_file_user_notes(path, config, settings)
    return notes


def _ack_warnings(
    directory: ClusterDirectory, config: ClusterConfig, options: UpOptions, seen: Observation
) -> list[str]:
    """Warn about too few replicas for acknowledged writes.

    Unless writes fail already, the replicas that automatic placement has yet to add are counted.
    """
    replicas = min_replica_count(directory, config)
    is_changing = seen.placement is None or options.placement.differs_from(seen.placement)
    placement = options.placement if is_changing else seen.placement
    if placement is not None and placement.is_auto and replicas >= config.ack_replicas:
        replicas = max(replicas, placement.replicas or 0)
    return ack_replicas_warnings(config, replicas)


def replicas_warnings(options: UpOptions, directory: ClusterDirectory) -> list[str]:
    """Warn if the cluster does not have the number of `--replicas`.

    This is no error, because the original command line must still start the host.
    """
    if options.replicas is None:
        return []
    try:
        cluster_map = load_cluster_map(directory)
    except SupervisorError:
        # The start of the bus reports an unreadable state file.
        return []
    if options.placement.is_auto:
        shortage = describe_missing_replicas(options.replicas, cluster_map)
        is_first_host = len(cluster_map.hosts) == 1 and cluster_map.placement.replicas == options.replicas
        note = f"--replicas {options.replicas} is not met yet: {shortage}"
        return [note] if shortage and is_first_host else []
    if cluster_map.placement.is_auto and options.placement.mode is None:
        mismatch = describe_replicas_mismatch(options.replicas, cluster_map.placement, directory.path)
    elif mismatch := describe_missing_replicas(options.replicas, cluster_map):
        change = format_command(f"up --placement auto --replicas {options.replicas}", directory.path)
        mismatch += f"; to change the number, run `{change}`"
    return [f"--replicas {options.replicas} has no effect: {mismatch}"] if mismatch else []


def print_running_state(directory: ClusterDirectory, config: ClusterConfig, plan: Plan) -> None:
    """Print the placement, the limits and any outage of a running cluster that has applied `plan`."""
    if plan.placement and plan.placement.is_auto:
        # The nodes report their memory only under automatic placement, which starts a few seconds later.
        try:
            print_notes(describe_effect(complete_state(local_client(directory)).layout))
        except SupervisorError as exc:
            print_notes([f"the effect is not known yet ({exc}); check with `status`"])
    if plan.options.affects_memory:
        print_notes(describe_running_limits(directory, config))
    if plan.options.hosts.join:
        wait_for_discovery(directory)
    if config.bus_port:
        print_notes(outage_warnings(HostState(directory, directory.load_config() or config)))
