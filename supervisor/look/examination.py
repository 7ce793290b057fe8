"""Runs the checks of `doctor` on the files in the cluster directory and the replies of the bus and nodes."""

from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import attrs
import trio

from pycluster.bus.spec import spec_fields_from_settings
from pycluster.cluster.care.charter_view import build_view
from pycluster.cluster.messages.local import BusStatus
from pycluster.cluster.slots import SLOT_COUNT, SlotRange
from pycluster.cluster.view import WILDCARD_HOSTS, ClusterView, NodeRecord
from pycluster.files.first_state import STATE_NAME
from pycluster.files.state_file import load
from pycluster.files.state_format import to_persistent_state
from pycluster.files.view_file import VIEW_NAME, load_view
from pycluster.runtime import clock
from pycluster.runtime.client_sockets import socket_folder, socket_path
from pycluster.runtime.redis_conf import ConfigFileError
from pycluster.runtime.text import split_lines
from pycluster.runtime.user_lines import USER_SETTING_PREFIX
from pycluster.supervisor.advice import program
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.member_names import name_of_member
from pycluster.supervisor.directory.node_settings import settings_of
from pycluster.supervisor.directory.state import load_cluster_map, problem_of_state
from pycluster.supervisor.links.bus_watch import NoStatusError, ask_bus
from pycluster.supervisor.links.probe import ASKED_AT_ONCE_MAX, Target, ask_all, execute, fields_of
from pycluster.supervisor.look.common_settings import look_at_settings
from pycluster.supervisor.look.findings import Files, Finding, in_files
from pycluster.supervisor.look.host_notes import hosts_away
from pycluster.supervisor.look.live_findings import (
    Answer,
    Answers,
    Cluster,
    Users,
    in_answers,
    in_open_slots,
    in_shards,
    in_users,
)
from pycluster.supervisor.look.process_findings import SUPERVISOR, in_processes, revivals
from pycluster.supervisor.look.refusing_hosts import refusing_hosts
from pycluster.supervisor.look.remedies import (
    Remedy,
    Words,
    redis_cli,
    restart_cluster,
    restart_node,
    start_cluster,
)
from pycluster.supervisor.look.replication_findings import in_replication
from pycluster.supervisor.look.resource_findings import in_resources
from pycluster.supervisor.look.setting_findings import in_settings
from pycluster.supervisor.look.shards import ANSWER_TIMEOUT_S
from pycluster.supervisor.look.versions import left_behind
from pycluster.supervisor.processes.stopping import disk_problem
from pycluster.supervisor.report.node_replies import NodeReply
from pycluster.supervisor.settings.tls_settings import FILES, notes_on_certificate
from pycluster.supervisor.wording import few


def examine(directory: ClusterDirectory, config: ClusterConfig, words: Words) -> list[Finding]:
    """Run all checks once. If the cluster is down, only its files are checked. Blocks."""
    if old := left_behind(directory, config):
        # Skip the other checks, which would misreport the old bus's reply as a separate problem.
        problem = f"running an old version that cannot be upgraded online; `{words('down')}` saves all data"
        return [Finding(kind="version", where=few(old), problem=problem, remedy=restart_cluster(words))]
    files = read_files(directory, config)
    findings = [*in_files(files, words), *_in_host(directory, config, words)]
    if files.newest is None:
        return findings
    processes = in_processes(directory, config, words) if files.is_up else []
    supervisor = _supervisor_remedy(files, [*findings, *processes], words)
    cluster = Cluster(
        view=files.newest,
        names={plan.node_id: plan.name for plan in config.nodes},
        wants_replicas=config.replicas > 0,
        ack_replicas=spec_fields_from_settings(config.settings)["ack_replicas"],
        cli=redis_cli(config.settings),
    )
    findings += [*in_shards(cluster, words), *processes]
    if files.is_up:
        findings += _in_running(directory, config, cluster, words, supervisor)
    return [
        attrs.evolve(each, remedy=each.remedy.after(supervisor))
        if supervisor is not None and each.remedy.needs_supervisor
        else each
        for each in findings
    ]


def _supervisor_remedy(files: Files, findings: Sequence[Finding], words: Words) -> Remedy | None:
    """Return the remedy that gets a supervisor running, or None if one is running already."""
    by_kind = {each.kind: each.remedy for each in findings}
    if files.is_up and SUPERVISOR not in by_kind:
        return None
    if not files.config.nodes:
        return Remedy(f"start the witness with `{words('witness')}`")
    # `up` refuses to start without a valid state.
    return by_kind.get("state") or by_kind.get(SUPERVISOR) or start_cluster(words)


