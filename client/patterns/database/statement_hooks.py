"""The steps that every driver's hooks run around a statement, to record the tables that a load reads."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any

from pycluster.client.patterns.database import thread_hooks
from pycluster.client.patterns.database.statement_tracking import Actions, CacheCall
from pycluster.client.patterns.freshness.loads import process_loads, running_loads
from pycluster.client.patterns.freshness.recording import reject_recordings


def is_tracked() -> bool:
    """Return whether the caller's next statement belongs to a load."""
    if thread_hooks.is_connecting.get():
        return False
    return bool(running_loads.get() or (process_loads and thread_hooks.check_thread()))


def note_unwatched(connection: str, is_standby: bool = False) -> None:
    """Record that the caller uses a connection whose statements cannot be tracked."""
    if is_tracked():
        reject_recordings(f"its loader has used {connection}")
        for load in running_loads.get():
            load.has_unknown_standby |= is_standby


def without_orm(driver: str) -> str:
    """Describe a connection of a driver that is watched only through an ORM, for :func:`note_unwatched`."""
    return f"{driver} without an ORM; declare the function's rows with `db.rows`"


def untracked(connect: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap an ORM's method that opens a connection. Its queries are not the loader's."""

    @functools.wraps(connect)
    def connect_untracked(*args: Any, **kwargs: Any) -> Any:
        token = thread_hooks.is_connecting.set(True)
        try:
            return connect(*args, **kwargs)
        finally:
            thread_hooks.is_connecting.reset(token)

    return connect_untracked


def call_blocking(call: CacheCall) -> Any:
    """Call the cache from blocking code."""
    return call.runner.run(call.steps)


@contextlib.contextmanager
def performing(
    actions: Actions[None],
    query: Callable[[str], Any],
    call: Callable[[CacheCall], Any] = call_blocking,
) -> Iterator[None]:
    """Perform the actions around the block, which runs the application's statement."""

    def advance() -> None:
        action = next(actions, None)
        with contextlib.suppress(StopIteration):
            while action is not None:
                try:
                    reply = query(action) if isinstance(action, str) else call(action)
                except Exception as exc:
                    action = actions.throw(exc)
                else:
                    action = actions.send(reply)

    with contextlib.closing(actions):
        advance()
        yield
        advance()


@contextlib.asynccontextmanager
async def performing_async(
    actions: Actions[None], query: Callable[[str], Awaitable[Any]]
) -> AsyncIterator[None]:
    """Async version of :func:`performing`."""

    async def advance() -> None:
        action = next(actions, None)
        with contextlib.suppress(StopIteration):
            while action is not None:
                try:
                    reply = await (
                        query(action) if isinstance(action, str) else action.runner.run_async(action.steps)
                    )
                except Exception as exc:
                    action = actions.throw(exc)
                else:
                    action = actions.send(reply)

    with contextlib.closing(actions):
        await advance()
        yield
        await advance()
