"""Fast access to the running event loop (asyncio or trio).

The anyio equivalents take longer than all the other work of sending a command.
"""

import asyncio
import importlib
import sys
from collections.abc import Callable
from threading import get_ident
from typing import Any

lazy import trio

from pycluster.client.forks import (
    IS_CURRENT,
    defer_forks,
)

# The C function underlying `asyncio.get_running_loop`. It returns None instead of raising if no loop is
# running.
asyncio_loop = asyncio._get_running_loop


@defer_forks()
def import_anyio_backends() -> None:
    """Import anyio's backend for each async library in use, so that no later call imports it lazily."""
    for library in ("asyncio", "trio"):
        if sys.modules.get(library) is not None:
            importlib.import_module(f"anyio._backends._{library}")


def running_loop() -> Any:
    """Return an object that identifies the running event loop."""
    loop = asyncio_loop()
    if loop is not None:
        return loop
    return trio.lowlevel.current_trio_token()


def make_loop_check() -> Callable[[], bool]:
    """Return a predicate that checks whether it is being called from the event loop that is running now.

    It is also false in another thread, and in a forked child that has yet to reset its clients.
    """
    loop = asyncio_loop()
    if loop is not None:
        thread = get_ident()
        return lambda: asyncio_loop() is loop and get_ident() == thread and IS_CURRENT[0] == 1
    current, token = trio.lowlevel.current_trio_token, trio.lowlevel.current_trio_token()

    def is_same_event_loop() -> bool:
        try:
            return current() is token and IS_CURRENT[0] == 1
        except RuntimeError:  # not running under trio
            return False

    return is_same_event_loop


def call_soon_threadsafe(loop: Any, callback: Callable[[], object]) -> bool:
    """Schedule a callback in a loop that :func:`running_loop` has returned. Return False if it has closed."""
    try:
        if isinstance(loop, asyncio.AbstractEventLoop):
            loop.call_soon_threadsafe(callback)
        else:
            loop.run_sync_soon(callback)
    except RuntimeError:
        return False
    return True


def is_closed(loop: Any) -> bool:
    """Return whether a loop that :func:`running_loop` has returned can never run again."""
    if isinstance(loop, asyncio.AbstractEventLoop):
        return loop.is_closed()
    return not call_soon_threadsafe(loop, lambda: None)  # trio has no other way to query this
