"""Entry point of a cluster node's process: its engine, and its links to the bus and to other nodes."""

import logging
import os
import sys
from collections.abc import Awaitable, Callable
from functools import partial

import trio

from pycluster.cluster.map.cluster_map import Incarnation
from pycluster.cluster.messages.cached_view import CachedView
from pycluster.node._engine import EngineError
from pycluster.node.commands.acl import AclFileCommands
from pycluster.node.commands.cluster import ClusterCommands, ClusterState
from pycluster.node.commands.config import ConfigCommands
from pycluster.node.commands.meet import MeetCommand, send_supervisor_request
from pycluster.node.commands.members import MemberCommands
from pycluster.node.commands.migration import MigrationCommands
from pycluster.node.commands.port_changes import PortChangeCommands
from pycluster.node.commands.replication import ReplicationCommands
from pycluster.node.commands.sentinel import SentinelCommands, client_independent_address, master_names
from pycluster.node.commands.server_import import ImportCapableLink
from pycluster.node.commands.slots import SlotCommands
from pycluster.node.commands.startup import deferred_until
from pycluster.node.data_files.apply import prepare_files
from pycluster.node.file_names import SETTINGS_SOCKET_NAME
from pycluster.node.member.bus_link import BusLink
from pycluster.node.member.cluster_users import ClusterUsers
from pycluster.node.member.damaged_files import DamagedFiles
from pycluster.node.member.engine_setup import create_member_engine
from pycluster.node.member.member import Member
from pycluster.node.member.peer_links import PeerLinks, link_path
from pycluster.node.member.persistence_tracker import PersistenceTracker
from pycluster.node.member.plain_port import PlainPort
from pycluster.node.member.pubsub_link import NoPubSubLink, PubSubLink
from pycluster.node.member.settings_socket import serve_assignment
from pycluster.node.member.shutdown_coordinator import ShutdownCoordinator
from pycluster.node.member.switch_master import SwitchMasterNotifier
from pycluster.node.member.view_saver import ViewSaver
from pycluster.node.persistence_default import follow_eviction_settings, wait_for_store_aof
from pycluster.node.process.host_loop import HostLoop
from pycluster.node.process.listening import ListenError, listen, listen_local_socket
from pycluster.node.process.restart_file import RestartFile
from pycluster.node.process.turns import TurnNotifier
from pycluster.node.replication.data_origin import DataOrigin
from pycluster.node.replication.lease_wait import has_lease
from pycluster.node.replication.primary_link import PrimaryLink
from pycluster.node.replication.shard_state import ShardState
from pycluster.node.replication.slot_export import SlotExport
from pycluster.node.server import Server, prepare_process
from pycluster.node.settings.assignment import Assignment
from pycluster.node.settings.baseline import current_settings
from pycluster.node.settings.entries import NodeEntries
from pycluster.node.settings.override_file import SettingOverrides
from pycluster.node.spec import STATUS_UNSAVED, NodeSpec
from pycluster.runtime import clock
from pycluster.runtime.redis_conf import KEPT_NAME, ConfigFileError
from pycluster.runtime.reporting import logs
from pycluster.runtime.sockets.shared_sockets import offer_socket_path, offer_sockets
from pycluster.shared_state.final_positions import load_final_position
from pycluster.shared_state.view_file import saved_shard_id

log = logging.getLogger(__name__)


def run_member(spec: NodeSpec) -> None:
    """Run a cluster node, blocking until SIGTERM, SIGINT or SHUTDOWN.

    Logs one line and exits with status 1 if the node cannot start. Exits with :data:`STATUS_UNSAVED` if its
    data could not be saved at shutdown.
    """
    # Leave an invalid log level to the engine, which rejects it like any other invalid setting.
    level = spec.settings.get("loglevel", "notice").lower()
    level = level if level in logs.LEVELS else "notice"
    logs.setup(
        "node",
        port=spec.port,
        log_format=spec.log_format,
        level=level,
        file=spec.log_file,
        output=logs.STDOUT_STDERR_FDS,
    )
    prepare_process()
    try:
        # All of the node's files are in its own directory.
        os.chdir(spec.directory)
        host_loop = HostLoop()
        has_saved = host_loop.run(partial(serve_member, spec, host_loop=host_loop))
    except ConfigFileError as exc:
        # `up` and `status` display this log entry, so omit the invalid line, which may contain a password.
        log.critical("cannot run: line %d of %s: %s", exc.number, KEPT_NAME, exc.reason)
        sys.exit(1)
    except (EngineError, ListenError, OSError) as exc:
        log.critical("cannot run: %s", exc)
        sys.exit(1)
    if not has_saved:
        sys.exit(STATUS_UNSAVED)


