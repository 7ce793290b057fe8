"""The node's main loop, which runs the engine, control commands and background tasks."""

import gc
import logging
import select
import signal
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

import trio

from pycluster.node._engine import (
    ControlRequest,
    Engine,
    EngineError,
    ask_for_short_slices,
)
from pycluster.node.commands.admin import AdminCommands
from pycluster.node.commands.control import Control
from pycluster.node.commands.handling import Table
from pycluster.node.ineffective import Ineffective
from pycluster.node.process import loading
from pycluster.node.process.ending import Cluster, Ending, EndRequest
from pycluster.node.process.engine_log import write_engine_lines
from pycluster.node.process.host_loop import HostLoop
from pycluster.node.process.turns import Turns
from pycluster.node.replication.replication import PrimaryLink
from pycluster.runtime import logs

log = logging.getLogger(__name__)

TURN_BUDGET_US = 5_000
"""The time budget for one event-loop iteration of the engine while it has work.

An iteration ends immediately when a command needs Python or, with a :class:`HostLoop`, when a trio task is
ready to run.
"""

AWAITED_TURN_BUDGET_US = 250
"""The shorter budget used while a task waits on the engine, for example for a replica's offset during a
switchover.
"""

DRAIN_TURNS_MAX = 100
"""For how many iterations a stopping node serves requests that it has already received. Clients that keep
sending are cut off.
"""

STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT)


