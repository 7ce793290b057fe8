"""Runs the checks of `doctor` on the files in the cluster directory and the replies of the bus and nodes."""

from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import attrs
import trio

from pycluster.bus.spec import spec_fields_from_settings
from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.controller.view_builder import build_view
from pycluster.cluster.messages.local import BusStatus, BusStatusRequest
from pycluster.cluster.slots import SLOT_COUNT, SlotRange
from pycluster.cluster.view import WILDCARD_HOSTS, ClusterView, NodeRecord
from pycluster.files.initial_state import STATE_FILE_NAME
from pycluster.files.view_file import VIEW_FILE_NAME, load_view
from pycluster.runtime.parsing.text import split_lines
from pycluster.runtime.redis_conf import ConfigFileError
from pycluster.runtime.sockets.client_sockets import socket_directory, socket_path
from pycluster.runtime.user_lines import USER_SETTING_PREFIX
from pycluster.supervisor.connections.bus_watchdog import (
    try_query_bus,
)
from pycluster.supervisor.connections.probe import (
    CONCURRENT_PROBES_MAX,
    Target,
    execute,
    probe_nodes,
    reply_to_dict,
)
from pycluster.supervisor.diagnostics.cluster_checks import (
    CheckContext,
    ClusterProbe,
    NodeProbe,
    Users,
    check_open_slots,
    check_replies,
    check_shards,
    check_users,
)
from pycluster.supervisor.diagnostics.cluster_settings import query_settings
from pycluster.supervisor.diagnostics.findings import ClusterFiles, Finding, check_files
from pycluster.supervisor.diagnostics.hosts import fenced_hosts, lease_problem
from pycluster.supervisor.diagnostics.process_checks import (
    SUPERVISOR_NAME,
    check_processes,
    recovery_remedies,
)
from pycluster.supervisor.diagnostics.rejected_settings import hosts_rejecting_settings
from pycluster.supervisor.diagnostics.remedies import (
    CommandFormatter,
    Remedy,
    redis_cli_command,
    restart_cluster_remedy,
    restart_node_remedy,
    start_cluster_remedy,
)
from pycluster.supervisor.diagnostics.replication_checks import check_replication
from pycluster.supervisor.diagnostics.resource_checks import check_resources
from pycluster.supervisor.diagnostics.setting_checks import check_setting_drift
from pycluster.supervisor.diagnostics.shards import REPLY_TIMEOUT_S
from pycluster.supervisor.diagnostics.versions import incompatible_nodes
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import (
    load_cluster_map,
    load_persistent_state,
    state_file_problem,
)
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.member_names import member_display_name
from pycluster.supervisor.directory.node_settings import settings_at_startup
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.hints import program_name
from pycluster.supervisor.processes.stopping import disk_problem
from pycluster.supervisor.report.node_replies import NodeReply
from pycluster.supervisor.settings.settings import trial_engine
from pycluster.supervisor.settings.tls_settings import TLS_FILE_SETTINGS, certificate_warnings
from pycluster.supervisor.wording import join_truncated

BUS_TIMEOUT_S = 0.5


def run_checks(
    directory: ClusterDirectory, config: ClusterConfig, format_cmd: CommandFormatter
) -> list[Finding]:
    """Run all checks once. If the cluster is down, only its files are checked. Blocks."""
    if old := incompatible_nodes(directory, config):
        # Skip the other checks, because they would misreport the old bus's reply as a separate problem.
        problem = (
            f"running an old version that cannot be upgraded online; `{format_cmd('down')}` saves all data"
        )
        return [
            Finding(
                kind="version",
                where=join_truncated(old),
                problem=problem,
                remedy=restart_cluster_remedy(format_cmd),
            )
        ]
    files = read_cluster_files(directory, config)
    findings = [*check_files(files, format_cmd), *_check_host(directory, config, format_cmd)]
    if files.newest_view is None:
        return findings
    processes = check_processes(directory, config, format_cmd) if files.is_up else []
    supervisor = _supervisor_remedy(files, [*findings, *processes], format_cmd)
    cluster = CheckContext(
        view=files.newest_view,
        names={plan.node_id: plan.name for plan in config.nodes},
        wants_replicas=config.replicas > 0,
        ack_replicas=spec_fields_from_settings(config.settings)["ack_replicas"],
        cli=redis_cli_command(config.settings),
    )
    findings += [*check_shards(cluster, format_cmd), *processes]
    if files.is_up:
        findings += _check_running_cluster(directory, config, cluster, format_cmd, supervisor)
    return [
        attrs.evolve(each, remedy=each.remedy.preceded_by(supervisor))
        if supervisor is not None and each.remedy.needs_supervisor
        else each
        for each in findings
    ]


