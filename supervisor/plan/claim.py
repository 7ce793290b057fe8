"""Becoming the supervisor of a directory: its lock, its cluster, and what a later `up` changes in it."""

import contextlib
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

import attrs
import click

from pycluster.bus.spec import rules_of
from pycluster.runtime.user_lines import (
    COMMON_USER,
    DEFAULT_USER,
    USERS,
    each_line,
    user_name,
    users_among,
)
from pycluster.supervisor.advice import advice_to_save, command_words, memcached_address, plain_url, program
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.change_turn import change_turn
from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import describe_share, settings_of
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
from pycluster.supervisor.links.coming_supervisor import wait_answered, wait_up
from pycluster.supervisor.look.versions import check_living
from pycluster.supervisor.plan.databases import check_databases
from pycluster.supervisor.plan.joining import Guest, move_in
from pycluster.supervisor.plan.live_settings import (
    Outcome,
    added_copies,
    change_running,
    default_of,
    drop_kept,
)
from pycluster.supervisor.plan.policies import describe_kept, describe_policies
from pycluster.supervisor.plan.ports import check_bus_port, check_page_ports, check_ports
from pycluster.supervisor.plan.secrets import without_weak_secrets
from pycluster.supervisor.plan.side_effects import keeping_jobs, keeping_jobs_of_hosts, primaries_elsewhere
from pycluster.supervisor.plan.start_users import without_changes_of_users
from pycluster.supervisor.plan.up_options import UpOptions
from pycluster.supervisor.processes.process import stop_all
from pycluster.supervisor.renewal.successor import STOPPED_MEANWHILE
from pycluster.supervisor.settings.memcached_ports import MemcachedPort
from pycluster.supervisor.settings.settings import describe_changes
from pycluster.supervisor.settings.tls_settings import FILES, check_tls, client_files
from pycluster.supervisor.settings.users import lets_in
from pycluster.supervisor.wording import few, listed

if TYPE_CHECKING:
    from pycluster.supervisor.plan.first_files import FirstFile


@attrs.frozen(kw_only=True)
class Claim:
    """A cluster that belongs to this process for as long as it has the ``lock``.

    ``to_restart`` are living nodes that follow changed settings only after a restart; ``missed`` are the
    names of settings that other nodes still lack, by node id. ``first_files`` are what living nodes write for
    these settings. ``is_refused``: some don't take them.
    """

    directory: ClusterDirectory
    config: ClusterConfig
    lock: FileLock
    to_restart: tuple[NodePlan, ...] = ()
    missed: Mapping[str, Collection[str]] = attrs.field(factory=dict)
    first_files: Mapping[NodePlan, "FirstFile"] = attrs.field(factory=dict)
    is_refused: bool = False


def claim(
    directory: ClusterDirectory,
    up_options: UpOptions,
    *,
    may_be_up: bool,
    rebuild_state: bool = False,
    is_successor: bool = False,
) -> Claim | None:
    """Become the directory's supervisor: of a new cluster, one on other hosts, or the present one.

    Returns None if ``may_be_up`` is set, and a running supervisor has taken over the given settings, or had
    them all. Waits while another `up` changes the cluster.
    ``is_successor``: bus and nodes were left to this process, which starts none if all have ended since.

    Raises:
        InputError: the options are not possible here, or a supervisor is running already.
        SupervisorError: the directory cannot be used, or the supervisor cannot change the settings.
    """
    directory.check_socket_paths()
    if not is_successor:
        wait_for_new_supervisor(directory)
    if directory.load() is None:
        directory.check_vacant()
        guest = up_options.arrive()
        return _found(directory, up_options) if guest is None else _join(directory, up_options, guest)
    # Who has the turn may be waiting for this very successor.
    turn = contextlib.nullcontext() if is_successor else change_turn(directory, _say_waiting)
    with turn:
        return _claim_present(
            directory, up_options, may_be_up=may_be_up, rebuild_state=rebuild_state, is_successor=is_successor
        )


