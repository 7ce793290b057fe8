"""The forms of polars's frames and series, which are stored as an Arrow IPC stream."""

import io
import marshal
from collections.abc import Mapping
from typing import Any, Final

from pycluster.client.patterns.values.forms import Form, check_no_own_attributes, import_library

_MARSHAL_VERSION: Final = 2
"""The last version whose output does not depend on which objects are shared or interned."""


def _as_frame(table: Any) -> Any:
    check_no_own_attributes(table)
    return table.to_frame() if isinstance(table, import_library("polars").Series) else table


def _write(table: Any) -> bytes:
    frame = _as_frame(table)
    for dtype in frame.dtypes:
        _without_categories(dtype)  # rejects objects, whose addresses polars would write
    # The newer layout of strings shares buffers, so it would also store rows that a filter has removed.
    data: bytes = frame.write_ipc_stream(
        None, compat_level=import_library("polars").CompatLevel.oldest()
    ).getvalue()
    copy = _read(data)
    if (copy.shape, copy.schema) != (frame.shape, frame.schema):
        raise ValueError("has a shape or a dtype that Arrow IPC does not preserve")
    return data


def _read(data: bytes) -> Any:
    polars = import_library("polars")
    try:
        return polars.read_ipc_stream(io.BytesIO(data))
    except (polars.exceptions.PolarsError, polars.exceptions.PanicException) as exc:
        raise ValueError(f"polars cannot read as Arrow IPC ({exc})") from exc


def _content(table: Any) -> list[Any]:
    """Return the schema and the values. IPC also has the chunks, and the arbitrary values under nulls."""
    frame = _as_frame(table)
    content = [frame.height]
    for column in frame.get_columns():
        unnamed = column.alias("")  # polars would take a name such as "^a$" for a pattern
        values = unnamed.cast(_without_categories(column.dtype)).to_physical().to_list()
        content += [column.name, repr(column.dtype), marshal.dumps(values, _MARSHAL_VERSION)]
    return content


def _without_categories(dtype: Any) -> Any:
    """Replace categories, whose codes depend on the process, with strings. Raises ValueError for objects."""
    polars = import_library("polars")
    match dtype:
        case polars.Categorical():
            return polars.String
        case polars.List():
            return polars.List(_without_categories(dtype.inner))
        case polars.Array():
            return polars.Array(_without_categories(dtype.inner), dtype.size)
        case polars.Struct():
            return polars.Struct({field.name: _without_categories(field.dtype) for field in dtype.fields})
        case polars.Map():
            return polars.Map(_without_categories(dtype.key), _without_categories(dtype.value))
        case polars.Object() | polars.BaseExtension():
            raise ValueError(f"has a column of dtype {dtype}")
    return dtype


POLARS_FORMS: Final[Mapping[str, Form]] = {
    "polars.dataframe.frame.DataFrame": Form(
        (_write,),
        lambda _: _read,
        lambda data: _read(data).to_dict(as_series=False),
        is_binary=True,
        content=_content,
    ),
    "polars.series.series.Series": Form(
        (_write,),
        lambda _: lambda data: _read(data).to_series(),
        lambda data: _read(data).to_series().to_list(),
        is_binary=True,
        content=_content,
    ),
}
"""Maps the qualified name of each type to its form."""
