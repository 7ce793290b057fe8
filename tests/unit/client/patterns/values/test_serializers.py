"""Serializers either round-trip a value exactly or reject it."""

import datetime
import decimal
import http
import uuid
from collections import Counter, defaultdict
from typing import Any, NamedTuple
from unittest import mock
from zoneinfo import ZoneInfo

import pytest
from django.utils.safestring import SafeString
from hypothesis import given
from hypothesis import strategies as st

from pycluster.client.errors import UsageError
from pycluster.client.patterns import JSON, MSGPACK, PICKLE, SerializationError, UnreadableValueError
from pycluster.client.patterns.values.results import _TreeParser
from pycluster.client.patterns.values.serializers import Codec, resolve_serializer

PLAIN = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | st.floats(allow_nan=False) | st.text(),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(), inner, max_size=4),
    max_leaves=10,
)


class Point(NamedTuple):
    x: int


def types(value: Any) -> Any:
    """Return the nested types of a value, to distinguish equal values such as 1 and True."""
    if isinstance(value, dict):
        return {key: types(item) for key, item in value.items()}
    return [type(value), *map(types, value)] if isinstance(value, (list, tuple)) else type(value)


@given(value=PLAIN)
@pytest.mark.parametrize("serializer", [JSON, MSGPACK, PICKLE], ids=["json", "msgpack", "pickle"])
def test_accepted_values_round_trip_with_their_types(serializer: Any, value: Any) -> None:
    codec = Codec(serializer)
    try:
        stored = codec.dumps(value)
    except SerializationError:
        assert serializer is JSON  # infinity
        return
    assert codec.loads(*stored) == value
    assert types(codec.loads(*stored)) == types(value)


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        ({"a": [1, (2, 3)]}, "value['a'][1] is tuple"),
        ({1: "a"}, "a key of value is int"),
        ([float("nan")], "value[0] is nan"),
        ({1, 2}, "value is set"),
        ([datetime.date(2026, 1, 1)], "value[0] is date"),
        ("\udc80", "surrogates"),
        ([Counter("a")], "value[0] is Counter"),
        ({"a": defaultdict(int)}, "value['a'] is defaultdict"),
        (http.HTTPStatus.OK, "value is HTTPStatus"),
        ([SafeString("a")], "value[0] is SafeString"),
    ],
)
def test_json_rejects_lossy_values_and_reports_their_path(value: Any, reason: str) -> None:
    with pytest.raises(SerializationError) as caught:
        JSON.dumps(value)
    assert reason in str(caught.value)
    assert caught.value.value is value


@pytest.mark.parametrize(
    "value",
    [
        (1, (2, "a")),
        {(1, 2): {3}},
        frozenset({1}),
        datetime.datetime(2026, 5, 4, 3, 2, 1, 7, tzinfo=datetime.UTC),
        datetime.datetime(2026, 10, 25, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"), fold=1),
        datetime.date(2026, 5, 4),
        datetime.time(3, 2),
        datetime.timedelta(days=-1, microseconds=1),
        decimal.Decimal("1.10"),
        uuid.UUID(int=7),
    ],
)
def test_msgpack_round_trips_extended_python_types(value: Any) -> None:
    restored = MSGPACK.loads(MSGPACK.dumps(value))
    assert restored == value
    assert type(restored) is type(value)
    assert repr(restored) == repr(value)  # equal datetimes may have different time zones


def test_msgpack_rejects_lossy_values() -> None:
    with pytest.raises(SerializationError, match="Point"):
        MSGPACK.dumps([Point(1)])
    with pytest.raises(SerializationError):
        MSGPACK.dumps(2**70)
    with pytest.raises(SerializationError, match=r"time zone .* would be lost"):
        MSGPACK.dumps([datetime.time(1, tzinfo=ZoneInfo("Europe/Berlin"))])


def test_pickle_error_includes_the_cause() -> None:
    with pytest.raises(SerializationError, match="lambda"):
        PICKLE.dumps(lambda: None)


def test_bytes_are_stored_without_serialization() -> None:
    assert Codec(JSON).dumps(b"\xff\x00") == (ord("b"), b"\xff\x00")


def test_codec_decodes_pickle_only_if_configured() -> None:
    assert Codec(JSON).loads(*Codec(MSGPACK).dumps([1])) == [1]
    pickled = Codec(PICKLE).dumps([1])
    with pytest.raises(UnreadableValueError, match="pickle"):
        Codec(MSGPACK).loads(*pickled)
    assert Codec(PICKLE).loads(*pickled) == [1]


def test_corrupt_payload_raises_unreadable_value_error() -> None:
    for serializer in (JSON, MSGPACK, PICKLE):
        with pytest.raises(UnreadableValueError):
            Codec(serializer).loads(serializer.code[0], b"\xc1{")


def test_serializer_code_must_be_one_byte() -> None:
    class LongCodeSerializer:
        code = b"xy"
        dumps = loads = staticmethod(bytes)

    with pytest.raises(UsageError, match="one byte"):
        Codec(LongCodeSerializer())


def test_serializer_can_be_selected_by_name() -> None:
    assert (resolve_serializer("pickle"), resolve_serializer(MSGPACK)) == (PICKLE, MSGPACK)
    for invalid in ("yaml", 7, None):
        with pytest.raises(UsageError, match="json, msgpack, pickle or a Serializer"):
            resolve_serializer(invalid)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    "outcomes",
    [[TimeoutError, (int, ())], [TimeoutError, KeyError, KeyError], [KeyError, TimeoutError, KeyError]],
)
def test_exception_from_a_signal_handler_is_not_reported_as_invalid_data(outcomes: list[Any]) -> None:
    convert = mock.Mock()
    calls: list[Any] = [
        lambda: Codec(mock.Mock(code=b"x", loads=convert)).loads(ord("x"), b""),
        lambda: PICKLE.dumps(type("Value", (), {"__reduce__": convert})()),
        lambda: _TreeParser(convert).parse(ord("j"), b"{}"),
    ]
    for call in calls:
        convert.side_effect = outcomes
        with pytest.raises(TimeoutError):
            call()
