"""The forms of pandas's frames, series, indexes, arrays and scalars.

The *values* of a column or an index are a NumPy array, a list for the dtype ``object``, or one of pandas's
arrays. Equal frames have equal parts, whatever their layout in memory, so the parts identify an argument.
"""

import datetime
import functools
from collections.abc import Callable, Mapping
from operator import attrgetter, methodcaller
from typing import Any, Final

from pycluster.client.patterns.values.forms import (
    Build,
    Form,
    as_list,
    check_no_own_attributes,
    checked_list,
    first_part,
    import_library,
)

OFFSET: Final = "pandas.DateOffset"
"""The form of all the classes in :data:`OFFSETS_MODULE`."""
OFFSETS_MODULE: Final = "pandas._libs.tslibs.offsets"


def _pandas() -> Any:
    return import_library("pandas")


def _numpy() -> Any:
    return import_library("numpy")


def _form(*getters: Callable[[Any], Any], build: Build, to_plain: Build = first_part) -> Form:
    """Return a form whose ``build`` takes the type and then the parts."""

    return Form(
        getters, lambda kind: functools.partial(build, kind), to_plain, is_fallible=True, is_binary=True
    )


# The values of a column or an index.


def _values_of(column: Any) -> Any:
    if not isinstance(column.dtype, _numpy().dtype):
        return column.array
    return column.tolist() if column.dtype.hasobject else _numpy().array(column)


def _to_array(values: Any) -> Any:
    return _numpy().fromiter(values, object, len(values)) if type(values) is list else values


# Frames and series.


def _blocks_of(frame: Any) -> list[list[Any]]:
    """Return positions and values. The columns of one NumPy dtype are joined, because that reads fastest."""
    numpy, blocks, groups = _numpy(), [], dict[Any, dict[int, Any]]()
    # `items` would build a series for each column, which takes longer than all the rest.
    for position, array in enumerate(frame._iter_column_arrays()):
        if not isinstance(array.dtype, numpy.dtype):
            blocks.append([[position], array])
        elif array.dtype.metadata:
            raise ValueError("has a dtype with metadata")
        else:
            groups.setdefault(array.dtype.str, {})[position] = numpy.asarray(array)
    for dtype, columns in groups.items():
        joined = numpy.concatenate(list(columns.values()), dtype=dtype)
        blocks.append([list(columns), joined.tolist() if joined.dtype.hasobject else joined])
    return blocks


def _build_frame(_: Any, blocks: list[list[Any]], columns: Any, index: Any, *metadata: Any) -> Any:
    numpy, arrays, filled = _numpy(), [], list[int]()
    for positions, values in checked_list(blocks):
        array = _to_array(values)
        filled += checked_list(positions)
        if len(array) != len(positions) * len(index):
            raise ValueError("a column and the index differ in length")
        if type(array) is numpy.ndarray:
            array = array.reshape(len(positions), len(index))
        arrays.append((array, numpy.array(positions, numpy.intp)))
    if sorted(filled) != list(range(len(columns))):
        raise ValueError("the columns and their names differ in number")
    frame = import_library("pandas.api.internals").create_dataframe_from_blocks(arrays, index, columns)
    return _with_metadata(frame, *metadata)


def _plain_frame(blocks: list[list[Any]], columns: list[Any], index: list[Any], *_: Any) -> Any:
    """Return the layout of ``to_dict("split")``."""
    by_position = {
        position: values[number * len(index) : (number + 1) * len(index)]
        for positions, values in checked_list(blocks)
        for number, position in enumerate(checked_list(positions))
    }
    rows = zip(*(by_position[position] for position in sorted(by_position)), strict=True)
    return {"index": index, "columns": columns, "data": list(map(list, rows))}


def _build_series(kind: Any, values: Any, name: Any, index: Any, *metadata: Any) -> Any:
    array = _to_array(values)
    return _with_metadata(kind(array, index, array.dtype, name, copy=False), *metadata)


def _attrs_of(table: Any) -> Any:
    check_no_own_attributes(table)
    return table.attrs


def _with_metadata(table: Any, attrs: dict[Any, Any], allows_duplicate_labels: bool) -> Any:
    if attrs:
        table.attrs = attrs
    if not allows_duplicate_labels:
        table.flags.allows_duplicate_labels = False
    return table


_TABLE_GETTERS: Final = (attrgetter("index"), _attrs_of, attrgetter("flags.allows_duplicate_labels"))


# Indexes.


def _build_index(_: Any, values: Any, name: Any) -> Any:
    array = _to_array(values)
    return _pandas().Index(array, array.dtype, False, name, tupleize_cols=False)


def _build_multi_index(kind: Any, levels: list[Any], codes: list[Any], names: list[Any], order: Any) -> Any:
    return kind(checked_list(levels), checked_list(codes), order, names, verify_integrity=False)