def _in_host(directory: ClusterDirectory, config: ClusterConfig, words: Words) -> Iterator[Finding]:
    """Check the disk and the TLS certificate."""
    if problem := disk_problem(directory.path):
        remedy = Remedy(f"free space on the file system of {directory.path}, and check that it is mounted")
        yield Finding(kind="disk", where="disk", problem=problem, remedy=remedy)
    for problem in notes_on_certificate(config.settings, has_hosts=bool(config.bus_port)):
        if config.makes_certificates:
            remedy = Remedy(f"check the clock and that {directory.certificates} is writable")
            remedy = restart_cluster(words).after(remedy)
        else:
            files = few([config.settings[name] for name in FILES if config.settings.get(name)])
            remedy = Remedy(
                f"put a valid certificate and its key in place ({files}); running nodes reload them"
            )
        yield Finding(kind="certificate", where="TLS", problem=problem, remedy=remedy)


def _in_running(
    directory: ClusterDirectory,
    config: ClusterConfig,
    cluster: Cluster,
    words: Words,
    supervisor: Remedy | None,
) -> Iterator[Finding]:
    """Query the bus and the nodes, and check their replies."""
    for host in hosts_away(directory):
        remedy = Remedy(
            f"start that host with `{program()} up --detach` or `{program()} witness`, or repair "
            "the network; if it is permanently lost, run "
            f"`{words(f'recover --lost {host.split()[0]}')}`"
        )
        problem = "unreachable from the other hosts"
        yield Finding(kind="host-away", where=f"host {host}", problem=problem, remedy=remedy)
    answers = ask_everybody(directory, config, cluster.view)
    cluster = attrs.evolve(cluster, revivals=revivals(directory, config, answers, words, supervisor))
    yield from in_resources(config, answers, words)
    yield from in_replication(cluster, answers, words)
    yield from in_answers(cluster, answers, words)
    at_start, has_file = partial(_users_at_start, directory, config), bool(config.settings.get("aclfile"))
    yield from in_users(cluster, answers, words, at_start, has_file=has_file)
    yield from in_open_slots(cluster, answers, words)
    yield from _in_settings(directory, config, words)
    yield from _deleted_sockets(directory, config, answers, words)


def _deleted_sockets(
    directory: ClusterDirectory, config: ClusterConfig, answers: Answers, words: Words
) -> list[Finding]:
    """Report ports whose Unix socket was deleted, for example by a /tmp cleaner."""
    if not socket_folder(directory.path).is_dir():
        return []
    serving = [plan for plan in config.staying_nodes if answers.nodes.get(plan.node_id)]
    remedies = {plan.port: restart_node(plan.name, words) for plan in serving}
    remedies |= {plan.plain_port: restart_cluster(words) for plan in serving if plan.plain_port}
    return [
        Finding(
            kind="socket",
            where=f"port {port}",
            problem=f"the Unix socket {path} is missing, so clients can connect only over TCP",
            remedy=remedy,
            is_note=True,
        )
        for port, remedy in remedies.items()
        if not (path := socket_path(directory.path, port)).exists()
    ]


def _in_settings(directory: ClusterDirectory, config: ClusterConfig, words: Words) -> list[Finding]:
    """Report nodes that differ from a cluster-wide setting. Nodes behind plain ports may override
    settings.
    """
    cluster_map = load_cluster_map(directory)
    names = [
        each.name for each in cluster_map.settings.entries if not each.name.startswith(USER_SETTING_PREFIX)
    ]
    if not names:
        return []
    seen, _silent = look_at_settings(config, cluster_map, names)
    plain = [
        name_of_member(member, config)
        for member in cluster_map.members
        if cluster_map.shards_by_id[member.shard_id].plain_port
    ]
    if not any(each.is_common and each.others for each in seen):
        return []
    hosts = trio.run(refusing_hosts, directory, cluster_map)
    refusing = [name_of_member(member, config) for member in cluster_map.members if member.host_id in hosts]
    return list(in_settings(seen, plain, refusing, words))


def _users_at_start(directory: ClusterDirectory, config: ClusterConfig, name: str) -> Users:
    """Return the users that a node would have after a restart; empty if its settings would prevent it from
    starting.
    """
    from pycluster.node._engine import Engine, EngineError
    from pycluster.node.acl_file import load_acl_file
    from pycluster.node.kept_settings import read_kept

    try:
        plan = config.node(name)
        kept = read_kept(directory.node_directory(plan))
        engine = Engine(config={**settings_of(config, plan), **kept})
        load_acl_file(engine)
    except (EngineError, ConfigFileError, OSError):
        return frozenset()
    users = engine.users_text().decode("utf-8", "replace")
    engine.close()
    return frozenset(split_lines(users))


