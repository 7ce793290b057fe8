"""The exact encoding of arguments, and its agreement with earlier releases."""

import dataclasses
import datetime
import functools
import hashlib
import json
import sys
from pathlib import Path
from typing import Any

import attrs
import numpy
import pydantic
import pytest
from support.key_samples import sample_keys

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.keys.arguments import NoEncodingError, encode_argument
from pycluster.client.patterns.cache.keys.call_keys import CallKeys

RELEASED_KEYS = Path(__file__).parents[5] / "data/cache-keys-0.9.0.json"


def test_keys_equal_those_of_release_0_9_on_python_3_11() -> None:
    assert sample_keys() == json.loads(RELEASED_KEYS.read_text())


def test_every_character_has_the_text_of_python_3_11() -> None:
    """If a new version of Python fails here, add its new characters to `unicode_escapes`."""
    text, _ = encode_argument("".join(map(chr, range(sys.maxunicode + 1))))
    assert hashlib.sha256(text.encode()).hexdigest().startswith("69af9112f202c7c8")


def test_main_module_has_the_same_keys_in_a_spawned_process() -> None:
    def identify(module: str) -> tuple[str, bytes]:
        names: dict[str, Any] = {"__name__": module, "__file__": "app.py"}
        exec("def load(query): ...", names)
        query = dataclasses.make_dataclass("Query", [], frozen=True, module=module)()
        return CallKeys(names["load"], None, ()).identify((query,), {})

    assert identify("__mp_main__") == identify("__main__")


@pytest.mark.parametrize("template", [None, "{value}"])
def test_array_is_identified_by_its_contents_shape_and_type(template: str | None) -> None:
    keys, zeros = CallKeys(lambda value: None, template, ()), numpy.zeros(2_000)
    changed, matrix = zeros.copy(), zeros.reshape(2, -1)
    changed[1_000] = 1
    arrays = [zeros, changed, matrix, numpy.asfortranarray(matrix), zeros.astype("int64"), [zeros], [changed]]
    values = [*arrays, 0.0, numpy.float64(0), numpy.float32(0), numpy.array(0.0)]
    assert len({keys.identify((one,), {}) for one in values}) == len(values)
    assert keys.identify((numpy.zeros(4_000)[::2],), {}) == keys.identify((zeros,), {})
    for refused in (numpy.array([object()]), numpy.ma.array([1], mask=[True])):
        with pytest.raises(UsageError, match="no exact encoding"):
            keys.identify((refused,), {})


class Request(pydantic.BaseModel):
    target: Any


def test_secrets_do_not_appear_in_the_text() -> None:
    for value in (pydantic.SecretStr("hunter2"), Request(target=pydantic.AnyUrl("ftp://a:hunter2@b"))):
        assert "hunter2" not in encode_argument(value)[0]


class Zone(datetime.tzinfo):
    utcoffset = dst = tzname = lambda self, _: None


@pytest.mark.parametrize(
    ("value", "message"),
    [
        (Request(target=[object()]), "type object in Request.target"),
        (Request.model_construct(), "without its field target"),
        (datetime.datetime(2026, 1, 2, tzinfo=Zone()), "memory address"),
    ],
)
def test_error_describes_the_part_without_an_encoding(value: Any, message: str) -> None:
    with pytest.raises(NoEncodingError, match=message):
        encode_argument(value)


@pytest.mark.parametrize("define", [dataclasses.dataclass(frozen=True), attrs.frozen(cache_hash=True)])
def test_memoized_attributes_do_not_change_the_encoding(define: Any) -> None:
    class Query:
        term: str

        @functools.cached_property
        def parsed(self) -> object:
            return object()

    query = define(Query)("a")
    before = encode_argument(query)
    assert query.parsed is query.parsed
    hash(query)
    assert encode_argument(query) == before


@pytest.mark.parametrize("template", [None, "{value}"])
def test_frozendict_is_identified_by_its_class_items_and_order(template: str | None) -> None:
    keys = CallKeys(lambda value: value, template, ())
    values = [frozendict(a=1, b=2), frozendict(b=2, a=1), frozendict(a=1, b=3), {"a": 1, "b": 2}]
    assert len({keys.identify((value,), {}) for value in values}) == len(values)
    assert keys.identify((frozendict(a=1, b=2),), {}) == keys.identify((values[0],), {})
