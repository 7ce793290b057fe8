"""Takes over a cluster directory as its supervisor: acquires the lock, loads or creates the cluster, and
applies the `up` options.
"""

import contextlib
from collections.abc import Collection, Iterator, Mapping
from typing import TYPE_CHECKING, Literal

import attrs

from pycluster.runtime.user_lines import (
    DEFAULT_USER,
    USER_SETTING_PREFIX,
    USERS,
)
from pycluster.supervisor.advice import advice_to_save, program
from pycluster.supervisor.claiming.checks import (
    check_clients,
    check_memory_shares,
    check_new_ports,
    checked_change,
    confirm_data_loss,
)
from pycluster.supervisor.claiming.notes import (
    advice_for_others,
    describe_config_changes,
    describe_dropped,
    describe_overruled,
    say,
    what_is_up,
)
from pycluster.supervisor.claiming.running import have_changed, with_all_hosts
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.change_turn import change_turn
from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.own_certificate import make_certificate
from pycluster.supervisor.directory.records import FileLock
from pycluster.supervisor.directory.renewal_turn import wait_for_new_supervisor
from pycluster.supervisor.directory.state import (
    forgotten_nodes,
    has_other_hosts,
    prepare_state,
    write_first_state,
)
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.links import control
from pycluster.supervisor.links.coming_supervisor import wait_answered
from pycluster.supervisor.look.versions import check_living
from pycluster.supervisor.plan.joining import Guest, move_in
from pycluster.supervisor.plan.live_settings import (
    Outcome,
    ack_replicas_delta,
    change_running,
    drop_kept,
)
from pycluster.supervisor.plan.policies import describe_kept
from pycluster.supervisor.plan.ports import check_ports
from pycluster.supervisor.plan.secrets import without_weak_secrets
from pycluster.supervisor.plan.side_effects import keeping_jobs, keeping_jobs_of_hosts
from pycluster.supervisor.plan.start_users import without_changes_of_users
from pycluster.supervisor.plan.up_options import UpOptions
from pycluster.supervisor.processes.process import stop_all
from pycluster.supervisor.renewal.successor import STOPPED_MEANWHILE
from pycluster.supervisor.settings.tls_settings import check_tls
from pycluster.supervisor.settings.users import lets_in
from pycluster.supervisor.wording import few

if TYPE_CHECKING:
    from pycluster.supervisor.plan.first_files import FirstFile

Origin = Literal["created", "joined", "loaded", "adopted"]


@attrs.frozen(kw_only=True)
class Claim:
    """A cluster that this process supervises for as long as it holds `lock`.

    Attributes:
        origin: How this process obtained the cluster.
        to_restart: Running nodes that need a restart to apply the changed settings.
        missed: By node id, the names of settings that the other nodes have not applied yet.
        first_files: The initial persistence files that running nodes are writing for the new settings.
        is_refused: True if some nodes rejected the settings.
    """

    directory: ClusterDirectory
    config: ClusterConfig
    lock: FileLock
    origin: Origin = "loaded"
    to_restart: tuple[NodePlan, ...] = ()
    missed: Mapping[str, Collection[str]] = attrs.field(factory=dict)
    first_files: Mapping[NodePlan, "FirstFile"] = attrs.field(factory=dict)
    is_refused: bool = False

    def describe_origin(self) -> str:
        """Return the line of `up`'s output that distinguishes a new cluster from an existing one."""
        path = self.directory.path
        empty = "" if self.config.has_files else " (persistence is off)"
        return {
            "created": f"created in {path}",
            "joined": f"joined; this host's files are in {path}",
            "loaded": f"loaded from {path}{empty}",
            "adopted": f"loaded from {path}; running nodes were adopted",
        }[self.origin]


