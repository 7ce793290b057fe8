"""Common results come back exactly, and neither their classes nor corrupt data endanger a reader."""

import functools
import json
import threading
import time
import uuid
from collections import OrderedDict
from dataclasses import dataclass
from typing import Any

import numpy as np
import pydantic
import pytest
import sqlalchemy
from unit.client.patterns.values.oracle import state_of
from unit.client.patterns.values.ordinary_results import CASES, Box, Finalized, Link, Pickled, Point, Words
from unit.client.patterns.values.test_results import store

from pycluster.client.patterns import JSON, MSGPACK, SerializationError, UnreadableValueError
from pycluster.client.patterns.values.classes import class_tag
from pycluster.client.patterns.values.results import ResultCodec, load_plain
from pycluster.client.patterns.values.serializers import Codec
from pycluster.client.patterns.values.state_writer import COLUMN_LENGTH_MIN

HUGE = {"$": "builtins.range", "$parts": [0, 2**50, 1]}
NOTHING = Words("")


@dataclass
class WithSentinel:
    def __post_init__(self) -> None:
        self.words = NOTHING if isinstance(NOTHING, Words) else None


@dataclass
class WithLock:
    def __post_init__(self) -> None:
        self.lock = threading.Lock()


@dataclass
class FinalizedBox(Box[int]):
    def __del__(self) -> None:
        self.item = 0


@dataclass
class Reflective[T]:
    @property
    def item_type(self) -> Any:
        return self.__orig_class__.__args__[0]  # type: ignore[attr-defined]


WITH_ATTRIBUTE = OrderedDict(a=1)
vars(WITH_ATTRIBUTE)["unit"] = "kg"


class Plugin(pydantic.BaseModel):
    run: pydantic.ImportString[Any]


class Memoizing(Pickled):
    @functools.cached_property
    def _hash(self) -> int:
        return hash(self.text)

    def __hash__(self) -> int:
        return self._hash


@pytest.mark.parametrize("name", CASES)
def test_ordinary_result_round_trips(name: str) -> None:
    try:
        hint, value = CASES[name]()
    except ImportError as exc:
        pytest.skip(f"needs the `dev` extra: {exc}")
    for serializer in (JSON, MSGPACK):
        for result in (value, [value] * COLUMN_LENGTH_MIN):
            entry = store(hint, result, serializer)
            assert state_of(ResultCodec(hint).loads(Codec(serializer), entry)) == state_of(result)
            assert type(load_plain(entry)) in (dict, list, tuple)


@pytest.mark.parametrize(
    "array", [np.arange(6, dtype=">i2").reshape(2, 3).T, np.array(0.5), np.array(["a"]), np.array([])]
)
def test_array_round_trips(array: Any) -> None:
    restored = ResultCodec().loads(Codec(JSON), entry := store(Any, array))
    assert (repr(restored), restored.strides, restored.flags.writeable) == (repr(array), array.strides, True)
    assert load_plain(entry) == array.tolist()


class AttributeDict(dict[str, Any]):
    def __init__(self) -> None:
        self.__dict__ = self


@pytest.mark.parametrize(
    ("hint", "value", "reason"),
    [
        (Plugin, Plugin(run="json.dumps"), "value.run is function, which is code"),
        (WithSentinel, WithSentinel(), r"value.words is \S+, which is compared by identity"),
        (WithLock, WithLock(), r"value.lock is \S+, which has state outside its attributes"),
        (Box, FinalizedBox(1), "has a finalizer, so an annotation must name"),
        (Memoizing, {Memoizing("a")}, "has memoized its hash"),
        (Reflective, Reflective[int](), "reads its type arguments"),
        (time.struct_time, time.gmtime(0), "has state outside its attributes"),
        (AttributeDict, AttributeDict(), "is its own `__dict__`"),
        (Any, WITH_ATTRIBUTE, "has the additional attribute unit"),
        (Any, np.array([None]), "holds objects"),
    ],
)
def test_result_that_cannot_be_copied_is_refused(hint: Any, value: Any, reason: str) -> None:
    with pytest.raises(SerializationError, match=reason):
        store(hint, value)


@pytest.mark.parametrize("safety", uuid.SafeUUID)
def test_uuid_keeps_its_safety(safety: uuid.SafeUUID) -> None:
    restored = ResultCodec().loads(Codec(JSON), store(Any, uuid.UUID(int=7, is_safe=safety)))
    assert (restored, restored.is_safe) == (uuid.UUID(int=7), safety)


@pytest.mark.parametrize("count", [1, COLUMN_LENGTH_MIN])
def test_sqlalchemy_rows_are_stored_as_dicts_only(count: int) -> None:
    table = sqlalchemy.Table("users", sqlalchemy.MetaData(), sqlalchemy.Column("id", sqlalchemy.Integer))
    engine = sqlalchemy.create_engine("sqlite://")
    with engine.connect() as connection:
        table.create(connection)
        connection.execute(table.insert(), [{"id": number} for number in range(count)])
        rows = connection.execute(sqlalchemy.select(table, sqlalchemy.literal(1).label("one"))).all()
    engine.dispose()
    dicts = [dict(row._mapping) for row in rows]
    for serializer in (JSON, MSGPACK):
        entry = store(Any, dicts, serializer)
        assert state_of(ResultCodec().loads(Codec(serializer), entry)) == state_of(dicts)
        assert state_of(load_plain(entry)) == state_of([{"id": number, "one": 1} for number in range(count)])
    for refused in (rows, rows[0]._mapping):
        with pytest.raises(SerializationError, match=r"convert it to .* a dict, or, .*pickle"):
            store(Any, refused)


def test_hit_does_not_run_the_code_that_derives_an_attribute(monkeypatch: pytest.MonkeyPatch) -> None:
    entry = store(Link, Link("a b"))
    monkeypatch.setattr(Words, "__init__", lambda *_: pytest.fail("a constructor ran"))
    assert ResultCodec(Link).loads(Codec(JSON), entry).words.words == ["a", "b"]


@pytest.mark.parametrize(
    "tree",
    [
        {"$": class_tag(Finalized), "name": "a class that no code of `Box` names"},
        {"$": class_tag(Box), "$count": 2**50, "$slots": {}},
        {"$": class_tag(Box), "$count": 2**50, "$slots": {}, "$columns": HUGE},
        {"$": class_tag(Point), "$base": HUGE},
        {"$": "builtins.tuple", "$parts": [HUGE]},
        {"$": "builtins.dict", "$parts": [HUGE, HUGE]},
        {"$": "builtins.bytearray", "$parts": [2**50]},
        {"$": "fractions.Fraction", "$parts": ["1e999999999"]},
        {"$": "decimal.Decimal", "$columns": [HUGE]},
        {"$": "lists", "$columns": [HUGE]},
        {"$": "sets", "$names": [HUGE], "$columns": [0]},
    ],
)
def test_corrupt_result_is_unreadable_before_it_fills_the_memory(tree: Any) -> None:
    entry = store(Box | Point, Box(1))
    entry.raw = entry.raw[: entry.body_offset] + json.dumps(tree).encode()
    with pytest.raises(UnreadableValueError) as caught:
        ResultCodec(Box | Point).loads(Codec(JSON), entry)
    assert not isinstance(caught.value.__cause__, MemoryError)
