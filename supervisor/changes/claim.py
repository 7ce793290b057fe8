"""Takes over a cluster directory as its supervisor: acquires the lock, loads or creates the cluster, and
applies the `up` options.
"""

import contextlib
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Literal

import attrs

from pycluster.supervisor.changes.change_messages import (
    already_running_message,
    describe_config_changes,
    describe_dropped_overrides,
    describe_overridden_options,
    multi_host_advice,
    print_notes,
)
from pycluster.supervisor.changes.checks.eviction_policies import describe_noeviction_overrides
from pycluster.supervisor.changes.checks.ports import check_ports
from pycluster.supervisor.changes.checks.up_checks import (
    check_join,
    check_membership,
    check_new_ports,
    check_running_nodes,
    confirm_data_loss,
    confirm_join,
    plan_change,
    validated_config,
)
from pycluster.supervisor.changes.compression_migration import migrate_compression
from pycluster.supervisor.changes.description.last_start import LastStart, StartFacts
from pycluster.supervisor.changes.description.options import stated_facts
from pycluster.supervisor.changes.description.start import adopt_description, review_start, with_side_effects
from pycluster.supervisor.changes.joining import write_joined_state
from pycluster.supervisor.changes.live_settings import (
    ApplyResult,
    ack_replicas_delta,
    apply_to_running_nodes,
    drop_node_overrides,
)
from pycluster.supervisor.changes.options.placement_options import PlacementOptions
from pycluster.supervisor.changes.options.start_users import join_user_notes, plan_start_users
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.reconfigure import (
    apply_cluster_wide_options,
    discard_replaced_limits,
    reconfigure_running_cluster,
)
from pycluster.supervisor.changes.secrets import without_weak_secrets
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.configuration.port_entries import PortEntry
from pycluster.supervisor.configuration.tls_settings import check_tls
from pycluster.supervisor.configuration.user_history import UserHistory, declarations
from pycluster.supervisor.diagnostics.versions import check_process_versions, check_running_processes
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import (
    has_other_hosts,
    nodes_missing_from_config,
    prepare_state,
    write_initial_state,
)
from pycluster.supervisor.directory.change_lock import change_lock
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.own_certificate import ensure_certificate
from pycluster.supervisor.directory.records import FileLock
from pycluster.supervisor.directory.rolling_restart_lock import wait_for_new_supervisor
from pycluster.supervisor.directory.user_history_file import load_user_history, store_user_history
from pycluster.supervisor.errors import STOPPED_DURING_REEXEC_ERROR, InputError, SupervisorError
from pycluster.supervisor.hints import save_points_hint
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.monitoring.connections.supervisor_wait import wait_for_supervisor
from pycluster.supervisor.processes.process import stop_all
from pycluster.supervisor.wording import join_truncated

if TYPE_CHECKING:
    from pycluster.supervisor.changes.initial_persistence import InitialFile

Origin = Literal["created", "joined", "loaded", "adopted"]


@attrs.frozen(kw_only=True)
class DirectoryClaim:
    """A cluster that this process supervises for as long as it holds `lock`.

    Attributes:
        origin: How this process obtained the cluster.
        applied: The result of applying changed settings to the nodes that were already running.
        initial_files: The initial persistence files that running nodes are writing for the new settings.
        named_users: The users whose password or rules the options of this start state.
        placement: The placement to change to once the cluster serves; None to keep it.
        start_facts: The effect of this start's options on the cluster's description.
    """

    directory: ClusterDirectory
    config: ClusterConfig
    lock: FileLock
    origin: Origin = "loaded"
    applied: ApplyResult = attrs.field(factory=ApplyResult)
    initial_files: Mapping[NodePlan, "InitialFile"] = attrs.field(factory=dict)
    named_users: tuple[str, ...] = ()
    placement: PlacementOptions | None = None
    start_facts: StartFacts = attrs.field(factory=StartFacts)

    def describe_origin(self) -> str:
        """Return the line of `up`'s output that distinguishes a new cluster from an existing one."""
        path = self.directory.path
        empty = "" if self.config.has_persistence else " (persistence is off)"
        return {
            "created": f"created in {path}",
            "joined": f"joined; this host's files are in {path}",
            "loaded": f"loaded from {path}{empty}",
            "adopted": f"loaded from {path}; running nodes were adopted",
        }[self.origin]


