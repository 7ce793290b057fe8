"""The node's main loop, which runs the engine, control commands and background tasks."""

import gc
import logging
import select
import signal
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from functools import partial

import trio

from pycluster.node._engine import ControlRequest, Engine, EngineError, request_short_time_slices
from pycluster.node.commands.admin import AdminCommands
from pycluster.node.commands.control import CommandDispatcher
from pycluster.node.commands.handling import HandlerTable
from pycluster.node.process import loading
from pycluster.node.process.engine_log import flush_engine_log
from pycluster.node.process.host_loop import HostLoop
from pycluster.node.process.shutdown import Cluster, Shutdown, ShutdownRequest
from pycluster.node.process.turns import TurnNotifier
from pycluster.node.replication.primary_link import PrimaryLink
from pycluster.node.settings.noop_settings import NoOpSettingsWarner
from pycluster.runtime.reporting import logs

log = logging.getLogger(__name__)

TURN_BUDGET_US = 5_000
"""The time budget for one event-loop iteration of the engine while it has work.

An iteration ends immediately when a command needs Python.
"""

HOSTED_TURN_BUDGET_US = 100_000
"""The longer budget used with a :class:`HostLoop`, which ends an iteration as soon as a trio task is ready.

Each return to Python costs as much CPU time as several requests, because the interpreter has left the CPU
cache. With a budget this long, an idle engine sleeps between its ticks instead of returning.
"""

SHORT_TURN_BUDGET_US = 250
"""The shorter budget used while a task waits on the engine, for example for a replica's offset during a
switchover.
"""

DRAIN_TURNS_MAX = 100
"""The number of iterations in which a stopping node still serves requests that it has already received.
Clients that keep sending are cut off.
"""

STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT)


