"""Passes the equalities of an ORM's query to the hook that sees its statement."""

import logging
from collections.abc import Callable, Sequence
from contextvars import ContextVar
from typing import NamedTuple

from pycluster.client.patterns.freshness.rows import Selection

log = logging.getLogger(__name__)


class Conditions(NamedTuple):
    """The conditions of a statement's outermost WHERE clause, as an ORM reports them.

    Attributes:
        selections: The equalities that it joins with AND. Tables have no schemas.
        texts: The parameters that it compares with text columns, which therefore are not times.
    """

    selections: Sequence[Selection] = ()
    texts: Sequence[object] = ()


type Find = Callable[[], Conditions]

_announced: ContextVar[tuple[str, object, Find] | None] = ContextVar("_announced", default=None)


def announce(sql: str, parameters: object, find: Find) -> None:
    """Record the statement that an ORM is about to run."""
    _announced.set((sql, parameters, find))


def take(sql: object, parameters: object) -> Conditions:
    """Return the conditions that were announced for exactly this statement, if any."""
    if (announced := _announced.get()) is None or announced[1] is not parameters or announced[0] != sql:
        return Conditions()
    _announced.set(None)
    try:
        return announced[2]()
    except Exception:  # custom fields and other versions of an ORM must not make the query fail
        log.warning("depending on whole tables, because a query's conditions are unreadable", exc_info=True)
        return Conditions()