def claim(
    directory: ClusterDirectory,
    up_options: UpOptions,
    *,
    may_be_up: bool,
    rebuild_state: bool = False,
    is_successor: bool = False,
    assume_yes: bool = True,
) -> Claim | None:
    """Become the supervisor of a directory by creating a cluster, joining a remote one, or loading the
    existing one.

    Returns None if `may_be_up` is set and a running supervisor has applied the given settings or already had
    them. Blocks while another `up` is changing the cluster.

    `is_successor` means that this process replaces a supervisor and inherits its bus and nodes. If they have
    all exited since, it starts nothing. Without `assume_yes`, a user at a terminal must confirm a change that
    evicts or deletes data.

    Raises:
        InputError: the options are invalid for this cluster, or a supervisor is already running.
        SupervisorError: the directory is unusable, or the supervisor cannot apply the settings.
    """
    directory.check_socket_paths()
    if not is_successor:
        wait_for_new_supervisor(directory)
    if directory.load() is None:
        directory.check_vacant()
        guest = up_options.arrive()
        return _found(directory, up_options) if guest is None else _join(directory, up_options, guest)
    # The holder of the change lock may be waiting for this replacement supervisor, so locking could deadlock.
    turn = contextlib.nullcontext() if is_successor else change_turn(directory, _say_waiting)
    with turn:
        return _claim_present(
            directory,
            up_options,
            may_be_up=may_be_up,
            rebuild_state=rebuild_state,
            is_successor=is_successor,
            assume_yes=assume_yes,
        )


def _claim_present(
    directory: ClusterDirectory,
    up_options: UpOptions,
    *,
    may_be_up: bool,
    rebuild_state: bool,
    is_successor: bool,
    assume_yes: bool,
) -> Claim | None:
    """Implement `claim` for a directory that already contains a cluster."""
    before = directory.load()
    if before is None:
        raise InputError(f"the cluster in {directory.path} has just been deleted")
    config = checked_change(directory, before, up_options)
    up_options, kept = keeping_jobs(directory, before, config, up_options)
    if kept:
        config = checked_change(directory, before, up_options)
    if before.cache or config.cache:
        check_memory_shares(directory, before, config)
    confirm_data_loss(directory, before, config, up_options, assume_yes=assume_yes)
    is_start = adoption.living_supervisor(directory) is None
    common = before.common
    if may_be_up and up_options.settings and not is_start:
        before = with_all_hosts(directory, before, up_options)
    up_options = _without_overruled_password(before, up_options)
    overruled = describe_overruled(before, up_options, common)
    if is_start and USERS in up_options.settings and has_other_hosts(directory):
        settings, notes = without_changes_of_users(directory.path, before, up_options.settings)
        up_options, overruled = attrs.evolve(up_options, settings=settings), [*overruled, *notes]
    config = checked_change(directory, before, up_options)
    if config.settings.get("maxclients") != before.settings.get("maxclients"):
        check_clients(directory, config)
    say([*overruled, *describe_kept(kept)])
    lock = _prepare(directory, config, is_new=before.settings != config.settings)
    if lock is None:
        if is_successor:
            raise SupervisorError(
                "another `up` or `down` started in this directory while the supervisor was being replaced"
            )
        if not may_be_up:
            raise _already_up(directory)
        wait_answered(directory)
        have_changed(directory, before, config, up_options)
        return None
    with _released_unless_done(lock):
        if is_successor and not adoption.is_up(directory, before):
            raise SupervisorError(STOPPED_MEANWHILE)
        check_living(directory, before)
        if adoption.living_bus(directory) is None:
            prepare_state(directory, config, rebuild=rebuild_state)
        if forgotten := forgotten_nodes(directory, config):
            before, config = before.with_nodes(forgotten), config.with_nodes(forgotten)
            directory.write(before)
            say(
                [
                    "cluster.json was out of date; added the nodes that joined since: "
                    f"{few([plan.name for plan in forgotten])}"
                ]
            )
        return _resume(directory, before, config, lock, up_options)


def _found(directory: ClusterDirectory, up_options: UpOptions) -> Claim:
    """Create a new cluster."""
    config = up_options.new_config().in_folder(directory.path)
    check_new_ports(directory, config, plain_advice="; choose another port with {option}")
    lock = _prepare(directory, config, is_new=True)
    if lock is None:
        raise _already_up(directory)
    with _released_unless_done(lock):
        write_first_state(directory, config, has_slots=up_options.has_slots)
        directory.create(config)
        return Claim(directory=directory, config=config, lock=lock, origin="created")


def _join(directory: ClusterDirectory, up_options: UpOptions, guest: Guest) -> Claim:
    """Add this host to a cluster that runs on other hosts."""
    config = up_options.config_of(guest).in_folder(directory.path)
    config, notes = keeping_jobs_of_hosts(config, guest.cluster)
    plain_advice = "; it is a plain port of the cluster, so it must be free on every host"
    check_new_ports(directory, config, plain_advice=plain_advice)
    lock = _prepare(directory, config, is_new=True)
    if lock is None:
        raise _already_up(directory)
    with _released_unless_done(lock):
        cluster_map, config = guest.join(config)
        config = config.with_cluster_wide(cluster_map.settings)
        move_in(directory, config, cluster_map, guest.identity.host_id)
        say(notes)
        return Claim(directory=directory, config=config, lock=lock, origin="joined")


