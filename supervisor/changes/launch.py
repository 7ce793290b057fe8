"""Step 4 of `up` on a host without a supervisor: locks the directory and stores the plan."""

from collections.abc import Collection, Mapping
from functools import partial
from typing import TYPE_CHECKING

import attrs

from pycluster.runtime.lifecycle.interrupt import defer_interrupt
from pycluster.supervisor.changes.change_messages import (
    describe_backups,
    describe_overrides,
    describe_placement_change,
    describe_plan,
    multi_host_advice,
)
from pycluster.supervisor.changes.joining import write_joined_state
from pycluster.supervisor.changes.live_settings import (
    ApplyResult,
    ack_replicas_delta,
    apply_to_running_nodes,
    drop_node_overrides,
)
from pycluster.supervisor.changes.options.outdated_options import enforced_settings
from pycluster.supervisor.changes.plan import Plan
from pycluster.supervisor.changes.secrets import without_weak_secrets
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.open_users import PROTECTED_DEFAULT_MARK
from pycluster.supervisor.configuration.topology import NodePlan
from pycluster.supervisor.confirmation import print_notes
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import (
    nodes_missing_from_config,
    prepare_state,
    write_initial_state,
)
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.migrations.compression import migrate_compression
from pycluster.supervisor.directory.migrations.protected_mode import migrate_protected_mode
from pycluster.supervisor.directory.migrations.save_without_aof import migrate_host, store_migrated_host
from pycluster.supervisor.directory.own_certificate import ensure_certificate
from pycluster.supervisor.directory.records import FileLock
from pycluster.supervisor.directory.start_file import store_last_start
from pycluster.supervisor.directory.volatile_state import discard_volatile_state
from pycluster.supervisor.duties.backup_series import backup_series, other_series_warnings, record_directory
from pycluster.supervisor.duties.follower_settings import store_settings
from pycluster.supervisor.errors import (
    HOST_CONFIG_NAME,
    STOPPED_DURING_REEXEC_ERROR,
    ConflictError,
    SupervisorError,
)
from pycluster.supervisor.hints import save_points_hint
from pycluster.supervisor.processes.process import stop_all
from pycluster.supervisor.wording import join_truncated
lazy from pycluster.supervisor.changes.initial_persistence import start_initial_files

if TYPE_CHECKING:
    from pycluster.supervisor.changes.initial_persistence import InitialFile


@attrs.frozen(kw_only=True)
class DirectoryClaim:
    """A cluster that this process supervises for as long as it holds `lock`.

    Attributes:
        origin: The line of `up`'s output that distinguishes a new cluster from an existing one.
        applied: The result of applying changed settings to the nodes that were already running.
        initial_files: The initial persistence files that running nodes are writing for the new settings.
    """

    directory: ClusterDirectory
    config: ClusterConfig
    lock: FileLock
    plan: Plan
    origin: str = ""
    applied: ApplyResult = attrs.field(factory=ApplyResult)
    initial_files: Mapping[NodePlan, InitialFile] = attrs.field(factory=dict)


def launch(
    directory: ClusterDirectory, plan: Plan, *, rebuild_state: bool, is_replacement: bool
) -> DirectoryClaim:
    """Claim the directory for a supervisor that runs `plan`. Raises `SupervisorError`."""
    directory.make_directory()
    lock = FileLock(directory.supervisor_lock_path)
    if not lock.acquire():
        if is_replacement:
            raise SupervisorError(
                "another `up` or `down` started in this directory while the supervisor was being replaced"
            )
        raise ConflictError(HOST_CONFIG_NAME)
    claim = DirectoryClaim(directory=directory, config=plan.config, lock=lock, plan=plan)
    try:
        stored = directory.load_config()
        if (stored and migrate_host(stored, plan.seen.last_start)[0]) != plan.seen.config:
            raise ConflictError(HOST_CONFIG_NAME)
        if is_replacement and not adoption.is_up(directory, plan.before):
            raise SupervisorError(STOPPED_DURING_REEXEC_ERROR)
        if stored != plan.seen.config:
            store_migrated_host(directory, plan.before, plan.seen.last_start)
        claim = _resume(claim, rebuild_state=rebuild_state) if plan.seen.config else _create(claim)
        if plan.backups:
            plan.backups.settings.store(directory.path)
        if plan.follower:
            store_settings(directory, plan.follower.settings)
    except SupervisorError:
        lock.release()
        raise
    # No later step waits for long. `supervise` resumes Ctrl-C just before it starts the event loop.
    defer_interrupt()
    try:
        # Before 0.8.0, a directory had no record, so a stopped single host may be a copy.
        is_original = plan.seen.config is None or is_replacement or plan.seen.has_other_hosts
        record_directory(directory.path, is_original=is_original)
        series = backup_series(directory.path, claim.config.cluster_id)
        print_notes(other_series_warnings(plan.duties[0].folder, series))
    except OSError as exc:
        print_notes([f"warning: earlier scheduled backups may not be rotated: {exc}"])
    print_notes(describe_placement_change(plan))
    return claim