def _claim_present(
    directory: ClusterDirectory,
    up_options: UpOptions,
    *,
    may_be_up: bool,
    rebuild_state: bool,
    is_successor: bool,
) -> Claim | None:
    """The same for the cluster that the directory has."""
    before = directory.load()
    if before is None:
        raise InputError(f"the cluster in {directory.path} has just been deleted")
    config = _changed(directory, before, up_options)
    up_options, kept = keeping_jobs(directory, before, config, up_options)
    if before.cache or config.cache:
        _check_shares(directory, before, _changed(directory, before, up_options) if kept else config)
    is_start = adoption.living_supervisor(directory) is None
    if may_be_up and up_options.settings and not is_start:
        before = _with_all_hosts(directory, before, up_options)
    up_options = _without_overruled_password(before, up_options)
    overruled = _overruled(before, up_options)
    if is_start and USERS in up_options.settings and has_other_hosts(directory):
        settings, notes = without_changes_of_users(directory.path, before, up_options.settings)
        up_options, overruled = attrs.evolve(up_options, settings=settings), [*overruled, *notes]
    config = _changed(directory, before, up_options)
    if config.settings.get("maxclients") != before.settings.get("maxclients"):
        _check_clients(directory, config)
    _say([*overruled, *describe_kept(kept)])
    lock = _prepare(directory, config, is_new=before.settings != config.settings)
    if lock is None:
        if is_successor:
            raise SupervisorError("another `up` or `down` has begun here while the supervisor was replaced")
        if not may_be_up:
            raise _already_up(directory)
        wait_answered(directory)
        _have_changed(directory, before, config, up_options)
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
            _say([f"cluster.json is an old copy: {few([plan.name for plan in forgotten])} had joined since"])
        return _resume(directory, before, config, lock, up_options)


def _check_clients(directory: ClusterDirectory, config: ClusterConfig) -> None:
    """Raises InputError if a living node could not accept so many clients; the next start accepts fewer."""
    # Few starts need it, and each waits for its imports.
    from pycluster.supervisor.plan.common_change import MAXCLIENTS, check_nodes

    check_nodes(directory, config, [MAXCLIENTS])


def _check_shares(directory: ClusterDirectory, before: ClusterConfig, config: ClusterConfig) -> None:
    """Raises InputError if a living node would refuse writes with its new part of the memory."""
    from pycluster.supervisor.plan.common_change import check_shares

    check_shares(directory, before, config)


def _with_all_hosts(
    directory: ClusterDirectory, before: ClusterConfig, up_options: UpOptions
) -> ClusterConfig:
    """The cluster that is up, after all hosts have what they can have in common of these options."""
    if not (before.common or has_other_hosts(directory)):
        return before
    from pycluster.supervisor.plan.common_options import give_all

    wait_answered(directory)
    _say(give_all(directory, before, up_options.settings))
    return directory.load() or before


def _found(directory: ClusterDirectory, up_options: UpOptions) -> Claim:
    """Lay out a new cluster."""
    config = up_options.new_config().in_folder(directory.path)
    _check_new_ports(directory, config, plain_advice="; {option} chooses another")
    lock = _prepare(directory, config, is_new=True)
    if lock is None:
        raise _already_up(directory)
    with _released_unless_done(lock):
        write_first_state(directory, config, has_slots=up_options.has_slots)
        directory.create(config)
        return Claim(directory=directory, config=config, lock=lock)


def _join(directory: ClusterDirectory, up_options: UpOptions, guest: Guest) -> Claim:
    """Make this host a part of a cluster that runs on others."""
    config = up_options.config_of(guest).in_folder(directory.path)
    config, notes = keeping_jobs_of_hosts(config, guest.cluster)
    plain_advice = ", and each host of the cluster serves it as a plain port"
    _check_new_ports(directory, config, plain_advice=plain_advice)
    lock = _prepare(directory, config, is_new=True)
    if lock is None:
        raise _already_up(directory)
    with _released_unless_done(lock):
        charter, config = guest.join(config)
        config = config.with_common(charter.common)
        move_in(directory, config, charter, guest.identity.host_id)
        _say(notes)
        return Claim(directory=directory, config=config, lock=lock)


def _check_new_ports(directory: ClusterDirectory, config: ClusterConfig, *, plain_advice: str) -> None:
    holder, advice = "", "; --port chooses others"
    if adoption.deleted(directory):
        stop = command_words("down", directory.path)
        holder, advice = " by a cluster whose files were deleted here", f"; `{stop}` stops it"
    check_ports(directory, config, holder=holder, advice=advice, plain_advice=plain_advice)
    check_page_ports(None, config)