def _prepare(directory: ClusterDirectory, config: ClusterConfig, *, is_new: bool) -> FileLock | None:
    """Create the directory if necessary and acquire its lock. Return None if a supervisor is running."""
    has_files = not config.makes_certificates
    say(check_tls(config.settings, has_hosts=bool(config.bus_port), is_new=is_new, has_files=has_files))
    directory.make()
    lock = FileLock(directory.lock_file)
    if not lock.acquire():
        return None
    if control.is_answered(directory.control_socket):
        # A supervisor is running, but another process deleted its lock file as a leftover.
        lock.release()
        return None
    with _released_unless_done(lock):
        make_certificate(directory, config)
    return lock


@contextlib.contextmanager
def _released_unless_done(lock: FileLock) -> Iterator[None]:
    try:
        yield
    except SupervisorError:
        lock.release()
        raise


def _resume(
    directory: ClusterDirectory,
    before: ClusterConfig,
    config: ClusterConfig,
    lock: FileLock,
    up_options: UpOptions,
) -> Claim:
    """Resume an existing cluster, some of whose nodes may still be running."""
    from pycluster.supervisor.plan.first_files import begin_first_files

    if hidden := adoption.out_of_sight(directory, config):
        raise InputError(f"{few(hidden)}: running as {adoption.OUT_OF_SIGHT}; run `up` in that namespace")
    if config.nodes != before.nodes and has_other_hosts(directory):
        raise InputError(
            "on a multi-host cluster, --plain-port and --memcached-port require this host to be "
            "running; start it without them first"
        )
    if before.open_plain_ports != config.open_plain_ports and up_options.closed_ports:
        raise InputError(
            "a plain port can only be closed while the cluster is running, because closing it deletes "
            "its data"
        )
    check_ports(directory, config)
    config = without_weak_secrets(directory, before, config, takes_guests=up_options.hosts.takes_guests)
    dropped = drop_kept(directory, before, up_options.given_to)
    outcome = Outcome()
    first_files: Mapping[NodePlan, FirstFile] = {}
    if config != before or dropped:
        directory.write(config)
        if ack_replicas_delta(before, config) < 0 and (bus := adoption.living_bus(directory)) is not None:
            # Stop the bus so that its replacement loads the new settings. Nodes keep serving meanwhile.
            stop_all([bus])
        outcome = change_running(directory, before, config, dropped=dropped)
        # The nodes are not supervised yet, so the supervisor waits for these files later.
        first_files = begin_first_files(directory, before, config, dropped=dropped)
        say([*describe_config_changes(before, config), *describe_dropped(dropped), *outcome.problems])
        say(advice_for_others(directory, before, config))
    if config.was_made_to_forget:
        say([f"persistence is off while the cluster runs: {advice_to_save(directory.path)}"])
    return Claim(
        directory=directory,
        config=attrs.evolve(config, supervisor_pid=None),
        lock=lock,
        origin="adopted" if adoption.living_nodes(directory, config) else "loaded",
        to_restart=outcome.to_restart,
        missed=outcome.missed,
        first_files=first_files,
        is_refused=outcome.is_refused,
    )


def _without_overruled_password(before: ClusterConfig, up_options: UpOptions) -> UpOptions:
    """Drop `requirepass` from the options if the default user is defined cluster-wide.

    A start script passes the same options every time, so a note is printed only if the password differs.
    """
    password = up_options.settings.get("requirepass")
    if password is None or USER_SETTING_PREFIX + DEFAULT_USER not in before.common:
        return up_options
    if not lets_in(before.settings, password):
        text = (
            "ignoring the given password, because the default user is defined cluster-wide; to "
            f"change it, run `{program()} acl set {DEFAULT_USER} resetpass '>PASSWORD'`"
        )
        say([text])
    kept = {name: value for name, value in up_options.settings.items() if name != "requirepass"}
    return attrs.evolve(up_options, settings=kept)


def _say_waiting() -> None:
    say(["another `up` is changing this cluster; waiting for it to finish"])


def _already_up(directory: ClusterDirectory) -> InputError:
    return InputError(what_is_up(directory))