def claim_directory(
    directory: ClusterDirectory,
    up_options: UpOptions,
    *,
    allow_running: bool,
    rebuild_state: bool = False,
    is_replacement: bool = False,
    assume_yes: bool = True,
) -> DirectoryClaim | None:
    """Become the supervisor of a directory by creating a cluster, joining a remote one, or loading the
    existing one.

    Returns None if `allow_running` is set and a running supervisor has applied the given settings or already
    had them. Blocks while another `up` is changing the cluster.

    `is_replacement` means that this process replaces a supervisor and inherits its bus and nodes. If the bus
    and nodes have all exited in the meantime, this process starts nothing. Without `assume_yes`, a user at a
    terminal must confirm a change that evicts or deletes data.

    Raises:
        InputError: the options are invalid for this cluster, or a supervisor is already running.
        SupervisorError: the directory is unusable, or the supervisor cannot apply the settings.
    """
    directory.check_socket_paths()
    if not is_replacement:
        wait_for_new_supervisor(directory)
    if directory.load_config() is None:
        directory.check_empty()
        return _claim_empty(directory, up_options, assume_yes=assume_yes)
    # The holder of the change lock may be waiting for this replacement supervisor, so locking could deadlock.
    change_guard = (
        contextlib.nullcontext() if is_replacement else change_lock(directory, _print_lock_wait_note)
    )
    with change_guard:
        return _claim_existing(
            directory,
            up_options,
            allow_running=allow_running,
            rebuild_state=rebuild_state,
            is_replacement=is_replacement,
            assume_yes=assume_yes,
        )


def _claim_existing(
    directory: ClusterDirectory,
    up_options: UpOptions,
    *,
    allow_running: bool,
    rebuild_state: bool,
    is_replacement: bool,
    assume_yes: bool,
) -> DirectoryClaim | None:
    """Implement `claim_directory` for a directory that already contains a cluster."""
    before = directory.load_config()
    if before is None:
        raise InputError(f"the cluster in {directory.path} has just been deleted")
    check_process_versions(directory, before)
    check_membership(directory, before)
    check_join(directory, up_options)
    is_start, start = adoption.running_supervisor(directory) is None, StartFacts()
    if is_start or is_replacement:
        migrate_compression(directory, before)
        up_options, start = review_start(directory, before, up_options)
    config, up_options, kept = plan_change(directory, before, up_options)
    check_running_nodes(directory, before, config)
    confirm_data_loss(directory, before, config, up_options, assume_yes=assume_yes)
    up_options.hosts.direct_bus(directory.path)
    replaced_limits: list[PortEntry] = []
    if allow_running and not is_start:
        before, replaced_limits = apply_cluster_wide_options(directory, before, up_options)
    override_notes = describe_overridden_options(before, up_options, replaced_limits)
    named_users, new_history = tuple(declarations(up_options.settings, before.settings)), None
    if is_start:
        history = load_user_history(directory, before)
        users = plan_start_users(
            directory.path, before, history, up_options.settings, has_hosts=has_other_hosts(directory)
        )
        up_options = attrs.evolve(up_options, settings=users.settings)
        new_history = None if users.history == history else users.history
        override_notes += users.notes
    config = validated_config(directory, before, up_options)
    print_notes([*override_notes, *describe_noeviction_overrides(kept)])
    lock = _lock_directory(directory, config, is_new=before.settings != config.settings)
    if lock is None:
        if is_replacement:
            raise SupervisorError(
                "another `up` or `down` started in this directory while the supervisor was being replaced"
            )
        if not allow_running:
            raise InputError(already_running_message(directory))
        wait_for_supervisor(directory)
        reconfigure_running_cluster(directory, before, config, up_options)
        discard_replaced_limits(directory, replaced_limits)
        return None
    with _release_on_error(lock):
        if is_replacement and not adoption.is_up(directory, before):
            raise SupervisorError(STOPPED_DURING_REEXEC_ERROR)
        check_running_processes(directory, before)
        if adoption.running_bus(directory) is None:
            prepare_state(directory, config, rebuild=rebuild_state)
        if missing_nodes := nodes_missing_from_config(directory, config):
            before, config = before.with_nodes(missing_nodes), config.with_nodes(missing_nodes)
            directory.write_config(before)
            print_notes(
                [
                    "cluster.json was out of date; added the nodes that joined since: "
                    f"{join_truncated([plan.name for plan in missing_nodes])}"
                ]
            )
        claim = _resume_cluster(directory, before, config, lock, up_options, new_history)
        start = with_side_effects(start, before, config)
        return attrs.evolve(claim, named_users=named_users if is_start else (), start_facts=start)


