"""Dependencies of a cached value on rows of a database, and their translation to tags."""

import datetime
import enum
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

import attrs

from pycluster.client.errors import UsageError
from pycluster.client.patterns.freshness.column_values import Kind, from_python
from pycluster.client.patterns.freshness.subscription import FollowedTable
from pycluster.client.patterns.freshness.tracker import FreshnessTracker

VALUES_MAX: Final = 100
"""A condition with more alternative values than this depends on the whole table."""
DEPENDENCIES_MAX: Final = 1_000
_INFINITE_DATES: Final = (datetime.date.min, datetime.date.max)
"""asyncpg sends these as ``-infinity`` and ``infinity``, and other drivers as they are."""


@attrs.frozen
class Condition:
    """A column and the value that it equals.

    Attributes:
        column: The column's name in the database.
        value: The value, or a list, tuple or set of alternatives. In ``cached``, a string is a template.
        convert: Converts one value to the form that an ORM sends to the database. It may raise TypeError or
            ValueError.
    """

    column: str
    value: Any
    convert: Callable[[Any], Any] | None = None


@attrs.frozen
class Selection:
    """The rows of one table that satisfy all ``conditions``. Without conditions, it is the whole table."""

    table: str
    conditions: tuple[Condition, ...] = ()


@attrs.frozen(eq=False)
class Rows:
    """Rows that a cached value depends on. Created by :meth:`Database.rows`."""

    tracker: FreshnessTracker = attrs.field(repr=False)
    selections: tuple[Selection, ...]


class DependencySource:
    """The base class of :class:`Database`. As ``depends``, it selects automatic dependencies."""

    _tracker: FreshnessTracker

    def _install_hooks(self) -> int:
        """Start watching the database libraries that have been imported, and return their number."""
        raise NotImplementedError


@attrs.define(eq=False)
class Dependency:
    """A selection with the values of one call.

    Attributes:
        tracker: The state of the selection's database.
        selection: The table and the columns.
        values: The value of each condition.
    """

    tracker: FreshnessTracker
    selection: Selection
    values: tuple[Any, ...]

    def tags(self, table: FollowedTable) -> list[bytes] | None:
        """Return tags of which at least one is deleted whenever a selected row changes.

        Any one condition selects a superset of the rows, so only the first usable condition counts. Return
        None if no condition is on a followed column.
        """
        followed = False
        for condition, value in zip(self.selection.conditions, self.values, strict=True):
            if condition.column in table.columns:
                followed = True
                if (tags := self._row_tags(table, condition, value)) is not None:
                    return tags
        return [table.tag] if followed or not self.values else None

    def _row_tags(self, table: FollowedTable, condition: Condition, value: Any) -> list[bytes] | None:
        values = value if isinstance(value, (list, tuple, set, frozenset)) else (value,)
        if not 0 < len(values) <= VALUES_MAX:
            return None
        kind, forms = table.columns[condition.column], set[bytes]()
        for one in values:
            spellings = _spellings(condition, one)
            if kind is Kind.DATE and any(each in _INFINITE_DATES for each in spellings):
                return None
            found = {from_python(kind, spelling) for spelling in spellings} - {None}
            if not found:
                self.tracker.warn_once(
                    f"a value of type {type(one).__name__} cannot be matched with the {kind} column "
                    f"{table.name}.{condition.column}, so the cached value depends on the whole table; "
                    "convert the argument to the column's type"
                )
                return None
            forms.update(form for form in found if form is not None)
        prefix = table.row_tag_prefix(condition.column)
        return [prefix + form for form in sorted(forms)]


def _spellings(condition: Condition, value: Any) -> tuple[Any, ...]:
    """Return the values that the database may receive for ``value``."""
    if condition.convert is not None and value is not None:
        try:
            value = condition.convert(value)
        except TypeError, ValueError:
            return ()
    # Some drivers send an enum's name, and others its value.
    return (value.name, value.value) if isinstance(value, enum.Enum) else (value,)


def selections_of(depends: Iterable[Rows]) -> Iterator[tuple[FreshnessTracker, Selection]]:
    """Validate a ``depends`` argument and yield its selections. Raises UsageError."""
    if isinstance(depends, (Rows, str)):
        raise UsageError('depends must be a list, such as [db.rows("orders")]')
    for count, rows in enumerate(depends):
        if not isinstance(rows, Rows):
            raise UsageError(
                f"depends must contain only results of Database.rows(), or be a Database, got {rows!r}"
            )
        if count == DEPENDENCIES_MAX:
            raise UsageError(f"depends has more than {DEPENDENCIES_MAX} items; depend on the whole table")
        for selection in rows.selections:
            yield rows.tracker, selection


def literal_dependencies(depends: Iterable[Rows]) -> tuple[Dependency, ...]:
    """Return the dependencies of a ``depends`` argument whose values are not templates."""
    return tuple(
        Dependency(tracker, selection, tuple(one.value for one in selection.conditions))
        for tracker, selection in selections_of(depends)
    )
