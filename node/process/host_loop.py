"""The node's main event loop, which drives the engine and runs trio in guest mode.

A client request wakes only this loop. If trio polled the engine's descriptor, each request to an idle node
would pay for one trio loop iteration, which takes as long as the request itself. Instead, trio waits for its
own events in a thread and wakes this loop when any arrive.
"""

import os
import select
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Any

import trio

from pycluster.node._engine import Engine


class HostLoop:
    """Runs a trio main function in guest mode, interleaved with the engine's event-loop iterations."""

    def __init__(self) -> None:
        self._wake = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self._callbacks: deque[Callable[[], object]] = deque()
        """Callbacks scheduled by trio."""
        self._poll = select.epoll()
        self._poll.register(self._wake, select.EPOLLIN)
        self._turn: Callable[[], None] | None = None

    def run[T](self, main: Callable[[], Awaitable[T]]) -> T:
        """Run ``main`` like ``trio.run``: block, then return its result or raise its exception."""
        done: list[Any] = []
        trio.lowlevel.start_guest_run(
            main,
            run_sync_soon_threadsafe=self._call_soon,
            done_callback=done.append,
        )
        while not done:
            ready = {descriptor for descriptor, _ in self._poll.poll()}
            if self._wake in ready:
                os.eventfd_read(self._wake)
                # Callbacks scheduled by these callbacks run after the engine's next iteration.
                for _ in range(len(self._callbacks)):
                    self._callbacks.popleft()()
            if self._turn is not None and len(ready) > (self._wake in ready):
                self._turn()
        self._poll.close()
        os.close(self._wake)
        result: T = done[0].unwrap()
        return result

    async def serve(
        self,
        engine: Engine,
        turn: Callable[[], None],
        *,
        should_continue: Callable[[], bool] = lambda: True,
    ) -> None:
        """Call ``turn`` whenever the engine has work, as long as ``should_continue`` returns True. Exceptions
        from both callables propagate.
        """
        failures: list[BaseException] = []
        finished = trio.Event()

        def run_guarded_turn() -> None:
            try:
                turn()
                if should_continue():
                    return
            except BaseException as exc:
                # Re-raised in the task, like every other error that stops the node.
                failures.append(exc)
            self._turn = None
            finished.set()

        # Make the engine return from its iteration when trio has work.
        engine.watch(self._wake)
        self._poll.register(engine.fileno(), select.EPOLLIN)
        self._turn = run_guarded_turn
        try:
            await finished.wait()
        finally:
            self._turn = None
            self._poll.unregister(engine.fileno())
            engine.unwatch(self._wake)
        if failures:
            raise failures[0]

    def _call_soon(self, callback: Callable[[], Any]) -> None:
        self._callbacks.append(callback)
        os.eventfd_write(self._wake, 1)
