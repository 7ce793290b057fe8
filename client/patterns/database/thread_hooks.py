"""Detects threads, greenlets and processes that work for a loader without its context. Their reads would be
missed.
"""

import functools
import importlib
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextvars import Context, ContextVar
from typing import Any, Final

from pycluster.client.patterns.freshness.loads import (
    THREAD_ATTRIBUTE,
    Load,
    detached_loads,
    enclosing_loads,
    running_loads,
    spawning_loads,
)
from pycluster.client.patterns.freshness.recording import Recording

_PROBLEM: Final = (
    "its loader has run a statement in another thread; call it with `contextvars.copy_context().run`"
)
_PROCESS_PROBLEM: Final = (
    "its loader has passed work to another process or to a multiprocessing pool; declare the function's "
    "rows with `db.rows`"
)


is_connecting: ContextVar[bool] = ContextVar("is_connecting", default=False)
"""Whether an ORM is opening a connection. Its queries and its pool's threads do not work for the loader."""


def check_thread() -> bool:
    """Reject the recordings that have started the calling thread or job. Call it outside of any load.

    Return whether a load with declared dependencies has started it.
    """
    _reject(loads := detached_loads(), _PROBLEM)
    return any(load.declared for load in loads)


def install() -> None:
    """Wrap the functions that start threads and jobs. They only pass the caller's loads along."""
    start = threading.Thread.start

    @functools.wraps(start)
    def start_marked(self: threading.Thread) -> None:
        if (running := enclosing_loads()) and not is_connecting.get():
            setattr(self, THREAD_ATTRIBUTE, running)
        _without_loads(start, self)

    threading.Thread.start = start_marked  # type: ignore[method-assign]
    ThreadPoolExecutor.submit = _marking_jobs(ThreadPoolExecutor.submit)  # type: ignore[method-assign]


def install_for_gevent() -> None:
    """Pass the caller's loads along to the greenlets that it spawns."""
    from gevent import Greenlet

    def mark(greenlet: Any) -> None:
        if greenlet.gr_context is None and (running := enclosing_loads()) and not is_connecting.get():
            greenlet.gr_context = Context()
            greenlet.gr_context.run(spawning_loads.set, running)

    Greenlet.add_spawn_callback(mark)


def install_for_gevent_threads() -> None:
    """Pass the caller's loads along to the jobs of gevent's pools of native threads."""
    from gevent.threadpool import ThreadPool

    ThreadPool.spawn = _marking_jobs(ThreadPool.spawn)


def reject_calls(module: str, class_name: str, *method_names: str) -> None:
    """Wrap the methods that pass work to another process, whose statements no hook can see."""

    def wrap(method: Any) -> Any:
        @functools.wraps(method)
        def reject_and_call(*args: Any, **kwargs: Any) -> Any:
            _reject(enclosing_loads(), _PROCESS_PROBLEM)
            return method(*args, **kwargs)

        return reject_and_call

    owner = getattr(importlib.import_module(module), class_name)
    for name in method_names:
        setattr(owner, name, wrap(getattr(owner, name)))


def _marking_jobs(submit: Any) -> Any:
    @functools.wraps(submit)
    def submit_marked(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        # A subclass may send the job to another interpreter.
        if args and (running := enclosing_loads()) and type(self).__name__ != "InterpreterPoolExecutor":
            args = functools.partial(_run_marked, running, args[0]), *args[1:]
        return submit(self, *args, **kwargs)

    return submit_marked


def _reject(loads: Sequence[Load], problem: str) -> None:
    for load in loads:
        if isinstance(load, Recording):
            load.reject(problem)


def _run_marked(running: Sequence[Load], function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    setattr(thread := threading.current_thread(), THREAD_ATTRIBUTE, running)
    try:
        return _without_loads(function, *args, **kwargs)
    finally:
        setattr(thread, THREAD_ATTRIBUTE, ())


def _without_loads(function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    """Hide the context's loads. In free-threaded Python, a pool's thread inherits them, and outlives them."""
    loads, connecting = running_loads.set(()), is_connecting.set(False)
    try:
        return function(*args, **kwargs)
    finally:
        running_loads.reset(loads)
        is_connecting.reset(connecting)
