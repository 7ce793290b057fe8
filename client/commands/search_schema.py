"""The fields of a search index. Their names and arguments are those of redis-py."""

import struct
from collections.abc import Iterable, Mapping, Sequence
from typing import Literal, Protocol

from pycluster.client.commands.arguments import flag_args, flatten_mapping, options
from pycluster.client.errors import UsageError
from pycluster.client.protocol.resp import Argument


class SchemaField(Protocol):
    """A field of an index. The field classes of redis-py also satisfy this protocol."""

    def redis_args(self) -> Sequence[Argument]:
        """Return the field's arguments for FT.CREATE."""


class Field:
    """Base class of the field types.

    Args:
        name: The hash field, or the JSONPath in a JSON index.
        type_args: The field's type and the options of that type.
        as_name: The name that queries use. Needed for a JSONPath.
        sortable: Keep the value in the index, which makes sorting faster.
        index_missing: Allow queries for documents that lack the field.
    """

    def __init__(
        self,
        name: str,
        *type_args: Argument,
        as_name: str | None = None,
        sortable: bool = False,
        index_missing: bool = False,
    ) -> None:
        alias = () if as_name is None else ("AS", as_name)
        flags = flag_args(indexmissing=index_missing, sortable=sortable)
        self._args = (name, *alias, *type_args, *flags)

    def redis_args(self) -> Sequence[Argument]:
        """Return the field's arguments for FT.CREATE."""
        return self._args

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {' '.join(map(str, self._args))}>"


class TextField(Field):
    """A full-text field. ``weight`` scales its share of the score, and ``no_stem`` disables stemming."""

    def __init__(
        self,
        name: str,
        weight: float | None = None,
        no_stem: bool = False,
        *,
        as_name: str | None = None,
        sortable: bool = False,
        index_missing: bool = False,
        index_empty: bool = False,
    ) -> None:
        args = options(weight=weight) + flag_args(nostem=no_stem, indexempty=index_empty)
        super().__init__(name, "TEXT", *args, as_name=as_name, sortable=sortable, index_missing=index_missing)


class TagField(Field):
    """A field of exact values. In a hash, ``separator`` divides the field into tags (default: a comma)."""

    def __init__(
        self,
        name: str,
        separator: str | None = None,
        case_sensitive: bool = False,
        *,
        as_name: str | None = None,
        sortable: bool = False,
        index_missing: bool = False,
        index_empty: bool = False,
    ) -> None:
        args = options(separator=separator) + flag_args(casesensitive=case_sensitive, indexempty=index_empty)
        super().__init__(name, "TAG", *args, as_name=as_name, sortable=sortable, index_missing=index_missing)


class NumericField(Field):
    """A field for range queries on numbers."""

    def __init__(
        self, name: str, *, as_name: str | None = None, sortable: bool = False, index_missing: bool = False
    ) -> None:
        super().__init__(name, "NUMERIC", as_name=as_name, sortable=sortable, index_missing=index_missing)


class GeoField(Field):
    """A field for radius queries on ``longitude,latitude`` strings."""

    def __init__(self, name: str, *, as_name: str | None = None, index_missing: bool = False) -> None:
        super().__init__(name, "GEO", as_name=as_name, index_missing=index_missing)


class VectorField(Field):
    """A field for nearest-neighbour queries. ``attributes`` needs TYPE, DIM and DISTANCE_METRIC."""

    def __init__(
        self,
        name: str,
        algorithm: Literal["FLAT", "HNSW"],
        attributes: Mapping[str, Argument],
        *,
        as_name: str | None = None,
        index_missing: bool = False,
    ) -> None:
        args = flatten_mapping(attributes)
        super().__init__(
            name, "VECTOR", algorithm, len(args), *args, as_name=as_name, index_missing=index_missing
        )


def pack_vector(numbers: Iterable[float]) -> bytes:
    """Encode a vector as FLOAT32, for a hash field or a query parameter.

    Raises:
        UsageError: An element is not a number, or is too large for FLOAT32.
    """
    try:
        values = tuple(numbers)
        return struct.pack(f"<{len(values)}f", *values)
    except (struct.error, OverflowError, TypeError) as exc:
        raise UsageError(f"a vector must be a flat sequence of FLOAT32 numbers: {exc}") from exc
