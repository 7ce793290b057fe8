"""Canonical forms of column values, so that a Python value and PostgreSQL's text select the same tag.

Values that PostgreSQL considers equal must have the same form. Unequal values may share a form, which only
invalidates more than necessary.
"""

import datetime
import decimal
import enum
import hashlib
import uuid
from collections.abc import Callable
from typing import Any, Final

NULL: Final = b"null"
"""The canonical form of NULL and None, for every kind of column."""


class Kind(enum.StrEnum):
    """A family of column types that compare their values in the same way."""

    INTEGER = "integer"
    NUMERIC = "numeric"
    TEXT = "text"
    """Strings with a deterministic collation, and enum labels."""
    CITEXT = "citext"
    UUID = "uuid"
    BOOLEAN = "boolean"
    DATE = "date"


def from_postgres(kind: Kind) -> Callable[[bytes], bytes] | None:
    """Return the function that converts a column's text to its canonical form, or None if the text is that.

    The text must be in UTF-8, with ``DateStyle`` set to ISO.
    """
    return _FROM_POSTGRES.get(kind)


def from_python(kind: Kind, value: Any) -> bytes | None:
    """Return the canonical form of ``value``, or None if it is uncertain which rows equal it."""
    if value is None:
        return NULL
    if isinstance(value, bool):
        return (b"t" if value else b"f") if kind is Kind.BOOLEAN else None
    try:
        text = _to_postgres_text(kind, value)
    except ValueError, ArithmeticError:
        return None
    if text is None:
        return None
    encoded, convert = text.encode("utf-8", "surrogatepass"), _FROM_POSTGRES.get(kind)
    return encoded if convert is None else convert(encoded)


def _to_postgres_text(kind: Kind, value: Any) -> str | None:
    if isinstance(value, str):
        value = str.__str__(value)  # a subclass may format itself differently
    match kind, value:
        case Kind.INTEGER, int() | str():
            return str(int(value))
        case Kind.NUMERIC, int() | str() | decimal.Decimal():
            return str(_NUMERIC_CONTEXT.create_decimal(decimal.Decimal(value, _NUMERIC_CONTEXT)))
        case Kind.TEXT | Kind.CITEXT, str() | int() | uuid.UUID():
            return str(value)
        case Kind.UUID, str() | uuid.UUID():
            return str(uuid.UUID(str(value)))
        case Kind.DATE, datetime.date() if not isinstance(value, datetime.datetime):
            return datetime.date.isoformat(value)
        case Kind.DATE, str() if datetime.date.fromisoformat(value).isoformat() == value:
            return str(value)
    return None


_NUMERIC_CONTEXT: Final = decimal.Context(
    prec=40, rounding=decimal.ROUND_DOWN, Emin=-999_999, Emax=999_999, traps=[decimal.InvalidOperation]
)


def _numeric(text: bytes) -> bytes:
    number = _NUMERIC_CONTEXT.create_decimal(text.decode())
    return b"NaN" if number.is_nan() else str(_NUMERIC_CONTEXT.normalize(number) or 0).encode()


def _text(text: bytes) -> bytes:
    # `char(n)` ignores trailing spaces. The hash bounds the key's length and keeps the text out of key names.
    return hashlib.blake2b(text.rstrip(b" "), digest_size=10).hexdigest().encode()


# Case folding depends on the database's locale. In every locale, the only ASCII letters that it maps to or
# from other characters are I (the dotless and dotted I of Turkish) and K (the Kelvin sign).
_LOCALE_DEPENDENT_BYTES: Final = b"IiKk" + bytes(range(128, 256))


def _citext(text: bytes) -> bytes:
    return _text(text.translate(None, _LOCALE_DEPENDENT_BYTES).lower())


_FROM_POSTGRES: Final[dict[Kind, Callable[[bytes], bytes]]] = {
    Kind.NUMERIC: _numeric,
    Kind.TEXT: _text,
    Kind.CITEXT: _citext,
}