class Server:
    """Runs one engine from the time it is listening until its graceful shutdown.

    Args:
        engine: An engine that is already listening.
        table: Handlers for control commands, in addition to the built-in SHUTDOWN.
        replication: Receives the engine's replication events.
        turns: Is notified after each event-loop iteration.
        background_tasks: Background tasks that run as long as the server.
        tasks_after_load: Background tasks that start once the data files are loaded.
        on_pubsub_change: Called after an iteration that changed subscriptions or closed pub/sub links.
        on_settings_change: Called after clients have changed settings.
        cluster: Coordinates the shutdown with the cluster. None for a standalone node.
        exit_if_save_fails: Whether a signal stops the node even if it cannot save its data. In a cluster, the
            supervisor makes that decision by sending another signal.
        exit_on_second_sigint: Whether a second SIGINT stops the node immediately.
        host_loop: Drives the engine if trio runs as its guest. If None, a trio task drives the engine.
        pending_requests: Control requests received before this server started.
    """

    def __init__(
        self,
        engine: Engine,
        table: HandlerTable,
        replication: PrimaryLink,
        turns: TurnNotifier,
        *,
        background_tasks: tuple[Callable[[], Awaitable[None]], ...] = (),
        tasks_after_load: tuple[Callable[[], Awaitable[None]], ...] = (),
        on_pubsub_change: Callable[[], None] = lambda: None,
        on_settings_change: Callable[[], None] = lambda: None,
        cluster: Cluster | None = None,
        exit_if_save_fails: bool = False,
        exit_on_second_sigint: bool = False,
        host_loop: HostLoop | None = None,
        pending_requests: Sequence[ControlRequest] = (),
    ) -> None:
        self._host_loop = host_loop
        self._pending_requests = pending_requests
        self._exit_if_save_fails = exit_if_save_fails
        self._exit_on_second_sigint = exit_on_second_sigint
        self._engine = engine
        self._turns = turns
        self._shutdown = Shutdown(engine, turns, cluster)
        self._replication = replication
        self._table = {**table, **AdminCommands(self._shutdown).table()}
        self._background_tasks = background_tasks
        self._tasks_after_load = tasks_after_load
        self._on_pubsub_change = on_pubsub_change
        self._on_settings_change = on_settings_change
        self._config_changes = engine.config_changes
        self._has_logged_save_failure = False
        self._noop_settings = NoOpSettingsWarner()
        self._noop_settings.check(engine.config_get("*"))

    async def serve(self, on_started: Callable[[], None]) -> bool:
        """Serve until a signal or SHUTDOWN, then answer the requests already received and close the engine.

        Returns whether all data that had to be saved was saved. Raises `EngineError`, for example if a file
        being loaded is corrupt.
        """
        # The supervisor follows SHUTDOWN with SIGTERM, which must not kill the process while the engine
        # delivers its last replies.
        with trio.open_signal_receiver(*STOP_SIGNALS) as signals:
            # Signals that were blocked during startup are delivered now.
            signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
            await self._serve(on_started, signals)
            log.info("stopped")
        return self._shutdown.has_saved

    async def _serve(self, on_started: Callable[[], None], signals: AsyncIterator[int]) -> None:
        try:
            async with trio.open_nursery() as tasks:
                dispatcher = CommandDispatcher(self._engine, self._table, tasks)
                tasks.start_soon(self._stop_on_signals, signals)
                for task in self._background_tasks:
                    tasks.start_soon(task)
                tasks.start_soon(self._run_engine, dispatcher.handle, tasks)
                on_started()
                for request in self._pending_requests:
                    dispatcher.handle(request)
                await self._shutdown.may_exit.wait()
                self._engine.stop_listening()
                self._drain(dispatcher.handle)
                tasks.cancel_scope.cancel()
            # Stopping the tasks can take milliseconds. A request that arrived meanwhile would get a
            # connection reset instead of its reply or redirect. Only the engine can still answer requests.
            self._drain(lambda request: log.debug("stopping without answering %r", request.argv[0]))
        except ExceptionGroup as group:
            raise _find_engine_error(group) or group from None
        finally:
            self._engine.close()
            flush_engine_log()

    async def _run_engine(self, handle: Callable[[ControlRequest], None], tasks: trio.Nursery) -> None:
        if self._engine.is_loading:
            await self._load(handle)
        for task in self._tasks_after_load:
            tasks.start_soon(task)
        await self._drive_engine(partial(self._run_one_turn, handle), should_continue=lambda: True)

    async def _drive_engine(self, turn: Callable[[], None], *, should_continue: Callable[[], bool]) -> None:
        if self._host_loop is not None:
            await self._host_loop.serve(self._engine, turn, should_continue=should_continue)
            return
        while should_continue():
            await trio.lowlevel.wait_readable(self._engine.fileno())
            turn()

    def _run_one_turn(self, handle: Callable[[ControlRequest], None]) -> None:
        budget_us = TURN_BUDGET_US if self._host_loop is None else HOSTED_TURN_BUDGET_US
        if self._turns.has_waiters:
            budget_us = SHORT_TURN_BUDGET_US
        for request in self._engine.turn(budget_us=budget_us):
            handle(request)
        if self._engine.has_pubsub_changes:
            self._on_pubsub_change()
        if self._engine.has_events:
            self._replication.handle_events()
        flush_engine_log()
        if self._engine.config_changes != self._config_changes:
            self.apply_settings()
        self._turns.notify()

    async def stop_without_saving(self) -> None:
        """Stop as for `SHUTDOWN NOSAVE NOW`."""
        await self._shutdown.begin(ShutdownRequest(save=False, now=True))

    def apply_settings(self) -> None:
        """Apply changed settings that are implemented in Python rather than in the engine."""
        self._config_changes = self._engine.config_changes
        settings = self._engine.config_get("*")
        logs.set_level(settings["loglevel"])
        self._noop_settings.check(settings)
        self._on_settings_change()

    async def _load(self, handle: Callable[[ControlRequest], None]) -> None:
        """Run the engine until the data is loaded."""
        load_timer = loading.LoadTimer()

        def turn() -> None:
            for request in self._engine.turn(budget_us=TURN_BUDGET_US):
                handle(request)
            if self._engine.has_pubsub_changes:
                self._on_pubsub_change()
            self._turns.notify()

        await self._drive_engine(turn, should_continue=lambda: self._engine.is_loading)
        load_timer.log_result(self._engine)

    def _drain(self, handle: Callable[[ControlRequest], None]) -> None:
        """Serve the requests that have already arrived, without waiting for more."""
        poll = select.poll()
        poll.register(self._engine.fileno(), select.POLLIN)
        for _ in range(DRAIN_TURNS_MAX):
            if not poll.poll(0):
                return
            for request in self._engine.turn(budget_us=TURN_BUDGET_US):
                handle(request)

    async def _stop_on_signals(self, signals: AsyncIterator[int]) -> None:
        async with trio.open_nursery() as shutdown_tasks:
            is_interrupted, shutdown_lock = False, trio.Lock()
            async for signum in signals:
                log.info("stopping on %s", signal.Signals(signum).name)
                if is_interrupted and signum == signal.SIGINT and self._exit_on_second_sigint:
                    log.warning("received a second SIGINT: exiting immediately")
                    self._shutdown.exit_now()
                is_interrupted = signum == signal.SIGINT
                shutdown_tasks.start_soon(self._shut_down_on_signal, signum, shutdown_lock)

    async def _shut_down_on_signal(self, signum: int, shutdown_lock: trio.Lock) -> None:
        setting = "shutdown-on-sigint" if signum == signal.SIGINT else "shutdown-on-sigterm"
        options = self._engine.config_get(setting)[setting].split()
        save = True if "save" in options else False if "nosave" in options else None
        # A repeated signal forces the exit, because the failed save has already been logged.
        force = self._exit_if_save_fails or self._has_logged_save_failure or "force" in options
        request = ShutdownRequest(save=save, force=force, now="now" in options)
        async with shutdown_lock:
            is_stopping = await self._shutdown.begin(request)
        if not is_stopping:
            self._has_logged_save_failure |= self._shutdown.was_refused
            hint = "; the next signal will force this node to exit" if self._has_logged_save_failure else ""
            log.error("not stopping: the save failed or the shutdown was aborted%s", hint)


def prepare_process() -> None:
    """Ignore SIGHUP, and reduce the latency caused by garbage collection and by the scheduler."""
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    # Otherwise a full collection would traverse every imported object.
    gc.freeze()
    try:
        request_short_time_slices()
    except OSError as exc:
        log.debug("short scheduler time slices are not available: %s", exc)


def _find_engine_error(group: ExceptionGroup) -> EngineError | None:
    """Return the first error in `group` if it contains only `EngineError` instances, or else None."""
    first: BaseException = group
    while isinstance(first, ExceptionGroup):
        first = first.exceptions[0]
    others = group.split(EngineError)[1]
    return first if isinstance(first, EngineError) and others is None else None