def read_files(directory: ClusterDirectory, config: ClusterConfig) -> Files:
    """Read the files in the cluster directory, recording any that are damaged or inaccessible."""
    folders = {plan.name: directory.node_directory(plan) for plan in config.staying_nodes}
    files = Files(
        config=config,
        state_path=directory.path / STATE_NAME,
        is_up=adoption.is_up(directory, config),
        kept={name: load_view(folder) for name, folder in folders.items() if (folder / VIEW_NAME).exists()},
    )
    try:
        problem = problem_of_state(directory, config)
        if problem or not files.state_path.exists():
            return attrs.evolve(files, state_problem=problem)
        return _with_state(files)
    except OSError as exc:
        return attrs.evolve(
            files, state_problem=f"cannot be accessed: {exc.strerror}", is_state_accessible=False
        )


def _with_state(files: Files) -> Files:
    _state_file, saved = load(files.state_path)
    memory = to_persistent_state(saved, clock.new_node_id)
    cluster_map = memory.committed_map
    return attrs.evolve(
        files,
        agreed=build_view(cluster_map, {}, version=cluster_map.version, host_id=memory.host_id),
        local_ids=frozenset(
            member.node_id for member in cluster_map.members if member.host_id == memory.host_id
        ),
    )


def ask_everybody(directory: ClusterDirectory, config: ClusterConfig, view: ClusterView) -> Answers:
    """Query the local bus and the nodes of all hosts. Blocks."""
    status: BusStatus | None
    try:
        status = trio.run(ask_bus, directory.bus_socket)
    except NoStatusError:
        status = None
    targets = [_target(config, node) for node in view.nodes]
    node_replies = ask_all(targets)
    # Count keys in a second pass: counting keeps this process busy, and the first query has a short timeout.
    with ThreadPoolExecutor(ASKED_AT_ONCE_MAX) as pool:
        answers = list(pool.map(_answer, view.nodes, targets, node_replies))
    return Answers(
        bus_version=None if status is None else status.current_epoch,
        waits=() if status is None else status.waits,
        stalls=() if status is None else status.stalls,
        nodes={node.node_id: answer for node, answer in zip(view.nodes, answers, strict=True)},
    )


def _answer(node: NodeRecord, target: Target, node_reply: NodeReply | None) -> Answer | None:
    """Complete a node's reply with its stray slots and users. Return None if it is unreachable or has another
    id.
    """
    if node_reply is None or node_reply.myself != node.node_id:
        return None
    try:
        stray = _stray_slots(target, node_reply) if node_reply.cluster_map_version else frozenset()
        (users,) = execute(target, [("ACL", "LIST")], timeout_s=ANSWER_TIMEOUT_S)
    except OSError:
        return None
    return Answer(
        version=node_reply.cluster_map_version,
        slots={
            role.node_id: tuple(SlotRange(start, end) for start, end in role.slots)
            for role in node_reply.roles.values()
        },
        stray=stray,
        users=frozenset(map(str, users)) if isinstance(users, list) else None,
        reply=node_reply,
    )


def _target(config: ClusterConfig, node: NodeRecord) -> Target:
    plan = next((plan for plan in config.nodes if plan.node_id == node.node_id), None)
    if plan is not None:
        return Target.to(config, plan)
    host = node.bus_host if node.host in WILDCARD_HOSTS else node.host
    return Target.anywhere(config, host, node.port, is_plain=bool(node.plain_port))


def _has_only_its_slots(target: Target) -> bool:
    """Return whether all keys of a primary are in its own slots. If not, or if unknown, each slot must be
    counted.
    """
    commands = [("DBSIZE",), ("CLUSTER", "SLOT-STATS", "SLOTSRANGE", "0", str(SLOT_COUNT - 1))]
    keys_count, slots = execute(target, commands, timeout_s=ANSWER_TIMEOUT_S)
    if not isinstance(slots, list):
        return False
    return keys_count == sum(int(str(fields_of(stats)["key-count"])) for _slot, stats in slots)


def _stray_slots(target: Target, node_reply: NodeReply) -> frozenset[int]:
    """Return the slots in which a primary has keys without owning them. Replicas mirror their primary and are
    skipped.
    """
    me = node_reply.roles[node_reply.myself]
    if me.role != "primary":
        return frozenset()
    if _has_only_its_slots(target):
        return frozenset()
    owned = {slot for start, end in me.slots for slot in range(start, end + 1)}
    others = [slot for slot in range(SLOT_COUNT) if slot not in owned]
    commands = [("CLUSTER", "COUNTKEYSINSLOT", str(slot)) for slot in others]
    counts = execute(target, commands, timeout_s=ANSWER_TIMEOUT_S) if commands else []
    return frozenset(
        slot for slot, count in zip(others, counts, strict=True) if isinstance(count, int) and count
    )
