"""Runs commands that normally continue until Ctrl-C."""

import signal
from collections.abc import Awaitable, Callable, Collection, Mapping

import trio

from pycluster.supervisor.errors import SupervisorError


async def run_until_signal(
    work: Callable[[], Awaitable[None]],
    *,
    handlers: Mapping[int, Callable[[], None]] = {},
    extra_signals: Collection[signal.Signals] = (),
) -> None:
    """Run `work` until it returns, or until SIGINT, SIGTERM or one of `extra_signals` arrives.

    `handlers` replace the default actions of other signals.

    Raises:
        OSError: raised by `work`; not wrapped in an exception group.
        SupervisorError: raised by `work`; not wrapped in an exception group.
    """
    with trio.open_signal_receiver(signal.SIGINT, signal.SIGTERM, *extra_signals, *handlers) as signals:

        async def handle_signals() -> None:
            while (signum := await anext(signals)) in handlers:
                handlers[signum]()

        await race(work, handle_signals)


async def race(*functions: Callable[[], Awaitable[None]]) -> None:
    """Run `functions` concurrently until the first one ends. Raises like `run_until_signal`."""
    failures: list[Exception] = []

    async def run(function: Callable[[], Awaitable[None]]) -> None:
        try:
            await function()
        except (OSError, SupervisorError) as exc:
            failures.append(exc)
        tasks.cancel_scope.cancel()

    async with trio.open_nursery() as tasks:
        for function in functions:
            tasks.start_soon(run, function)
    if failures:
        raise failures[0]
