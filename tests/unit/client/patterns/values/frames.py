"""Generates the values of pandas and polars, and describes them independently of the product's encoding."""

import datetime
import decimal
import importlib.util
import random
import zoneinfo
from collections.abc import Callable
from typing import Any

import numpy as np
import pandas as pd
import polars as pl
import pytz

BERLIN = zoneinfo.ZoneInfo("Europe/Berlin")
MOMENT = datetime.datetime(2026, 10, 25, 2, 30)
MOMENTS = [MOMENT, None, datetime.datetime(1999, 1, 1)]
WORDS = ["$", None, "é\n" * 10]
SCALARS = [
    *(pd.NA, pd.NaT, pd.Timestamp(MOMENT), pd.Timestamp(MOMENT).as_unit("s"), pd.Timestamp(1)),
    *(pd.Timestamp(MOMENT.replace(tzinfo=BERLIN, fold=fold)) for fold in (0, 1)),
    *(pd.Timestamp(0, tz=zone) for zone in (BERLIN, pytz.timezone("Europe/Berlin"), "UTC", "+01:00")),
    *(pd.Timestamp(MOMENT.replace(fold=1)), pd.Timestamp(np.datetime64("12026-01-01", "s"))),
    *(pd.Timedelta(seconds=1).as_unit(unit) for unit in ("s", "ns")),
    *(pd.Period("2026", freq) for freq in ("Y", "Q-MAR", "2D")),
    *(pd.Interval(0, 1), pd.Interval(0.0, 1.0), pd.Interval(0, 1, "left"), pd.DateOffset(months=1)),
    *(pd.offsets.Hour(2), pd.offsets.BusinessHour(), pd.offsets.CDay(holidays=["2026-01-01"])),
]
PANDAS_COLUMNS: list[Any] = [
    *(np.array([1, 0, 2], dtype) for dtype in ("i8", "u1", "f4", "f8", "c16", "?", "m8[s]", "M8[ns]")),
    np.array([-0.0, np.nan, np.inf]),
    *(pd.array([1, None, 0], dtype) for dtype in ("Int64", "UInt8", "Float32", "boolean")),
    *(pd.array(WORDS, pd.StringDtype("python", missing)) for missing in (np.nan, pd.NA)),
    *(pd.DatetimeIndex(MOMENTS, tz="UTC").tz_convert(zone).array for zone in ("UTC", BERLIN)),
    *(pd.Categorical(WORDS, ["unused", "$", WORDS[2]], ordered) for ordered in (False, True)),
    *(pd.array(MOMENTS, "period[M]"), pd.cut([1, 5, 9], 2), pd.interval_range(0, 3).array),
    *(np.fromiter(items, object) for items in (WORDS, ["$", np.nan, pd.NA], MOMENTS, SCALARS[1:4])),
    *(np.fromiter(items, object) for items in ([1, 1.0, True], [(1,), [1], {"$": b"\xff"}])),
    np.fromiter([decimal.Decimal("1.0"), MOMENT.date(), np.int8(1)], object),
]
if importlib.util.find_spec("pyarrow"):
    PANDAS_COLUMNS += [
        *(pd.array(WORDS, pd.StringDtype("pyarrow", missing)) for missing in (np.nan, pd.NA)),
        *(pd.array([1, None, 0], f"{dtype}[pyarrow]") for dtype in ("int64", "double", "time64[ns]")),
    ]
