"""The values of pandas and polars are exact arguments and results, or are refused."""

import datetime
import random
import re
import subprocess
import sys
import types
import zoneinfo
from dataclasses import dataclass
from typing import Any

import numpy as np
import pandas as pd
import polars as pl
import pytest
import pytz
from unit.client.patterns.values.frames import (
    BERLIN,
    INDEXES,
    PANDAS_COLUMNS,
    POLARS_COLUMNS,
    SCALARS,
    random_frame,
)
from unit.client.patterns.values.oracle import state_of

from pycluster.client.patterns import JSON, MSGPACK, SerializationError, UnreadableValueError
from pycluster.client.patterns.cache.keys.arguments import encode_argument, has_encoding
from pycluster.client.patterns.values.comparison import has_same_content
from pycluster.client.patterns.values.envelope import Entry
from pycluster.client.patterns.values.results import ResultCodec
from pycluster.client.patterns.values.serializers import Codec, Serializer
from pycluster.client.patterns.values.state_writer import COLUMN_LENGTH_MIN
from pycluster.client.patterns.values.values import ValueCodec

PRICES = pd.DataFrame({"price": [3.0, 4.5], "count": [1, 2], "tax": [0.5, 0.25]})
VALUES = [
    *(*SCALARS, *(index() for index in INDEXES), *POLARS_COLUMNS),
    *(pd.Series(one, dtype=one.dtype) for one in PANDAS_COLUMNS),
    pd.DataFrame({at: pd.Series(one, dtype=one.dtype) for at, one in enumerate(PANDAS_COLUMNS)}),
    pl.DataFrame({str(at): one for at, one in enumerate(POLARS_COLUMNS)}),
    *(
        pd.DataFrame(),
        pl.DataFrame(),
        pl.Series("^a$", [1]),
        PRICES,
        PRICES.set_flags(allows_duplicate_labels=False),
    ),
    *(PRICES.rename(columns={"tax": "fee"}), PRICES[["tax", "count", "price"]], PRICES.iloc[:0]),
]


@dataclass
class Report:
    table: pd.DataFrame
    created: pd.Timestamp


class OwnFrame(pd.DataFrame):  # type: ignore[misc]
    pass


class OwnTimedelta(pd.Timedelta):  # type: ignore[misc]
    pass


@dataclass
class ReadOnlyDict:
    __dict__ = property(lambda _: {"a": 1})


def store(value: Any, hint: Any = Any, serializer: Serializer = JSON) -> Entry:
    return ValueCodec(Codec(serializer), None).encode_result(ResultCodec(hint), value, 0, 1, b"", 0)


def hit(value: Any, hint: Any = Any, serializer: Serializer = JSON) -> Any:
    return ResultCodec(hint).loads(Codec(serializer), store(value, hint, serializer))


def with_attribute(table: Any) -> Any:
    table.source = "shop"
    return table


@pytest.mark.parametrize("serializer", [JSON, MSGPACK], ids=["json", "msgpack"])
def test_hit_has_the_same_values_dtypes_and_labels(serializer: Serializer) -> None:
    for value in [*VALUES, *([one] * COLUMN_LENGTH_MIN for one in (pd.NA, SCALARS[6], PRICES))]:
        assert state_of(hit(value, Any, serializer)) == state_of(value)


def test_annotation_may_name_the_types() -> None:
    report = Report(PRICES, pd.Timestamp(1))
    assert state_of(hit(report, Report)) == state_of(report)


def test_hit_can_be_modified() -> None:
    frame = pd.DataFrame({at: pd.Series(one, dtype=one.dtype) for at, one in enumerate(PANDAS_COLUMNS)})
    copy, series = hit(frame), hit(PRICES["price"])
    for position in range(frame.shape[1]):
        copy.iloc[1:2, position] = frame.iloc[:1, position].array
    series.iloc[0] = 7
    assert (copy.iloc[1, 0], series.iloc[0]) == (1, 7)


@pytest.mark.parametrize("count", [30, pytest.param(600, marks=pytest.mark.extended)])
def test_arguments_share_a_result_exactly_if_they_are_indistinguishable(count: int) -> None:
    rng, states = random.Random(count), dict[Any, Any]()
    for value in [*VALUES, *(random_frame(rng) for _ in range(count))]:
        encoding, state, copy = encode_argument(value), state_of(value), hit(value)
        assert states.setdefault(encoding, state) == state == state_of(copy)
        assert encode_argument(copy) == encoding