def _decode_labels(labels: list[Any], codes: list[int], *_: Any) -> list[Any]:
    return [None if code < 0 else labels[code] for code in checked_list(codes)]


def _plain_multi_index(levels: list[Any], codes: list[Any], *_: Any) -> list[Any]:
    columns = map(_decode_labels, checked_list(levels), codes, strict=True)
    return list(map(list, zip(*columns, strict=True)))


# Arrays.


def _strings_of(array: Any) -> Any:
    return array.to_numpy(object, na_value=None).tolist()


def _has_nan_for_missing(array: Any) -> bool:
    return array.dtype.na_value is not _pandas().NA


def _string_dtype(storage: str, is_nan: bool) -> Any:
    return _pandas().StringDtype(storage, _numpy().nan if is_nan else _pandas().NA)


def _build_strings(_: Any, strings: list[str | None], is_nan: bool) -> Any:
    return _pandas().array(_to_array(checked_list(strings)), _string_dtype("python", is_nan), copy=False)


def _unmasked(array: Any) -> Any:
    """Return the numbers, with zeros in place of the arbitrary ones under the mask."""
    dtype = array.dtype.numpy_dtype
    return array.to_numpy(dtype, copy=True, na_value=dtype.type(0))


def _plain_masked(numbers: list[Any], mask: list[bool]) -> list[Any]:
    return [None if is_missing else one for one, is_missing in zip(checked_list(numbers), mask, strict=True)]


def _build_datetimes(_: Any, utc: Any, zone: Any) -> Any:
    pandas = _pandas()
    if zone is None:
        return pandas.array(utc, copy=False)
    dtype = pandas.DatetimeTZDtype(_numpy().datetime_data(utc.dtype)[0], zone)
    return pandas.array(utc, copy=False).view(dtype)


def _build_categorical(kind: Any, categories: Any, codes: Any, is_ordered: bool) -> Any:
    return kind.from_codes(codes, dtype=_pandas().CategoricalDtype(categories, is_ordered))


def _write_arrow(array: Any) -> bytes:
    """Return Arrow IPC. ``take`` discards the chunks, the offset and the arbitrary values under nulls."""
    pyarrow = import_library("pyarrow")
    try:
        column = array.__arrow_array__().take(_numpy().arange(len(array))).combine_chunks()
        batch, sink = pyarrow.record_batch([column], [""]), pyarrow.BufferOutputStream()
        with pyarrow.ipc.new_stream(sink, batch.schema) as writer:
            writer.write_batch(batch)
    except pyarrow.ArrowException as exc:
        raise ValueError(f"Arrow cannot write ({exc})") from exc
    return bytes(sink.getvalue())


def _read_arrow(data: bytes) -> Any:
    column = import_library("pyarrow").ipc.open_stream(memoryview(data)).read_all().column(0)
    column.validate(full=True)
    return column


def _plain_arrow(data: bytes, *_: Any) -> Any:
    return _read_arrow(data).to_pylist()


# Scalars.


def _build_timestamp(kind: Any, count: int, unit: str, zone: Any, fold: int) -> Any:
    moment = kind(_numpy().datetime64(count, unit))
    if zone is not None:
        moment = moment.tz_localize(datetime.UTC).tz_convert(zone)
    return moment if moment.fold == fold else moment.replace(fold=fold)


def _count_of(scalar: Any) -> int:
    return int(scalar.asm8.view("i8"))


def _existing_zone(moment: Any) -> Any:
    zone = moment.tzinfo
    if zone is not None and moment.tz_convert(zone).utcoffset() != moment.utcoffset():
        raise ValueError("does not exist in its time zone")
    return zone


def _offset_arguments(offset: Any) -> dict[str, Any]:
    arguments = dict(offset.kwds)
    if (calendar := arguments.pop("calendar", None)) is not None:
        rebuilt = type(offset)(**arguments).calendar
        if any(getattr(calendar, one).tolist() != getattr(rebuilt, one).tolist() for one in _CALENDAR_PARTS):
            raise ValueError("has a NumPy calendar instead of `weekmask` and `holidays`")
    return arguments


def _build_offset(_: Any, name: str, count: int, normalize: bool, arguments: dict[str, Any]) -> Any:
    if not issubclass(kind := getattr(_pandas().offsets, name), _pandas().offsets.BaseOffset):
        raise ValueError(f"{name} is not an offset")
    return kind(count, normalize, **arguments)


def _constant_form(name: str) -> Form:
    return Form((lambda _: None,), lambda _: lambda _: getattr(_pandas(), name))


_CALENDAR_PARTS: Final = ("weekmask", "holidays")
_NAME: Final = attrgetter("name")
_BOUNDS: Final = tuple(map(attrgetter, ("left", "right", "closed")))