def _claim_empty(directory: ClusterDirectory, up_options: UpOptions, *, assume_yes: bool) -> DirectoryClaim:
    """Create a new cluster, or add this host to a cluster that runs on other hosts."""
    joiner = up_options.contact_cluster()
    if joiner is None:
        config = up_options.new_config().with_tls_directory(directory.path)
        stated = stated_facts(up_options, config, config)
        plain_advice = "; choose another port with {option}"
    else:
        config = up_options.config_for_join(joiner).with_tls_directory(directory.path)
        stated = stated_facts(up_options, config, config)
        config, notes = adopt_description(config, joiner.cluster)
        plain_advice = "; it is a {kind} port of the cluster, so it must be free on every host"
    check_new_ports(directory, config, plain_advice=plain_advice)
    if joiner is not None:
        confirm_join(directory, config, joiner.cluster.cluster_map, assume_yes=assume_yes)
    history = UserHistory(declared=declarations(up_options.settings, config.settings))
    start = StartFacts(last=LastStart(stated={}), stated=stated, is_joining=joiner is not None)
    lock = _lock_directory(directory, config, is_new=True)
    if lock is None:
        raise InputError(already_running_message(directory))
    with _release_on_error(lock):
        if joiner is None:
            write_initial_state(
                directory, config, has_slots=up_options.has_slots, is_auto=up_options.placement.is_auto
            )
            directory.create_cluster_files(config)
            store_user_history(directory, history)
            if up_options.has_slots:
                up_options.hosts.start_probation(directory.path)
            return DirectoryClaim(
                directory=directory, config=config, lock=lock, origin="created", start_facts=start
            )
        cluster_map, config = joiner.join(config)
        config = config.with_cluster_wide_settings(cluster_map.settings)
        write_joined_state(directory, config, cluster_map, joiner.identity.host_id)
        store_user_history(directory, history)
        notes += describe_overridden_options(config, up_options, ())
        print_notes([*notes, *join_user_notes(config, joiner.cluster.settings, history)])
        return DirectoryClaim(
            directory=directory,
            config=config,
            lock=lock,
            origin="joined",
            named_users=tuple(history.declared),
            start_facts=start,
        )


def _lock_directory(directory: ClusterDirectory, config: ClusterConfig, *, is_new: bool) -> FileLock | None:
    """Create the directory if necessary and acquire its lock. Return None if a supervisor is running."""
    has_files = not config.makes_certificates
    print_notes(
        check_tls(config.settings, has_hosts=bool(config.bus_port), is_new=is_new, has_files=has_files)
    )
    directory.make_directory()
    lock = FileLock(directory.supervisor_lock_path)
    if not lock.acquire():
        return None
    if control.is_listening(directory.control_socket):
        # A supervisor is running, but another process mistook the supervisor's lock file for a leftover and
        # deleted it.
        lock.release()
        return None
    with _release_on_error(lock):
        ensure_certificate(directory, config)
    return lock


@contextlib.contextmanager
def _release_on_error(lock: FileLock) -> Iterator[None]:
    try:
        yield
    except SupervisorError:
        lock.release()
        raise


def _resume_cluster(
    directory: ClusterDirectory,
    before: ClusterConfig,
    config: ClusterConfig,
    lock: FileLock,
    up_options: UpOptions,
    new_history: UserHistory | None,
) -> DirectoryClaim:
    """Resume an existing cluster, some of whose nodes may still be running."""
    from pycluster.supervisor.changes.initial_persistence import start_initial_files

    if hidden := adoption.processes_in_other_namespace(directory, config):
        raise InputError(
            f"{join_truncated(hidden)}: running as {adoption.OTHER_NAMESPACE_LABEL}; run `up` in "
            "that namespace"
        )
    if closed := (config.closing_ports - before.closing_ports).intersection(up_options.closed_shard_ports):
        raise InputError(
            f"a {config.ports[min(closed)].label} port can only be closed while the cluster is running, "
            "because closing it deletes its data"
        )
    check_ports(directory, config)
    config = without_weak_secrets(directory, before, config, takes_guests=up_options.hosts.takes_guests)
    if new_history is not None:
        # Write the history before the config, so that a crash cannot leave a changed user on this host only.
        store_user_history(directory, new_history)
    dropped = drop_node_overrides(directory, before, up_options.settings_for)
    outcome = ApplyResult()
    initial_files: Mapping[NodePlan, InitialFile] = {}
    # Adopted nodes have not read the ACL file's current contents.
    reloaded = ["aclfile"] if up_options.settings.get("aclfile") else []
    if config != before or dropped or reloaded:
        directory.write_config(config)
        if ack_replicas_delta(before, config) < 0 and (bus := adoption.running_bus(directory)) is not None:
            # Stop the bus so that its replacement loads the new settings. Nodes keep serving meanwhile.
            stop_all([bus])
        outcome = apply_to_running_nodes(directory, before, config, dropped=[*dropped, *reloaded])
        # The nodes are not supervised yet, so the supervisor waits for these files later.
        initial_files = start_initial_files(directory, before, config, dropped=dropped)
        print_notes(
            [
                *describe_config_changes(before, config),
                *describe_dropped_overrides(dropped),
                *outcome.problems,
            ]
        )
        print_notes(multi_host_advice(directory, before, config))
    if config.is_persistence_implicitly_off:
        print_notes([f"persistence is off while the cluster runs: {save_points_hint(directory.path)}"])
    return DirectoryClaim(
        directory=directory,
        config=attrs.evolve(config, supervisor_pid=None),
        lock=lock,
        origin="adopted" if adoption.running_nodes(directory, config) else "loaded",
        applied=outcome,
        initial_files=initial_files,
    )


def _print_lock_wait_note() -> None:
    print_notes(["another `up` is changing this cluster; waiting for it to finish"])