def test_layout_in_memory_changes_neither_the_key_nor_a_verified_hit() -> None:
    masked, words = pd.array([5, 1]), pl.Series(["a" * 20, "b" * 20, "c"])
    masked[0] = None
    for one, other in [
        (PRICES, pd.concat([PRICES[name] for name in PRICES], axis=1)),
        (pd.Series(masked), pd.Series([None, 1], dtype="Int64")),
        (words[1:], pl.concat([pl.Series(["b" * 20]), pl.Series(["c"])], rechunk=False)),
        (pl.Series([5, 1]).scatter(0, None), pl.Series([None, 1])),
    ]:
        assert encode_argument(one) == encode_argument(other)
        assert has_same_content(one, other)
        assert not has_same_content(one, other[::-1])


def test_key_does_not_depend_on_the_codes_of_polars_categories() -> None:
    def key(*words: str) -> Any:
        return encode_argument(pl.Series([list(words)], dtype=pl.List(pl.Categorical("codes"))).list.tail(1))

    assert key("a") == key("b", "a") != key("b")


@pytest.mark.parametrize(
    ("value", "message"),
    [
        (pd.DataFrame({"a": [1, object()]}), "value['a'].iloc[1] is object"),
        (pd.DataFrame({"a": pd.arrays.SparseArray([1])}), "value['a'].array is pandas.arrays.SparseArray"),
        (pd.DataFrame({"a": pd.DatetimeIndex([0], tz="dateutil/Europe/Paris")}), "tzfile"),
        (with_attribute(PRICES.copy()), "additional attribute source"),
        (OwnFrame(PRICES), "OwnFrame"),
        (pd.offsets.CDay(calendar=np.busdaycalendar("1010000")), "NumPy calendar"),
        (pl.DataFrame({"a": pl.Series([object()], dtype=pl.Object)}), "column of dtype Object"),
        (with_attribute(pl.Series([1])), "additional attribute source"),
    ],
    ids=lambda one: one if isinstance(one, str) else "",
)
def test_inexact_value_is_refused(value: Any, message: str) -> None:
    with pytest.raises(SerializationError, match=re.escape(message)):
        store(value, pd.DataFrame)
    assert not has_encoding(value)


def test_value_that_a_hit_could_not_read_is_not_stored() -> None:
    with pytz.open_resource("UTC") as file:
        zone = zoneinfo.ZoneInfo.from_file(file, key="Nowhere")
    numbered = types.SimpleNamespace()
    vars(numbered)[1] = 1  # type: ignore[index]
    for value in (OwnTimedelta(1), ReadOnlyDict(), zone, numbered):
        for result in (value, [value] * COLUMN_LENGTH_MIN):
            with pytest.raises(SerializationError, match="a hit could not rebuild"):
                store(result, type(value))


def test_timestamp_in_a_gap_of_its_time_zone_is_refused() -> None:
    with pytest.raises(SerializationError, match="does not exist in its time zone"):
        store(pd.Timestamp(datetime.datetime(2026, 3, 29, 2, 30, tzinfo=BERLIN)))


def test_rows_that_polars_has_filtered_out_are_not_stored() -> None:
    names = pl.Series([f"customer number {number}" for number in range(50)])
    assert b"number 49" not in store(names.head(49)).raw


def test_get_returns_lists_and_dicts() -> None:
    values = ValueCodec(Codec(JSON))
    assert values.decode(store(PRICES)) == PRICES.to_dict("split")
    assert values.decode(store(pl.DataFrame({"a": [1, None]}))) == {"a": [1, None]}
    for value in VALUES:
        assert type(values.decode(store(value))) in (dict, list, str, types.NoneType)


@pytest.mark.parametrize("value", [PRICES, pl.DataFrame({"a": [1]})], ids=["pandas", "polars"])
def test_truncated_frame_is_unreadable(value: Any) -> None:
    entry = store(value)
    with pytest.raises(UnreadableValueError):
        ResultCodec().loads(Codec(JSON), Entry(entry.raw[:-9], entry.flags, entry.code, 0, 1, b""))


@pytest.mark.extended
@pytest.mark.parametrize("library", ["pandas", "polars"])
def test_first_hit_of_a_process_imports_only_the_library_of_its_value(library: str) -> None:
    entry = store(sys.modules[library].DataFrame({"a": [1, 2]}))
    program = f"""if True:
        import sys
        from pycluster.client.patterns.values import envelope, results, serializers
        entry = envelope.Entry({entry.raw!r}, {entry.flags}, {entry.code}, 0, 1, b"")
        frame = results.UNANNOTATED.loads(serializers.Codec(serializers.JSON), entry)
        print(frame["a"].sum(), *sys.modules.keys() & {{"pandas", "polars"}})
    """
    assert subprocess.check_output([sys.executable, "-c", program], text=True).split() == ["3", library]


@pytest.mark.parametrize("value", [pl.LazyFrame({"a": [1]}), pd.DataFrame({"a": pd.arrays.SparseArray([1])})])
def test_unsupported_library_type_is_not_blamed_on_the_annotation(value: Any) -> None:
    with pytest.raises(SerializationError, match="not a supported type of its library; convert it"):
        store(value, pd.DataFrame)
