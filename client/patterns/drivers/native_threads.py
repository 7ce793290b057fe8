"""Threads of the operating system, even if gevent or eventlet has replaced threads with greenlets.

A greenlet does not run while another one waits in a C library, such as a database driver. A native thread
does, and both libraries give it an event loop of its own for the greenlets that it starts.
"""

import _thread
import sys
import time
from collections.abc import Callable
from types import ModuleType
from typing import Any

from pycluster.client.connections.gevent_support import has_green_threads


def green_library() -> ModuleType | None:
    """Return the package that has replaced threads with greenlets, if any."""
    if has_green_threads():
        return sys.modules["gevent"]
    patcher = sys.modules.get("eventlet.patcher")
    return sys.modules["eventlet"] if patcher is not None and patcher.is_monkey_patched("thread") else None


def start_native_thread(function: Callable[..., None], *args: object) -> None:
    """Start a daemon thread. Raises RuntimeError at the process's limit of threads."""
    _original(_thread, "start_new_thread")(function, args)


def native_sleep(duration_ms: int) -> None:
    """Sleep without running or creating an event loop."""
    _original(time, "sleep")(duration_ms / 1_000)


def close_event_loop(library: ModuleType) -> None:
    """Close the event loop of a native thread that has no more greenlets."""
    if library.__name__ == "gevent":
        library.get_hub().destroy(destroy_loop=True)
    else:
        library.hubs.get_hub().abort(wait=True)


def _original(module: ModuleType, name: str) -> Any:
    if (monkey := sys.modules.get("gevent.monkey")) is not None and monkey.is_module_patched(module.__name__):
        return monkey.get_original(module.__name__, name)
    patcher = sys.modules.get("eventlet.patcher")
    is_patched = patcher is not None and patcher.already_patched
    return getattr(patcher.original(module.__name__) if patcher and is_patched else module, name)