class Server:
    """Runs one engine from the time it is listening until its graceful shutdown.

    Args:
        engine: An engine that is already listening.
        table: Handlers for control commands, in addition to the built-in SHUTDOWN.
        replication: Receives the engine's replication events.
        turns: Is notified after each event-loop iteration.
        beside: Background tasks that run as long as the server.
        when_loaded: Background tasks that start once the data files are loaded.
        fetch_pubsub: Called after an iteration that changed subscriptions or closed pub/sub links.
        follow_settings: Called after clients have changed settings.
        cluster: Coordinates the shutdown with the cluster. None for a standalone node.
        ends_unsaved: Whether a signal stops the node even if it cannot save its data. In a cluster, the
            supervisor makes that decision by sending SIGKILL.
        obeys_insistence: Whether a second SIGINT stops the node immediately.
        host_loop: Drives the engine if trio runs as its guest. If None, a trio task drives the engine.
        waiting: Control requests received before this server started.
    """

    def __init__(
        self,
        engine: Engine,
        table: Table,
        replication: PrimaryLink,
        turns: Turns,
        *,
        beside: tuple[Callable[[], Awaitable[None]], ...] = (),
        when_loaded: tuple[Callable[[], Awaitable[None]], ...] = (),
        fetch_pubsub: Callable[[], None] = lambda: None,
        follow_settings: Callable[[], None] = lambda: None,
        cluster: Cluster | None = None,
        ends_unsaved: bool = False,
        obeys_insistence: bool = False,
        host_loop: HostLoop | None = None,
        waiting: Sequence[ControlRequest] = (),
    ) -> None:
        self._host_loop = host_loop
        self._waiting = waiting
        self._ends_unsaved = ends_unsaved
        self._obeys_insistence = obeys_insistence
        self._engine = engine
        self._turns = turns
        self._ending = Ending(engine, turns, cluster)
        self._replication = replication
        self._table = {**table, **AdminCommands(self._ending).table()}
        self._beside = beside
        self._when_loaded = when_loaded
        self._fetch_pubsub = fetch_pubsub
        self._follow_others = follow_settings
        self._config_changes = engine.config_changes
        self._has_said_why = False
        self._ineffective = Ineffective()
        self._ineffective.name(engine.config_get("*"))

    async def serve(self, on_started: Callable[[], None]) -> bool:
        """Serve until a signal or SHUTDOWN, then answer the requests already received and close the engine.

        Returns whether all data that had to be saved was saved. Raises `EngineError`, for example if a file
        being loaded is corrupt.
        """
        try:
            async with trio.open_nursery() as tasks:
                control = Control(self._engine, self._table, tasks)
                await tasks.start(self._stop_on_signals)
                for task in self._beside:
                    tasks.start_soon(task)
                tasks.start_soon(self._turn, control.handle, tasks)
                on_started()
                for request in self._waiting:
                    control.handle(request)
                await self._ending.decided.wait()
                self._engine.stop_listening()
                self._drain(control.handle)
                tasks.cancel_scope.cancel()
        except ExceptionGroup as group:
            raise _engine_error(group) or group from None
        finally:
            self._engine.close()
            write_engine_lines()
        log.info("stopped")
        return self._ending.has_saved

    async def _turn(self, handle: Callable[[ControlRequest], None], tasks: trio.Nursery) -> None:
        if self._engine.is_loading:
            await self._load(handle)
        for task in self._when_loaded:
            tasks.start_soon(task)
        await self._give_turns(partial(self._turn_once, handle), goes_on=lambda: True)

    async def _give_turns(self, turn: Callable[[], None], *, goes_on: Callable[[], bool]) -> None:
        if self._host_loop is not None:
            await self._host_loop.serve(self._engine, turn, goes_on=goes_on)
            return
        while goes_on():
            await trio.lowlevel.wait_readable(self._engine.fileno())
            turn()

    def _turn_once(self, handle: Callable[[ControlRequest], None]) -> None:
        budget_us = AWAITED_TURN_BUDGET_US if self._turns.is_awaited else TURN_BUDGET_US
        for request in self._engine.turn(budget_us=budget_us):
            handle(request)
        if self._engine.has_pubsub:
            self._fetch_pubsub()
        if self._engine.has_events:
            self._replication.fetch_events()
        write_engine_lines()
        if self._engine.config_changes != self._config_changes:
            self._follow_settings()
        self._turns.turned()

    def _follow_settings(self) -> None:
        """Apply changed settings that are implemented in Python rather than in the engine."""
        self._config_changes = self._engine.config_changes
        settings = self._engine.config_get("*")
        logs.set_level(settings["loglevel"])
        self._ineffective.name(settings)
        self._follow_others()

    async def _load(self, handle: Callable[[ControlRequest], None]) -> None:
        """Run the engine until the data is loaded."""
        stopwatch = loading.Stopwatch()

        def turn() -> None:
            for request in self._engine.turn(budget_us=TURN_BUDGET_US):
                handle(request)
            if self._engine.has_pubsub:
                self._fetch_pubsub()
            self._turns.turned()

        await self._give_turns(turn, goes_on=lambda: self._engine.is_loading)
        stopwatch.report_to(self._engine)

    def _drain(self, handle: Callable[[ControlRequest], None]) -> None:
        """Serve the requests that have already arrived, without waiting for more."""
        poll = select.poll()
        poll.register(self._engine.fileno(), select.POLLIN)
        for _ in range(DRAIN_TURNS_MAX):
            if not poll.poll(0):
                return
            for request in self._engine.turn(budget_us=TURN_BUDGET_US):
                handle(request)

    async def _stop_on_signals(self, *, task_status: trio.TaskStatus[None]) -> None:
        with trio.open_signal_receiver(*STOP_SIGNALS) as signals:
            # Signals that were blocked during startup are delivered now.
            signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
            task_status.started()
            async with trio.open_nursery() as endings:
                is_interrupted, one_by_one = False, trio.Lock()
                async for signum in signals:
                    log.info("stopping on %s", signal.Signals(signum).name)
                    if is_interrupted and signum == signal.SIGINT and self._obeys_insistence:
                        log.warning("received a second SIGINT: exiting immediately")
                        self._ending.hurry()
                    is_interrupted = signum == signal.SIGINT
                    endings.start_soon(self._end_on, signum, one_by_one)

    async def _end_on(self, signum: int, one_by_one: trio.Lock) -> None:
        setting = "shutdown-on-sigint" if signum == signal.SIGINT else "shutdown-on-sigterm"
        words = self._engine.config_get(setting)[setting].split()
        save = True if "save" in words else False if "nosave" in words else None
        # A repeated signal forces the exit, because the failed save has already been logged.
        force = self._ends_unsaved or self._has_said_why or "force" in words
        request = EndRequest(save=save, force=force, now="now" in words)
        async with one_by_one:
            has_ended = await self._ending.begin(request)
        if not has_ended:
            self._has_said_why |= self._ending.has_refused
            outlook = "; the next signal will force this node to exit" if self._has_said_why else ""
            log.error("not stopping: the save failed or the shutdown was aborted%s", outlook)


def prepare_process() -> None:
    """Ignore SIGHUP, and reduce the latency caused by garbage collection and by the scheduler."""
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    # Otherwise a full collection would traverse every imported object.
    gc.freeze()
    try:
        ask_for_short_slices()
    except OSError as exc:
        log.debug("short scheduler time slices are not available: %s", exc)


def _engine_error(group: ExceptionGroup) -> EngineError | None:
    """Return the first error in `group` if it contains only `EngineError` instances, or else None."""
    first: BaseException = group
    while isinstance(first, ExceptionGroup):
        first = first.exceptions[0]
    others = group.split(EngineError)[1]
    return first if isinstance(first, EngineError) and others is None else None