def _changed(directory: ClusterDirectory, before: ClusterConfig, up_options: UpOptions) -> ClusterConfig:
    """The cluster with the given options; raises InputError if they can't be changed now."""
    owners = {port: each.node_id for port, each in primaries_elsewhere(directory, before, up_options).items()}
    config = up_options.applied_to(directory, before, owners).in_folder(directory.path)
    if config.makes_certificates and not before.settings.get("tls-cert-file") and has_other_hosts(directory):
        _check_tls_comes_in_steps(config)
    if config.bind != before.bind and adoption.is_up(directory, before):
        stop = command_words("down", directory.path)
        raise InputError(f"this cluster listens on {before.bind}: it can only move after `{stop}`")
    if not config.bus_port and has_other_hosts(directory):
        raise InputError("the cluster's other hosts need the bus port of this one: --bus-port names it")
    if config.bus_port != before.bus_port:
        check_bus_port(config)
    leaving = {plan.plain_port for plan in config.nodes if plan.is_leaving and plan not in before.nodes}
    if leaving and has_other_hosts(directory):
        ports = listed(sorted(map(str, leaving)))
        raise InputError(f"port {ports}: other hosts have copies of the data, and go on serving it")
    check_page_ports(before, config)
    check_databases(directory, before, config)
    return config


def _prepare(directory: ClusterDirectory, config: ClusterConfig, *, is_new: bool) -> FileLock | None:
    """Take the lock of the directory, which is made if necessary; None if a supervisor has it."""
    has_files = not config.makes_certificates
    _say(check_tls(config.settings, has_hosts=bool(config.bus_port), is_new=is_new, has_files=has_files))
    directory.make()
    lock = FileLock(directory.lock_file)
    if not lock.acquire():
        return None
    if control.is_answered(directory.control_socket):
        # Another process has deleted the lock file, as it looked like a remainder.
        lock.release()
        return None
    with _released_unless_done(lock):
        make_certificate(directory, config)
    return lock


def _check_tls_comes_in_steps(config: ClusterConfig) -> None:
    """Raises InputError if this host would not understand the others any more, which have no certificates
    yet."""
    settings = config.settings
    if "yes" in (settings.get("tls-cluster", "yes"), settings.get("tls-required", "yes")):
        raise InputError(
            "the other hosts would be cut off: `up --tls --tls-cluster no --tls-required no` on each host "
            "comes first, then `up --tls-cluster yes` on each, and `up --tls-required yes` last"
        )


@contextlib.contextmanager
def _released_unless_done(lock: FileLock) -> Iterator[None]:
    try:
        yield
    except SupervisorError:
        lock.release()
        raise


def _have_changed(
    directory: ClusterDirectory, before: ClusterConfig, config: ClusterConfig, up_options: UpOptions
) -> None:
    """Have the running supervisor change the settings; raises SupervisorError if that fails."""
    from pycluster.supervisor.plan.first_files import write_first_files

    dropped = drop_kept(directory, before, up_options.given_to)
    # Files that the settings name may have been replaced.
    renewed = [name for name in FILES if name in up_options.settings]
    is_new = config != before or dropped or renewed
    if not (is_new or up_options.gives_settings):
        _say_up(directory)
        return
    check_living(directory, before)
    request = {
        "t": "Configure",
        "settings": up_options.settings,
        "log_format": config.log_format,
        "plain_ports": up_options.plain_ports,
        "closed_ports": up_options.closed_ports,
        "cache": up_options.cache,
        "port_settings": {str(port): dict(own) for port, own in up_options.port_settings.items()},
        "memcached_ports": MemcachedPort.write_all(up_options.memcached_ports),
        "bus_port": config.bus_port,
        "bus_secret": config.bus_secret,
        "announce_host": config.announce_host,
        "metrics_port": config.metrics_port,
        "console_port": config.console_port,
        "console_bind": config.console_bind,
        "makes_certificates": up_options.makes_certificates,
        "tls_names": up_options.tls_names,
    }
    reply = control.request(directory.control_socket, {**request, "dropped": [*dropped, *renewed]})
    _check_memory(directory, config)
    is_told = bool(is_new or reply["problems"])
    if is_told:
        changes = [*_changes(before, config), *_dropped(dropped), *reply["problems"]]
        _say(changes or (["the nodes have read their certificate again"] if renewed else []))
        _say(_advice_for_others(directory, before, config))
        if config.makes_certificates and not before.makes_certificates:
            _say(_how_to_connect(directory, config))
    unwritten = write_first_files(directory, before, config, given=up_options.settings, dropped=dropped)
    if unwritten:
        raise SupervisorError(few(unwritten))
    if not is_told:
        if unwritten is None:
            # No node had missed anything before, either.
            _say_up(directory)
        else:
            _say(["the nodes have written the files that they lacked"])
    if reply.get("has_failed"):
        raise SupervisorError("not all nodes follow these settings")


