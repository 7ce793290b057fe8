"""Makes a task take part in the transactions of its AnyIO worker threads.

FastAPI runs each ``def`` dependency and endpoint in a separate copy of the request's context. Without the
hook, an endpoint would not know the session that a dependency has created.
"""

import functools
import threading
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

import anyio.from_thread
import anyio.to_thread

_is_relayed: ContextVar[bool] = ContextVar("_is_relayed", default=False)


class _Thread(threading.local):
    is_foreign = False
    """Whether the thread is known not to be a worker thread, so that it needs no :func:`relay`."""


current = _Thread()


def relay(variable: ContextVar[Any]) -> bool:
    """In a worker thread, make later jobs pass ``variable`` back. Return False if the current job cannot."""
    if _is_relayed.get():
        return True
    try:
        anyio.from_thread.check_cancelled()
    except RuntimeError:  # not a worker thread, although one of trio's can become one
        current.is_foreign = not threading.current_thread().name.startswith("Trio")
        return True
    except BaseException:  # a worker thread whose task is cancelled, which the task itself will notice
        return False
    _install(variable)
    return False


@functools.cache
def _install(variable: ContextVar[Any]) -> None:
    run_sync = anyio.to_thread.run_sync

    @functools.wraps(run_sync)
    async def run_and_join(func: Callable[..., Any], *args: Any, **options: Any) -> Any:
        joined = before = variable.get()

        def run() -> Any:
            nonlocal joined
            _is_relayed.set(True)
            try:
                return func(*args)
            finally:
                joined = variable.get()

        try:
            return await run_sync(run, **options)
        finally:
            if joined is not before:
                variable.set(joined)

    anyio.to_thread.run_sync = run_and_join  # type: ignore[assignment]