INDEXES: list[Callable[[], Any]] = [
    *(lambda: pd.RangeIndex(3), lambda: pd.RangeIndex(6, 0, -2, name=("a", 1)), lambda: pd.Index([0, 1, 2])),
    *(lambda: pd.Index(["a", "b", "a"]), lambda: pd.Index(["a", "b", "a"], object, name="a")),
    *(lambda: pd.date_range("2026", periods=3), lambda: pd.date_range("2026", periods=3)[[0, 2, 1]]),
    *(lambda: pd.bdate_range("2026", periods=3, tz=BERLIN), lambda: pd.timedelta_range(0, periods=3)),
    *(lambda: pd.period_range("2026", periods=3), lambda: pd.interval_range(0, 3)),
    lambda: pd.CategoricalIndex(WORDS),
    lambda: pd.Index([(1, 2), (1, 3), (2, 2)], tupleize_cols=False),
    lambda: pd.MultiIndex.from_arrays([[1, 1, 2], WORDS], names=["a", None]),
]
POLARS_COLUMNS = [
    *(pl.Series([1, None, 0]).cast(dtype) for dtype in (pl.Int64, pl.UInt8, pl.Int128, pl.Boolean, pl.Time)),
    *(pl.Series([1, None, 0]).cast(dtype) for dtype in (pl.Date, pl.Duration("ns"), pl.Decimal(9, 2))),
    *(pl.Series([1, None, 0]).cast(pl.Datetime("ns", zone)) for zone in (None, "Europe/Berlin")),
    *(pl.Series([-0.0, np.nan, None], dtype=dtype) for dtype in (pl.Float16, pl.Float32, pl.Float64)),
    *(pl.Series(WORDS).cast(dtype) for dtype in (pl.String, pl.Binary, pl.Categorical)),
    *(pl.Series(WORDS, dtype=dtype) for dtype in (pl.Categorical("own"), pl.Enum(["x", "$", WORDS[2]]))),
    pl.Series([None] * 3),
    pl.Series([["a"], None, []], dtype=pl.List(pl.Categorical)),
    pl.Series([[[1], [2]], None, [[None], [3]]], dtype=pl.Array(pl.Int8, (2, 1))),
    pl.Series([{"a": 1}, None, {"a": None}]),
    pl.Series([{"a": 1}, None, {}], dtype=pl.Map(pl.String, pl.Int8)),
]


def random_frame(rng: random.Random) -> Any:
    """Return a frame or a series of either library, or one of pandas's scalars."""
    width, rows = rng.choice([0, 1, 3, 3]), rng.choice([slice(None), slice(None), slice(1, 3), slice(0)])
    if rng.random() < 0.1:
        return rng.choice(SCALARS)
    if rng.random() < 0.3:
        table = pl.DataFrame({name: rng.choice(POLARS_COLUMNS) for name in rng.sample("abc", width)})[rows]
        return table.to_series() if width == 1 else table
    columns = [rng.choice(PANDAS_COLUMNS) for _ in range(width)]
    frame = pd.DataFrame({at: pd.Series(one, dtype=one.dtype) for at, one in enumerate(columns)}, range(3))
    frame.index, frame.columns = rng.choice(INDEXES)(), rng.choice(INDEXES)()[:width]
    frame.attrs = rng.choice([{}, {"unit": ("kg", 1)}])
    return frame.iloc[rows, 0] if width == 1 else frame.iloc[rows]


def frame_state(value: Any, state_of: Callable[[Any], Any]) -> Any:
    """Return what a function can observe about a value of pandas or polars."""
    parts: list[Any]
    match value:
        case pd.DataFrame():
            parts = [value.columns, value.index, value.attrs, repr(value.flags)]
            parts += [column.array for _, column in value.items()]
        case pd.Series():
            parts = [value.name, value.index, value.attrs, repr(value.flags), value.array]
        case pd.MultiIndex():
            parts = [list(value.names), list(value.levels), [one.tolist() for one in value.codes]]
        case pd.Index():
            parts = [value.name, getattr(value, "freq", None), value.array]
        case pd.Categorical():
            parts = [value.categories, value.ordered, value.codes.tolist()]
        case pd.api.extensions.ExtensionArray():
            parts = [repr(value.dtype), getattr(value.dtype, "storage", None), list(value)]
        case pd.Timestamp():
            parts = [str(value.asm8), value.unit, value.fold, repr(value.tzinfo)]
        case pl.DataFrame():
            parts = [value.shape, value.get_columns()]
        case pl.Series():
            is_temporal = value.dtype.is_temporal()  # Python's types have no nanoseconds
            parts = [value.name, repr(value.dtype), (value.to_physical() if is_temporal else value).to_list()]
        case _:
            parts = [repr(value), getattr(value, "unit", None)]
    return type(value), state_of(parts)
