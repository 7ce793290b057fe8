"""The steps that every driver's hooks run around a statement."""

import contextlib
import functools
from collections.abc import AsyncIterator, Awaitable, Callable, Hashable, Iterator
from typing import Any, NamedTuple

from pycluster.client.patterns.database import thread_hooks
from pycluster.client.patterns.database.references import find_references
from pycluster.client.patterns.database.statement_tags import UncacheableError
from pycluster.client.patterns.database.statement_tracking import (
    Actions,
    CacheCall,
    check_text,
    in_savepoint,
    one_query,
    track,
)
from pycluster.client.patterns.database.statements import UNKNOWN, Effects, classify
from pycluster.client.patterns.database.transactions import contained
from pycluster.client.patterns.database.watched_connection import WatchedConnection
from pycluster.client.patterns.freshness.loads import enclosing_loads, process_loads, running_loads
from pycluster.client.patterns.freshness.recording import discard_recordings, reject_recordings


class Statement(NamedTuple):
    """A statement that the application is about to send.

    Attributes:
        sql: Its text.
        parameters: Its parameters.
        effects: Its effects, unless they follow from the text.
        has_cursor: Whether it declares a server-side cursor.
        cursor_key: The key for ``WatchedConnection.open_cursor``.
    """

    sql: object
    parameters: object = None
    effects: Effects | None = None
    has_cursor: bool = False
    cursor_key: Hashable | None = None


def around(watched: WatchedConnection, describe: Callable[[], Statement]) -> Actions[None]:
    """Record a statement. Close the generator if the statement fails."""
    try:
        yield from _around(watched, describe)
    except BaseException:
        discard_recordings()  # the loader may handle the error, and return a fallback
        raise


def _around(watched: WatchedConnection, describe: Callable[[], Statement]) -> Actions[None]:
    statement, effects, confirm = Statement(None), UNKNOWN, None
    with watched.containing():
        statement = describe()
        effects = statement.effects or classify(statement.sql)
        watched.observe()
        while watched.can_query(effects) and (probe := watched.next_probe(effects)):
            watched.learn(probe, (yield from _probe(watched, probe)), effects.table)
        if is_tracked():
            if (probe := watched.name_probe(effects)) is not None:
                watched.learn(probe, (yield probe))
            confirm = yield from track(watched, statement.sql, statement.parameters, watched.can_query())
    with watched.containing():
        watched.start(effects)
        if statement.has_cursor:
            watched.open_cursor(effects, statement.cursor_key)
    try:
        yield None
        with watched.containing():
            for sql, learn in watched.checks(effects) if watched.can_query() else ():
                learn((yield sql))
    finally:
        watched.finish(effects)
    with watched.containing():
        yield from confirm or ()


def _probe(watched: WatchedConnection, sql: str) -> Actions[Any]:
    if sql.startswith("SHOW"):  # it needs no privilege
        return (yield sql)
    try:
        return (yield from in_savepoint(watched, one_query(sql)))
    except UncacheableError:  # without the catalog, a write counts as one to all tables
        return None


def is_tracked() -> bool:
    """Return whether the caller's next statement belongs to a load."""
    if thread_hooks.is_connecting.get():
        return False
    return bool(running_loads.get() or (process_loads and thread_hooks.check_thread()))


@contained
def note_unwatched(connection: str, is_standby: bool = False, sql: object = None) -> None:
    """Record that the caller uses a connection whose statements cannot be tracked, and check ``sql``."""
    if is_tracked():
        reject_recordings(f"its loader has used {connection}")
        for load in running_loads.get():
            load.has_unknown_standby |= is_standby
        declaring = [load for load in enclosing_loads() if load.declared]
        if declaring and (references := find_references(sql)) is not None:
            for load in declaring:
                for tracker in load.trackers:
                    check_text(load, tracker, references)


def without_orm(driver: str) -> str:
    """Describe a connection of a driver that is watched only through an ORM, for :func:`note_unwatched`."""
    return f"{driver} without an ORM; declare the function's rows with `db.rows`"


def untracked(connect: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap an ORM's method that opens a connection. Its queries are not the loader's."""

    @functools.wraps(connect)
    def connect_untracked(*args: Any, **kwargs: Any) -> Any:
        if not process_loads:
            return connect(*args, **kwargs)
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