def _create(claim: DirectoryClaim) -> DirectoryClaim:
    """Write the files of a new cluster, or add this host to a cluster that runs on other hosts."""
    directory, config = claim.directory, claim.config
    options, joiner = claim.plan.options, claim.plan.seen.joiner
    ensure_certificate(directory, config)
    if joiner is None:
        write_initial_state(directory, config, has_slots=options.has_slots, is_auto=options.placement.is_auto)
        directory.create_cluster_files(config)
        if options.has_slots:
            options.hosts.start_probation(directory.path)
    else:
        cluster_map, config = joiner.join(config)
        config = config.with_cluster_wide_settings(cluster_map.settings)
        if PROTECTED_DEFAULT_MARK not in config.defaulted:
            config = migrate_protected_mode(directory, config, before=config)
        write_joined_state(directory, config, cluster_map, joiner.identity.host_id)
    store_last_start(directory, claim.plan.record)
    origin = "joined; this host's files are in" if joiner else "created in"
    return attrs.evolve(claim, config=config, origin=f"{origin} {directory.path}")


def _resume(claim: DirectoryClaim, *, rebuild_state: bool) -> DirectoryClaim:
    """Update the files of an existing cluster, some of whose nodes may still be running."""
    directory, plan = claim.directory, claim.plan
    before, config = plan.before, plan.config
    discard_volatile_state(directory)
    if adoption.running_bus(directory) is None:
        prepare_state(directory, config, rebuild=rebuild_state)
    plan.options.hosts.direct_bus(directory.path)
    ensure_certificate(directory, config)
    migrate_compression(directory, before)
    if missing := nodes_missing_from_config(directory, config):
        before, config = before.with_nodes(missing), config.with_nodes(missing)
        directory.write_config(before)
        names = join_truncated([each.name for each in missing])
        print_notes([f"cluster.json was out of date; added the nodes that joined since: {names}"])
    before, config = _with_current_defaults(directory, before, config)
    config = without_weak_secrets(directory, before, config, takes_guests=plan.options.hosts.takes_guests)
    if plan.record != plan.seen.last_start:
        # The record precedes the config, so that a crash cannot leave a change on this host only.
        _store_record(directory, plan)
    dropped = drop_node_overrides(directory, before, partial(enforced_settings, plan))
    # Adopted nodes have not read the ACL file's current contents.
    stale = {*dropped} | ({"aclfile"} & {*plan.reloaded_files})
    claim = attrs.evolve(claim, config=config)
    if config != before or stale:
        directory.write_config(config)
        claim = _update_adopted_processes(claim, before, stale)
    print_notes(
        [*describe_plan(plan), *describe_overrides(directory, plan, dropped), *claim.applied.problems]
    )
    print_notes([*multi_host_advice(directory, before, config), *describe_backups(plan)])
    if config.is_persistence_implicitly_off:
        print_notes([f"persistence is off while the cluster runs: {save_points_hint(directory.path)}"])
    detail = "" if config.has_persistence else " (persistence is off)"
    if adoption.running_nodes(directory, config):
        detail = "; running nodes were adopted"
    return attrs.evolve(claim, origin=f"loaded from {directory.path}{detail}")


def _with_current_defaults(
    directory: ClusterDirectory, before: ClusterConfig, config: ClusterConfig
) -> tuple[ClusterConfig, ClusterConfig]:
    """Adapt both configs if the directory is from release 0.9.0 or earlier. Stores `before`."""
    if PROTECTED_DEFAULT_MARK not in (stored := before).defaulted:
        before, config = (migrate_protected_mode(directory, each, before=stored) for each in (before, config))
        directory.write_config(before)
    return before, config


def _store_record(directory: ClusterDirectory, plan: Plan) -> None:
    record, previous = plan.record, plan.seen.last_start
    try:
        store_last_start(directory, record)
    except SupervisorError as exc:
        if not plan.is_empty or (record.users, record.pending) != (previous.users, previous.pending):
            raise
        # A start that changes nothing must work on a full disk. The supervisor retries the write.
        print_notes([f"warning: {exc}"])


def _update_adopted_processes(
    claim: DirectoryClaim, before: ClusterConfig, stale: Collection[str]
) -> DirectoryClaim:
    directory, config = claim.directory, claim.config
    if ack_replicas_delta(before, config) < 0 and (bus := adoption.running_bus(directory)) is not None:
        # Stop the bus so that its replacement loads the new settings. Nodes keep serving meanwhile.
        stop_all([bus])
    applied = apply_to_running_nodes(directory, before, config, dropped=stale)
    # The nodes are not supervised yet, so the supervisor waits for these files later.
    files = start_initial_files(directory, before, config, dropped=stale)
    return attrs.evolve(claim, applied=applied, initial_files=files)