def _supervisor_remedy(
    files: ClusterFiles, findings: Sequence[Finding], format_cmd: CommandFormatter
) -> Remedy | None:
    """Return the remedy that gets a supervisor running, or None if one is running already."""
    by_kind = {each.kind: each.remedy for each in findings}
    if files.is_up and SUPERVISOR_NAME not in by_kind:
        return None
    if not files.config.nodes:
        return Remedy(f"start the witness with `{format_cmd('witness')}`")
    # `up` refuses to start without a valid state.
    return by_kind.get("state") or by_kind.get(SUPERVISOR_NAME) or start_cluster_remedy(format_cmd)


def _check_host(
    directory: ClusterDirectory, config: ClusterConfig, format_cmd: CommandFormatter
) -> Iterator[Finding]:
    """Check the disk and the TLS certificate."""
    if problem := disk_problem(directory.path):
        remedy = Remedy(f"free space on the file system of {directory.path}, and check that it is mounted")
        yield Finding(kind="disk", where="disk", problem=problem, remedy=remedy)
    for problem in certificate_warnings(config.settings, has_hosts=bool(config.bus_port)):
        if config.makes_certificates:
            remedy = Remedy(f"check the clock and that {directory.certificate_dir} is writable")
            remedy = restart_cluster_remedy(format_cmd).preceded_by(remedy)
        else:
            files = join_truncated(
                [config.settings[name] for name in TLS_FILE_SETTINGS if config.settings.get(name)]
            )
            remedy = Remedy(
                f"put a valid certificate and its key in place ({files}); running nodes reload them"
            )
        yield Finding(kind="certificate", where="TLS", problem=problem, remedy=remedy)


def _check_running_cluster(
    directory: ClusterDirectory,
    config: ClusterConfig,
    cluster: CheckContext,
    format_cmd: CommandFormatter,
    supervisor: Remedy | None,
) -> Iterator[Finding]:
    """Query the bus and the nodes, and check their replies."""
    # Without a quorum, no host can be fenced, so the cluster map does not show which hosts are missing.
    if problem := lease_problem(directory):
        remedy = Remedy("start the missing hosts, or repair the network between their bus ports")
        yield Finding(kind="quorum", where="this host", problem=problem, remedy=remedy)
    for host in fenced_hosts(directory):
        remedy = Remedy(
            f"start that host with `{program_name()} up --detach` or `{program_name()} witness`, or repair "
            "the network; if it is permanently lost, run "
            f"`{format_cmd(f'recover --lost {host.split()[0]}')}`"
        )
        problem = "unreachable from the other hosts"
        yield Finding(kind="host-away", where=f"host {host}", problem=problem, remedy=remedy)
    answers = probe_cluster(directory, config, cluster.view)
    cluster = attrs.evolve(
        cluster, recovery_remedies=recovery_remedies(directory, config, answers, format_cmd, supervisor)
    )
    yield from check_resources(config, answers, format_cmd)
    yield from check_replication(cluster, answers, format_cmd)
    yield from check_replies(cluster, answers, format_cmd)
    configured_users, has_file = (
        partial(_configured_users, directory, config),
        bool(config.settings.get("aclfile")),
    )
    yield from check_users(cluster, answers, format_cmd, configured_users, has_file=has_file)
    yield from check_open_slots(cluster, answers, format_cmd)
    yield from _check_settings(directory, config, format_cmd)
    yield from _check_sockets(directory, config, answers, format_cmd)


def _check_sockets(
    directory: ClusterDirectory, config: ClusterConfig, answers: ClusterProbe, format_cmd: CommandFormatter
) -> list[Finding]:
    """Report ports whose Unix socket was deleted, for example by a /tmp cleaner."""
    if not socket_directory(directory.path).is_dir():
        return []
    serving = [plan for plan in config.active_nodes if answers.nodes.get(plan.node_id)]
    remedies = {plan.port: restart_node_remedy(plan.name, format_cmd) for plan in serving}
    remedies |= {plan.plain_port: restart_cluster_remedy(format_cmd) for plan in serving if plan.plain_port}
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


def _check_settings(
    directory: ClusterDirectory, config: ClusterConfig, format_cmd: CommandFormatter
) -> list[Finding]:
    """Report nodes that differ from a cluster-wide setting. Nodes behind plain ports may override
    settings.
    """
    cluster_map = load_cluster_map(directory)
    names = [
        each.name for each in cluster_map.settings.entries if not each.name.startswith(USER_SETTING_PREFIX)
    ]
    if not names:
        return []
    observed, _unreachable = query_settings(config, cluster_map, names)
    plain = [
        member_display_name(member, config)
        for member in cluster_map.members
        if cluster_map.shards_by_id[member.shard_id].plain_port
    ]
    if not any(each.is_common and each.others for each in observed):
        return []
    hosts = trio.run(hosts_rejecting_settings, directory, cluster_map)
    refusing = [
        member_display_name(member, config) for member in cluster_map.members if member.host_id in hosts
    ]
    return list(check_setting_drift(observed, plain, refusing, format_cmd))


