"""The parts of translating an ORM's model to tables and columns that are common to all ORMs."""

from collections.abc import Callable, Iterable
from typing import Any, Final

from pycluster.client.errors import UsageError

IDENTIFIER_BYTES_MAX: Final = 63


def split_lookup(model: str, keyword: str, value: Any) -> tuple[str, Any]:
    """Return the attribute and the value of ``name``, ``name__exact`` or ``name__in``. Raises UsageError."""
    name, _, lookup = keyword.partition("__")
    if lookup not in ("", "exact", "in"):
        raise UsageError(
            f"cannot depend on {model}.{keyword}: rows are selected only by equality with the table's own "
            f"columns ({name}=, {name}__exact= or {name}__in=). Remove this condition to depend on more "
            "rows, and give each related model its own db.rows()"
        )
    is_query = hasattr(value, "resolve_expression")
    return name, list(value) if lookup == "in" and _is_collection(value) and not is_query else value


def stored_name(identifier: str) -> str:
    """Truncate an identifier as PostgreSQL does."""
    return identifier.encode()[:IDENTIFIER_BYTES_MAX].decode("utf-8", "ignore")


def guarded(convert: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """Return a ``Condition.convert`` that raises ValueError for each value that it cannot match."""

    def convert_value(value: Any) -> Any:
        # A text field would convert a collection or an SQL expression to its repr.
        if _is_collection(value) or hasattr(value, "resolve_expression"):
            raise ValueError("not a single value")
        try:
            return convert(value)
        except Exception as exc:  # a custom field can raise any exception
            raise ValueError(str(exc)) from exc

    return convert_value


def _is_collection(value: Any) -> bool:
    # Lazy objects such as `request.user` define `__iter__`, but report the wrapped object's class.
    return issubclass(value.__class__, Iterable) and not isinstance(value, (str, bytes))
