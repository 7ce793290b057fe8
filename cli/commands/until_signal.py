"""Runs commands that normally continue until Ctrl-C."""

import signal
from collections.abc import Awaitable, Callable, Collection

import trio

from pycluster.supervisor.errors import SupervisorError


async def run_until_signal(
    work: Callable[[], Awaitable[None]],
    *,
    on_resize: Callable[[], None] = lambda: None,
    on_suspend: Callable[[], None] | None = None,
    extra_signals: Collection[signal.Signals] = (),
) -> None:
    """Run `work` until it returns, or until SIGINT, SIGTERM or one of `extra_signals` arrives.

    `on_suspend` replaces the default action of SIGTSTP (Ctrl-Z).

    Raises:
        OSError: raised by `work`; not wrapped in an exception group.
        SupervisorError: raised by `work`; not wrapped in an exception group.
    """
    failures: list[Exception] = []

    async def do_work() -> None:
        try:
            await work()
        except (OSError, SupervisorError) as exc:
            failures.append(exc)
        tasks.cancel_scope.cancel()

    handlers = {signal.SIGWINCH.value: on_resize}
    if on_suspend is not None:
        handlers[signal.SIGTSTP] = on_suspend
    with trio.open_signal_receiver(signal.SIGINT, signal.SIGTERM, *extra_signals, *handlers) as signals:
        async with trio.open_nursery() as tasks:
            tasks.start_soon(do_work)
            async for signum in signals:
                handlers.get(signum, tasks.cancel_scope.cancel)()
    if failures:
        raise failures[0]