PANDAS_FORMS: Final[Mapping[str, Form]] = {
    "pandas.DataFrame": _form(
        _blocks_of, attrgetter("columns"), *_TABLE_GETTERS, build=_build_frame, to_plain=_plain_frame
    ),
    "pandas.Series": _form(
        *(_values_of, _NAME, *_TABLE_GETTERS),
        build=_build_series,
        to_plain=lambda values, name, index, *_: {"name": name, "index": index, "data": values},
    ),
    **dict.fromkeys(
        (f"pandas.{prefix}Index" for prefix in ("", "Categorical", "Interval", "Period")),
        _form(_values_of, _NAME, build=_build_index),
    ),
    **dict.fromkeys(
        ("pandas.DatetimeIndex", "pandas.TimedeltaIndex"),
        _form(
            *(_values_of, _NAME, attrgetter("freq")),
            build=lambda kind, values, name, freq: kind(values, freq=freq, name=name, copy=False),
        ),
    ),
    "pandas.RangeIndex": _form(
        *map(attrgetter, ("start", "stop", "step", "name")),
        build=lambda kind, start, stop, step, name: kind.from_range(range(start, stop, step), name),
        to_plain=lambda start, stop, step, _: list(range(start, stop, step)),
    ),
    "pandas.MultiIndex": _form(
        lambda one: list(one.levels),
        lambda one: list(map(_numpy().array, one.codes)),
        lambda one: list(one.names),
        attrgetter("sortorder"),
        build=_build_multi_index,
        to_plain=_plain_multi_index,
    ),
    "pandas.arrays.StringArray": _form(_strings_of, _has_nan_for_missing, build=_build_strings),
    "pandas.arrays.ArrowStringArray": Form(
        (_write_arrow, _has_nan_for_missing),
        lambda kind: lambda data, is_nan: kind(_read_arrow(data), dtype=_string_dtype("pyarrow", is_nan)),
        _plain_arrow,
        is_fallible=True,
        is_binary=True,
        content=lambda one: [_strings_of(one), _has_nan_for_missing(one)],
    ),
    **dict.fromkeys(
        (f"pandas.arrays.{prefix}Array" for prefix in ("Integer", "Floating", "Boolean")),
        _form(
            *(_unmasked, methodcaller("isna")),
            build=lambda kind, numbers, mask: kind(numbers, mask),
            to_plain=_plain_masked,
        ),
    ),
    "pandas.arrays.DatetimeArray": _form(
        lambda one: one.asi8.view(f"M8[{one.unit}]").copy(), attrgetter("tz"), build=_build_datetimes
    ),
    "pandas.arrays.TimedeltaArray": _form(
        methodcaller("to_numpy", copy=True), build=lambda _, values: _pandas().array(values, copy=False)
    ),
    "pandas.arrays.PeriodArray": _form(
        *(lambda one: one.asi8.copy(), attrgetter("freq")),
        build=lambda kind, ordinals, freq: kind(ordinals, _pandas().PeriodDtype(freq)),
    ),
    "pandas.arrays.IntervalArray": _form(
        *_BOUNDS,
        build=lambda kind, *parts: kind.from_arrays(*parts),
        to_plain=lambda left, right, closed: [[*pair, closed] for pair in zip(left, right, strict=True)],
    ),
    "pandas.arrays.ArrowExtensionArray": _form(
        _write_arrow,
        build=lambda kind, data: kind(_read_arrow(data)),
        to_plain=_plain_arrow,
    ),
    "pandas.Categorical": _form(
        *(attrgetter("categories"), lambda one: one.codes.copy(), attrgetter("ordered")),
        build=_build_categorical,
        to_plain=_decode_labels,
    ),
    "pandas.Timestamp": _form(
        *(_count_of, attrgetter("unit"), _existing_zone, attrgetter("fold")),
        build=_build_timestamp,
        to_plain=lambda *parts: _build_timestamp(_pandas().Timestamp, *parts).isoformat(),
    ),
    "pandas.Timedelta": _form(
        *(_count_of, attrgetter("unit")),
        build=lambda kind, count, unit: kind(_numpy().timedelta64(count, unit)),
        to_plain=as_list,
    ),
    "pandas.Period": _form(
        *(attrgetter("ordinal"), attrgetter("freq")),
        build=lambda kind, ordinal, freq: kind(ordinal=ordinal, freq=freq),
        to_plain=as_list,
    ),
    "pandas.Interval": _form(*_BOUNDS, build=lambda kind, *parts: kind(*parts), to_plain=as_list),
    OFFSET: _form(
        *(attrgetter("__class__.__name__"), attrgetter("n"), attrgetter("normalize"), _offset_arguments),
        build=_build_offset,
        to_plain=as_list,
    ),
    "pandas.api.typing.NAType": _constant_form("NA"),
    "pandas.api.typing.NaTType": _constant_form("NaT"),
}
"""Maps the qualified name of each type to its form."""