def _how_to_connect(directory: ClusterDirectory, config: ClusterConfig) -> list[str]:
    """The lines that `up` shows at a start, for clients that have to do otherwise from now on."""
    from pycluster.supervisor.report.connecting import Credentials, how_to_connect

    report = control.request_report(directory.control_socket)
    needed = Credentials(
        needs_password=bool(config.settings.get("requirepass")),
        tls_files=client_files(config.settings),
        metrics_port=config.metrics_port,
    )
    return how_to_connect(report, needed).splitlines()


def _check_memory(directory: ClusterDirectory, wanted: ClusterConfig) -> None:
    """Raises InputError if the supervisor is of an earlier version, which ignores options about memory,
    memcached and certificates."""
    after = directory.load()
    if after and any(
        one != other
        for one, other in (
            (after.cache, wanted.cache),
            (after.port_settings, wanted.port_settings),
            (_addresses(after), _addresses(wanted)),
            (after.certificate_names, wanted.certificate_names),
        )
    ):
        renew = command_words("restart --rolling", directory.path)
        raise InputError(f"an earlier version looks after this cluster: `{renew}` brings it to this one")


def _resume(
    directory: ClusterDirectory,
    before: ClusterConfig,
    config: ClusterConfig,
    lock: FileLock,
    up_options: UpOptions,
) -> Claim:
    """Continue with an existing cluster, of which some nodes may be alive."""
    from pycluster.supervisor.plan.first_files import begin_first_files

    if hidden := adoption.out_of_sight(directory, config):
        raise InputError(f"{few(hidden)}: run by {adoption.OUT_OF_SIGHT}; `up` has to be run there")
    if config.nodes != before.nodes and has_other_hosts(directory):
        raise InputError(
            "other hosts decide about nodes too: give --plain-port and --memcached-port when this one is up"
        )
    if before.open_plain_ports != config.open_plain_ports and up_options.closed_ports:
        raise InputError("a plain port ends with its data, so it can be closed only while the cluster is up")
    check_ports(directory, config)
    config = without_weak_secrets(directory, before, config, takes_guests=up_options.hosts.takes_guests)
    dropped = drop_kept(directory, before, up_options.given_to)
    outcome = Outcome()
    first_files: Mapping[NodePlan, FirstFile] = {}
    if config != before or dropped:
        directory.write(config)
        if added_copies(before, config) < 0 and (bus := adoption.living_bus(directory)) is not None:
            # The next bus follows these settings; nodes serve on meanwhile.
            stop_all([bus])
        outcome = change_running(directory, before, config, dropped=dropped)
        # Nobody looks after the nodes yet, so the supervisor waits for these when it does.
        first_files = begin_first_files(directory, before, config, dropped=dropped)
        _say([*_changes(before, config), *_dropped(dropped), *outcome.problems])
        _say(_advice_for_others(directory, before, config))
    if config.was_made_to_forget:
        _say([f"nothing is saved while it is up: {advice_to_save(directory.path)}"])
    return Claim(
        directory=directory,
        config=config,
        lock=lock,
        to_restart=outcome.to_restart,
        missed=outcome.missed,
        first_files=first_files,
        is_refused=outcome.is_refused,
    )


def _named(config: ClusterConfig) -> dict[str, str]:
    """All that a later `up` may change, by the names of its options."""
    places = {"bind": config.bind, "announce-host": config.announce_host}
    ports = {"bus-port": config.bus_port, "metrics-port": config.metrics_port}
    ports["console-port"] = config.console_port
    named = {name: str(port) if port else "" for name, port in ports.items()}
    places["tls-name"] = " ".join(config.tls_names)
    memory = {"cache": config.cache}
    for port, settings in config.port_settings.items():
        memory |= {f"port {port}: {name}": value for name, value in settings.items()}
    return {**config.settings, **memory, "log-format": config.log_format, **places, **named}


