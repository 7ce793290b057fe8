"""The parts of a standalone node that need trio: replication, CONFIG REWRITE and shutdown."""

from functools import partial

import trio

from pycluster.node.commands.acl import AclFileCommands
from pycluster.node.commands.config import ConfigCommands
from pycluster.node.commands.replication import ReplicationCommands
from pycluster.node.process.host_loop import HostLoop
from pycluster.node.process.startup_loop import StartupLoop
from pycluster.node.process.turns import TurnNotifier
from pycluster.node.replication.failover import Failover
from pycluster.node.replication.primary_link import PrimaryAddress, PrimaryLink
from pycluster.node.server import Server
from pycluster.node.standalone.spec import ListeningNode
from pycluster.runtime import clock
from pycluster.runtime.reporting import logs


async def serve_standalone(
    node: ListeningNode,
    *,
    startup_loop: StartupLoop | None = None,
    host_loop: HostLoop | None = None,
    task_status: trio.TaskStatus[int] = trio.TASK_STATUS_IGNORED,
) -> bool:
    """Serve until a signal or SHUTDOWN. Passes the port to `task_status.started`.

    Returns whether all data that had to be saved at shutdown was saved. Raises `EngineError`.

    Args:
        node: A node that is already listening.
        startup_loop: The startup loop that has served the node so far.
        host_loop: The loop that runs trio in guest mode, if any.
    """
    engine, spec = node.engine, node.spec
    replication = PrimaryLink(engine, node.port, clock.new_rng())
    if spec.primary is not None:
        replication.replicate_from(PrimaryAddress(*spec.primary))
    turns = TurnNotifier()
    failover = Failover(engine, replication, turns)
    config_table = ConfigCommands(engine, spec.settings_file).table()
    acl_table = AclFileCommands(engine).table()
    if startup_loop is not None:
        # A client may have changed the log level during startup.
        logs.set_level(engine.config_get("loglevel")["loglevel"])

    async def notify_ready() -> None:
        if startup_loop is None or not startup_loop.is_loaded:
            spec.on_ready()

    server = Server(
        engine,
        {**config_table, **acl_table, **ReplicationCommands(replication, failover).table()},
        replication,
        turns,
        tasks_after_load=(notify_ready, replication.run, failover.run),
        exit_if_save_fails=spec.exit_if_save_fails,
        exit_on_second_sigint=True,
        host_loop=host_loop,
        pending_requests=() if startup_loop is None else startup_loop.pending_requests,
    )
    return await server.serve(partial(task_status.started, node.port))
