"""The parts of a standalone node that need trio: replication, CONFIG REWRITE and shutdown."""

from functools import partial
from typing import TYPE_CHECKING

import trio

from pycluster.node.commands.acl import AclFileCommands
from pycluster.node.commands.config import ConfigCommands
from pycluster.node.commands.replication import ReplicationCommands
from pycluster.node.process.early_turns import EarlyTurns
from pycluster.node.process.host_loop import HostLoop
from pycluster.node.process.turns import Turns
from pycluster.node.replication.failover import Failover
from pycluster.node.replication.replication import PrimaryAddress, PrimaryLink
from pycluster.node.server import Server
from pycluster.runtime import clock, logs

if TYPE_CHECKING:
    from pycluster.node.standalone import OpenNode


async def serve_standalone(
    node: "OpenNode",
    *,
    early: EarlyTurns | None = None,
    host_loop: HostLoop | None = None,
    task_status: trio.TaskStatus[int] = trio.TASK_STATUS_IGNORED,
) -> bool:
    """Serve until a signal or SHUTDOWN. Reports started with the port.

    Returns whether all data that had to be saved at shutdown was saved. Raises `EngineError`.

    Args:
        node: A node that is already listening.
        early: The startup loop that has served the node so far.
        host_loop: The loop that runs trio in guest mode, if any.
    """
    engine, spec = node.engine, node.spec
    replication = PrimaryLink(engine, node.port, clock.new_rng())
    if spec.primary is not None:
        replication.follow(PrimaryAddress(*spec.primary))
    turns = Turns()
    failover = Failover(engine, replication, turns)
    config_table = ConfigCommands(engine, spec.settings_file).table()
    acl_table = AclFileCommands(engine).table()
    if early is not None:
        # A client may have changed the log level during startup.
        logs.set_level(engine.config_get("loglevel")["loglevel"])

    async def say_ready() -> None:
        if early is None or not early.is_loaded:
            spec.on_ready()

    server = Server(
        engine,
        {**config_table, **acl_table, **ReplicationCommands(replication, failover).table()},
        replication,
        turns,
        when_loaded=(say_ready, replication.run, failover.run),
        ends_unsaved=spec.ends_unsaved,
        obeys_insistence=True,
        host_loop=host_loop,
        waiting=() if early is None else early.waiting,
    )
    return await server.serve(partial(task_status.started, node.port))