def _changes(before: ClusterConfig, after: ClusterConfig) -> list[str]:
    served, closed = _addresses(after), _addresses(before)
    gone = [port for port in closed if port not in served]
    own = tuple(f"port {port}: " for port in gone)
    old, new = (
        {name: value for name, value in _named(each).items() if not name.startswith(own)}
        for each in (before, after)
    )
    # Only a cluster that gives up its own certificates drops settings for TLS.
    lost = {name: default_of(name) if name.startswith("tls-") else "" for name in old if name not in new}
    new = lost | _taken_back(before, after) | new
    added = [f"{address} is served now" for port, address in served.items() if closed.get(port) != address]
    ends = [
        f"port {port} is closed{', and its data deleted' if port in before.plain_ports else ''}"
        for port in gone
    ]
    return [
        *describe_changes(old, new),
        *describe_policies(before, after),
        *added,
        *ends,
        *describe_share(before, after),
    ]


def _taken_back(before: ClusterConfig, after: ClusterConfig) -> dict[str, str]:
    """What nodes behind plain ports have in place of settings that these had of their own."""
    values = {}
    for plan in after.staying_nodes:
        port, settings = plan.plain_port, settings_of(after, plan)
        for name in before.port_settings.get(port, {}).keys() - after.port_settings.get(port, {}).keys():
            value = settings.get(name) or default_of(name)
            values[f"port {port}: {name}"] = "" if (name, value) == ("maxmemory", "0") else value
    return values


def _addresses(config: ClusterConfig) -> dict[int, str]:
    """What clients that know nothing of clusters connect to, by port."""
    has_tls = "tls-cert-file" in config.settings
    memcached = {each.port: memcached_address(config.host, each) for each in config.open_to_memcached}
    plain = {port: plain_url(config.host, port, tls=has_tls) for port in config.open_plain_ports}
    return plain | memcached


def _advice_for_others(directory: ClusterDirectory, before: ClusterConfig, after: ClusterConfig) -> list[str]:
    """Advice when this host begins to follow other rules than the rest of the cluster."""
    if rules_of(before.settings) == rules_of(after.settings) or not has_other_hosts(directory):
        return []
    return ["give all hosts the same settings: a primary follows those of its host, and moves to others"]


def _without_overruled_password(before: ClusterConfig, up_options: UpOptions) -> UpOptions:
    """The options without a password for the default user if all hosts have that in common.

    What starts a cluster gives it the same options as always, so there is only a note if it is another one.
    """
    password = up_options.settings.get("requirepass")
    if password is None or COMMON_USER + DEFAULT_USER not in before.common:
        return up_options
    if not lets_in(before.settings, password):
        text = (
            "the user default is the same on all hosts, so a start does not change its password: "
            f"`{program()} acl set {DEFAULT_USER} resetpass '>PASSWORD'` does"
        )
        _say([text])
    kept = {name: value for name, value in up_options.settings.items() if name != "requirepass"}
    return attrs.evolve(up_options, settings=kept)


def _overruled(config: ClusterConfig, up_options: UpOptions) -> list[str]:
    """A line for each option that changes nothing, as all hosts have another value in common."""
    given = {**up_options.settings, **({} if up_options.cache is None else {"maxmemory": up_options.cache})}
    stay = {name: config.common[name].value for name in given if name in config.common}
    named = {user_name(line) for line in each_line(up_options.settings.get(USERS, ""))}
    return [
        f"{name} stays {value}, which all hosts have: `{program()} config unset {name}` ends that"
        for name, value in stay.items()
        if value != given[name]
    ] + [
        f"the user {name} stays as all hosts have it: `{program()} acl set {name}` changes it"
        for name in sorted(named & users_among(config.common))
    ]


def _dropped(names: Mapping[str, str]) -> list[str]:
    return [f"{name} is the cluster's again on {nodes}" for name, nodes in names.items()]


def _say_waiting() -> None:
    _say(["another `up` is changing this cluster: waiting for its end"])


def _say_up(directory: ClusterDirectory) -> None:
    """Say that all is as wanted, when it is: another `up` may have started the cluster just now."""
    wait_up(directory)
    _say([_what_is_up(directory)])


def _already_up(directory: ClusterDirectory) -> InputError:
    return InputError(_what_is_up(directory))


def _what_is_up(directory: ClusterDirectory) -> str:
    supervisor = adoption.living_supervisor(directory)
    who = f" (supervisor pid {supervisor.pid})" if supervisor else ""
    look, stop = (command_words(command, directory.path) for command in ("status", "down"))
    return f"this cluster is up already{who}: `{look}` shows it, `{stop}` stops it"


def _say(lines: Sequence[str]) -> None:
    for line in lines:
        click.echo(line, err=True)