def _configured_users(directory: ClusterDirectory, config: ClusterConfig, name: str) -> Users:
    """Return the users that a node would have after a restart; empty if its settings would prevent it from
    starting.
    """
    plan = config.find_node(name)
    try:
        with trial_engine(settings_at_startup(directory, config, plan).values) as engine:
            return frozenset(split_lines(engine.users_text().decode("utf-8", "replace")))
    except (InputError, ConfigFileError, OSError):
        return frozenset()


def read_cluster_files(directory: ClusterDirectory, config: ClusterConfig) -> ClusterFiles:
    """Read the files in the cluster directory, recording any that are damaged or inaccessible."""
    folders = {plan.name: directory.node_directory(plan) for plan in config.active_nodes}
    files = ClusterFiles(
        config=config,
        state_path=directory.path / STATE_FILE_NAME,
        is_up=adoption.is_up(directory, config),
        saved_views={
            name: load_view(folder) for name, folder in folders.items() if (folder / VIEW_FILE_NAME).exists()
        },
    )
    try:
        problem = state_file_problem(directory, config)
        if problem or not files.state_path.exists():
            return attrs.evolve(files, state_problem=problem)
        return _with_bus_state(files, load_persistent_state(directory))
    except OSError as exc:
        return attrs.evolve(
            files, state_problem=f"cannot be accessed: {exc.strerror}", is_state_accessible=False
        )


def _with_bus_state(files: ClusterFiles, state: PersistentState) -> ClusterFiles:
    cluster_map = state.committed_map
    return attrs.evolve(
        files,
        committed_view=build_view(cluster_map, {}, version=cluster_map.version, host_id=state.host_id),
        local_ids=frozenset(
            member.node_id for member in cluster_map.members if member.host_id == state.host_id
        ),
    )


def probe_cluster(directory: ClusterDirectory, config: ClusterConfig, view: ClusterView) -> ClusterProbe:
    """Query the local bus and the nodes of all hosts. Blocks."""
    request = BusStatusRequest(with_nodes=False)
    status = try_query_bus(directory.bus_socket, request, BusStatus, timeout_s=BUS_TIMEOUT_S)
    targets = [_target(config, node) for node in view.nodes]
    node_replies = probe_nodes(targets)
    # Count keys in a second pass: counting keeps this process busy, and the first query has a short timeout.
    with ThreadPoolExecutor(CONCURRENT_PROBES_MAX) as pool:
        answers = list(pool.map(_probe_node, view.nodes, targets, node_replies))
    return ClusterProbe(
        bus_version=None if status is None else status.current_epoch,
        waits=() if status is None else status.waits,
        stalls=() if status is None else status.stalls,
        nodes={node.node_id: answer for node, answer in zip(view.nodes, answers, strict=True)},
    )


def _probe_node(node: NodeRecord, target: Target, node_reply: NodeReply | None) -> NodeProbe | None:
    """Complete a node's reply with its stray slots and users. Return None if it is unreachable or has another
    id.
    """
    if node_reply is None or node_reply.myself != node.node_id:
        return None
    try:
        stray = _stray_slots(target, node_reply) if node_reply.cluster_map_version else frozenset()
        (users,) = execute(target, [("ACL", "LIST")], timeout_s=REPLY_TIMEOUT_S)
    except OSError:
        return None
    return NodeProbe(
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
        return Target.for_local_node(config, plan)
    host = node.bus_host if node.host in WILDCARD_HOSTS else node.host
    return Target.for_node(config, host, node.port, is_plain=bool(node.plain_port))


def _has_no_stray_keys(target: Target) -> bool:
    """Return whether all keys of a primary are in its own slots. If not, or if unknown, each slot must be
    counted.
    """
    commands = [("DBSIZE",), ("CLUSTER", "SLOT-STATS", "SLOTSRANGE", "0", str(SLOT_COUNT - 1))]
    keys_count, slots = execute(target, commands, timeout_s=REPLY_TIMEOUT_S)
    if not isinstance(slots, list):
        return False
    return keys_count == sum(int(str(reply_to_dict(stats)["key-count"])) for _slot, stats in slots)


def _stray_slots(target: Target, node_reply: NodeReply) -> frozenset[int]:
    """Return the slots in which a primary has keys without owning them. Replicas mirror their primary and are
    skipped.
    """
    own_role = node_reply.roles[node_reply.myself]
    if own_role.role != "primary":
        return frozenset()
    if _has_no_stray_keys(target):
        return frozenset()
    owned = {slot for start, end in own_role.slots for slot in range(start, end + 1)}
    others = [slot for slot in range(SLOT_COUNT) if slot not in owned]
    commands = [("CLUSTER", "COUNTKEYSINSLOT", str(slot)) for slot in others]
    counts = execute(target, commands, timeout_s=REPLY_TIMEOUT_S) if commands else []
    return frozenset(
        slot for slot, count in zip(others, counts, strict=True) if isinstance(count, int) and count
    )