async def serve_member(
    spec: NodeSpec,
    *,
    host_loop: HostLoop | None = None,
    task_status: trio.TaskStatus[int] = trio.TASK_STATUS_IGNORED,
) -> bool:
    """Run a cluster node under trio. Reports started, with the port, once it is listening.

    Returns whether all data that had to be saved at shutdown was saved.

    Raises:
        EngineError: a setting is unknown or out of range.
        ListenError: the port is in use, or the address does not belong to this machine.
        ConfigFileError: the CONFIG REWRITE file has an invalid line.
    """
    engine, baseline = create_member_engine(spec)
    holds_lease = partial(has_lease, spec.bus_socket.parent, engine.users_text)
    replication = PrimaryLink(engine, spec.port, clock.new_rng(), run_id=spec.run_id, has_lease=holds_lease)
    turns = TurnNotifier()
    plain_port = PlainPort(
        engine, turns, spec.plain_sockets, spec.memcached_ports, has_slots=not spec.plain_port
    )
    damaged = DamagedFiles(spec.directory, engine)
    with damaged.quarantine_on_failure(None):
        plan = prepare_files(engine, spec.directory, is_member=True)
    stored, data = plan.load, plan.provenance
    persistence = PersistenceTracker(spec.directory, engine, plan)
    origin = DataOrigin(spec.directory, data, saved_shard_id(spec.directory, spec.node_id))
    export = None if spec.plain_port else SlotExport(engine, turns)
    shard_state = ShardState(
        engine, replication, turns, origin, data.written_ms, drain_clients=plain_port.drain, export=export
    )
    shard_state.last_stop = load_final_position(spec.bus_socket.parent, spec.node_id, is_full_stop=True)
    if export is not None:
        export.on_change = shard_state.report_state_change
    replication.stand_by()
    view_saver = ViewSaver(spec.directory, origin.save)
    import_link = ImportCapableLink(replication)
    switch_notifier = SwitchMasterNotifier(
        spec.node_id, engine, partial(master_names, engine), client_independent_address
    )

    def on_new_version(view: CachedView) -> None:
        view_saver.schedule_save(view)
        if spec.plain_port:
            switch_notifier.handle_view(view)

    member = Member(spec, os.getpid(), engine, import_link, shard_state, on_new_version, plain_port, export)

    def on_link_change() -> None:
        member.handle_link_change()
        shard_state.report_state_change()

    replication.on_change = on_link_change
    port = listen(engine, spec.bind, spec.port)
    listen_local_socket(engine, spec.bus_socket.parent, port)
    overrides = SettingOverrides(spec.directory, baseline)
    overrides.record_startup_adjustments(current_settings(engine))
    background_tasks: list[Callable[[], Awaitable[None]]] = [view_saver.run]
    pubsub: PubSubLink | None = None
    if spec.plain_port:
        offer_socket = offer_socket_path(spec.bus_socket.parent, spec.name)
        background_tasks += [partial(offer_sockets, offer_socket, spec.plain_sockets), switch_notifier.run]
    else:
        peers = PeerLinks(engine, link_path(spec.bus_socket.parent, spec.port), clock.new_rng())
        pubsub = PubSubLink(engine, peers)
        background_tasks.append(peers.run)
    users = ClusterUsers(engine, spec.user_versions, spec.settings_version)
    link = BusLink(
        spec.bus_socket,
        member,
        clock.new_rng(),
        pubsub or NoPubSubLink(),
        shard_state,
        wait_ready=None if export is None else export.wait_for_target,
        handle_users=users.handle,
    )
    background_tasks.append(link.run)

    def cluster_state() -> ClusterState:
        return member.cluster_state(link.counters)

    migrations = MigrationCommands(cluster_state, link.transfer_slots)
    removal = {"t": "RemoveNode", "node": spec.node_id, "is_forced": True}
    members = MemberCommands(
        cluster_state, engine.dbsize, link, partial(send_supervisor_request, spec.bus_socket.parent, removal)
    )
    background_tasks += [migrations.run, members.shut_down_on_reset]
    cluster_commands = ClusterCommands(cluster_state, link.switch_over)
    changes = {
        "CLUSTER FAILOVER": cluster_commands.failover,
        **SlotCommands(cluster_state, engine, link.change_slots).table(),
        **migrations.table(),
        **members.table(),
        **MeetCommand(spec.bus_socket.parent).table(),
    }
    cluster_table = {**cluster_commands.table(), **deferred_until(link.first_connected, changes)}
    config_table = ConfigCommands(engine, overrides).table()
    acl_table, replication_table = AclFileCommands(engine).table(), ReplicationCommands(None).table()
    table = {**cluster_table, **config_table, **acl_table, **replication_table}
    entries = NodeEntries(engine, users.committed)
    wait_for_aof = partial(wait_for_store_aof, engine)
    table |= PortChangeCommands(entries, spec.bus_socket.parent, spec.plain_port, wait_for_aof).table()
    if spec.plain_port:
        table |= {**import_link.table(), **SentinelCommands(cluster_state, engine).table()}
    core = "" if spec.cpu is None else f", core {spec.cpu}"
    log.info("node %s, run %s%s", spec.node_id, spec.run_id, core)
    damaged.begin_loading(stored)

    def apply_settings() -> None:
        follow_eviction_settings(engine)
        entries.record_settings()
        member.apply_settings()
        shard_state.report_state_change()

    def report_settings_version(version: int) -> None:
        shard_state.settings_version = version
        shard_state.report_state_change()

    async def serve_settings() -> None:
        path = spec.bus_socket.with_name(SETTINGS_SOCKET_NAME.format(port=spec.port))
        assignment = Assignment(spec.settings, spec.settings_version)
        await serve_assignment(
            path, assignment, baseline, entries, server.apply_settings, report_settings_version
        )

    async def discard_leftovers() -> None:
        await shard_state.discard_requested.wait()
        log.warning("restarting empty: the shard may have taken writes that this data lacks")
        await server.stop_without_saving()

    shard_state.files_settings_version = persistence.files_settings_version(spec.settings_version)
    shard_state.has_damaged_files = data.has_damaged_files
    shard_state.is_repaired = data.is_repaired
    shard_state.is_from_shutdown = data.is_from_shutdown
    shard_state.obsolete_cutoff = data.obsolete_cutoff
    shard_state.settings_version = spec.settings_version
    background_tasks.append(serve_settings)
    incarnation = Incarnation(node_id=spec.node_id, run_id=spec.run_id)
    restart_file = RestartFile(spec.directory, engine, shard_state, turns)
    server = Server(
        engine,
        table,
        replication,
        turns,
        background_tasks=tuple(background_tasks),
        tasks_after_load=(
            replication.run,
            shard_state.run,
            partial(shard_state.backfills.run, shard_state.report_state_change),
            partial(shard_state.reachability.run, member.shard_peers, shard_state.report_state_change),
            partial(shard_state.saver.run, member.address_in_shard, shard_state.report_state_change),
            restart_file.run,
            discard_leftovers,
            partial(damaged.run, shard_state),
            partial(persistence.keep_unknown_data, shard_state, origin),
            partial(persistence.run, shard_state, turns),
            *(() if export is None else (export.run,)),
        ),
        on_pubsub_change=pubsub.handle_engine_changes if pubsub else lambda: None,
        cluster=ShutdownCoordinator(engine, link, shard_state, spec.bus_socket.parent, incarnation),
        on_settings_change=apply_settings,
        host_loop=host_loop,
    )
    with damaged.quarantine_on_failure(stored, is_loaded=lambda: shard_state.is_loaded):
        has_saved = await server.serve(partial(task_status.started, port))
    if shard_state.discard_requested.is_set():
        persistence.abandon_files(had_persistence=shard_state.files_settings_version is not None)
    return has_saved
