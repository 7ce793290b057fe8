"""A result is a miss for a release whose classes differ, and a hit for another process of its own release."""

import datetime
import pickle
import re
import sys
import types
from typing import Any

import pytest
from unit.client.patterns.values.oracle import state_of

from pycluster.client.patterns import JSON, PICKLE, SerializationError
from pycluster.client.patterns.cache.loading.failures import (
    decode_absent_error,
    decode_failure,
    encode_absent_error,
    encode_failure,
)
from pycluster.client.patterns.errors import LoadFailedError, OutdatedResultError
from pycluster.client.patterns.values.envelope import FLAG_ERROR, Entry, pack_envelope, parse_if_value
from pycluster.client.patterns.values.results import UNANNOTATED, codec_of_loader
from pycluster.client.patterns.values.serializers import Codec, Serializer
from pycluster.client.patterns.values.values import ValueCodec

PRELUDE = """
import typing
from dataclasses import dataclass
@dataclass
class Base: pass
@dataclass
class Changed(Base):
    <<pass//added: int = 1>>
@dataclass
class Same: pass
"""
"""``<<old//new>>`` marks the difference between two releases."""
RELEASES = {
    "undefined container": "def load() -> Sequence[Changed]: return [Changed()]",
    "undefined module": "def load() -> abc.Mapping[int, Changed]: return {1: Changed()}",
    "undefined in a string": "def load() -> 'Sequence[Changed | Other]': return [Changed()]",
    "undefined in a union": "def load() -> list[Other | Changed | None]: return [Changed()]",
    "undefined literal": "def load() -> Literal['a b'] | Changed: return Changed()",
    "undefined in an alias": "type Many = Sequence[Changed]\ndef load() -> Many: return [Changed()]",
    "undefined in a field": """
class Row(typing.TypedDict): a: <<int//str>>
@dataclass
class Page: rows: Sequence[Row]
def load() -> Page: return Page([])""",
    "assigned attribute": """
@dataclass
class User:
    def __post_init__(this): <<pass//this.added = 1>>
def load() -> User: return User()""",
    "frozen attribute": """
@dataclass(frozen=True)
class User:
    def __post_init__(self): <<pass//object.__setattr__(self, "added", 1)>>
def load() -> User: return User()""",
    "required key": """
class User(typing.TypedDict, total=<<False//True>>): name: str
def load() -> User: return {<<//"name": "ada">>}""",
    "subclass": "def load() -> Base: return Changed()",
    "container": "def load() -> <<list[Same]//dict[int, Same]>>: return <<[Same()]//{1: Same()}>>",
    "added container": "def load() -> <<Same//list[Same]>>: return <<Same()//[Same()]>>",
}


@pytest.fixture(autouse=True)
def remove_module(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "release", types.ModuleType("release"))


def deploy(source: str, number: int) -> Any:
    module = sys.modules["release"] = types.ModuleType("release")
    exec(re.sub("<<(.*?)//(.*?)>>", lambda found: found[number], PRELUDE + source), vars(module))
    return module.load


def store(load: Any, serializer: Serializer) -> Entry:
    return ValueCodec(Codec(serializer)).encode_result(codec_of_loader(load, None), load(), 1, 1, b"", 0)


def check_deploy(source: str, serializer: Serializer) -> None:
    entry = store(deploy(source, 1), serializer)
    load = deploy(source, 1)
    assert state_of(codec_of_loader(load, None).loads(Codec(serializer), entry)) == state_of(load())
    with pytest.raises(OutdatedResultError):
        codec_of_loader(deploy(source, 2), None).loads(Codec(serializer), entry)


@pytest.mark.parametrize("serializer", [JSON, PICKLE], ids=["json", "pickle"])
@pytest.mark.parametrize("name", RELEASES)
def test_changed_result_is_a_miss(name: str, serializer: Serializer) -> None:
    check_deploy(RELEASES[name], serializer)


@pytest.mark.parametrize(
    "source",
    [
        "load = lambda: {'a': [Changed()]}",
        "class Meta(type): pass\nclass Kind(Changed, metaclass=Meta): pass\nload = lambda: Kind()",
        "def load() -> Undefined: return Changed()",
        "class <<Old//New>>(str): pass\nload = lambda: <<Old//New>>()",
    ],
)
def test_pickle_records_the_classes_that_no_annotation_names(source: str) -> None:
    check_deploy(source, PICKLE)
    load = deploy(source, 1)
    assert pickle.loads(store(load, PICKLE).payload()) == load()


def pickle_of_earlier_release(value: Any, cost_us: int) -> Entry:
    raw = pack_envelope(PICKLE.dumps(value), code=PICKLE.code[0], fresh_until_ms=1, cost_us=cost_us)
    entry = parse_if_value(raw)
    assert entry is not None
    return entry


def test_earlier_loaders_pickle_is_a_miss_only_if_it_has_application_classes() -> None:
    typed, plain = deploy("load = lambda: {'a': [Changed()]}", 1)(), {"a": (datetime.date(2026, 1, 2), {1})}
    with pytest.raises(OutdatedResultError):
        UNANNOTATED.loads(Codec(PICKLE), pickle_of_earlier_release(typed, cost_us=1))
    assert UNANNOTATED.loads(Codec(PICKLE), pickle_of_earlier_release(typed, cost_us=0)) == typed
    assert UNANNOTATED.loads(Codec(PICKLE), pickle_of_earlier_release(plain, cost_us=1)) == plain


def test_pickle_without_recorded_classes_is_a_hit_for_both_releases() -> None:
    load = deploy("load = lambda: [Same, 1]", 1)
    entry = store(load, PICKLE)
    assert not entry.flags
    assert UNANNOTATED.loads(Codec(PICKLE), entry) == pickle.loads(entry.payload()) == load()


@pytest.mark.parametrize("error", ["Missing()", "Subclass()", "KeyError(Missing())"])
def test_exception_whose_class_has_changed_is_not_rebuilt(error: str) -> None:
    source = f"""
class Missing(LookupError):
    def __init__(self): <<pass//self.status = 404>>
class Subclass(Missing): pass
load = lambda: {error}"""
    raised = deploy(source, 1)()
    stored, message = encode_absent_error(raised, (LookupError,)), encode_failure(raised)
    kind = type(deploy(source, 1)())
    assert type(decode_absent_error(stored, (LookupError,))) is type(decode_failure(message)) is kind
    deploy(source, 2)
    with pytest.raises(OutdatedResultError):
        decode_absent_error(stored, (LookupError,))
    assert isinstance(decode_failure(message), LoadFailedError)


def test_cached_exception_has_a_fingerprint_even_without_a_version() -> None:
    stored = encode_absent_error(KeyError(), (KeyError,))
    entry = ValueCodec(Codec(PICKLE)).encode_result(UNANNOTATED, stored, 1, 1, b"", FLAG_ERROR)
    assert entry.fingerprint
    assert UNANNOTATED.loads(Codec(PICKLE), entry) == stored


def test_batch_loader_with_an_undefined_mapping_agrees_with_a_single_loader() -> None:
    load = deploy("def load() -> Mapping[int, Same]: ...\ndef one() -> Same | None: ...", 1)
    expected = codec_of_loader(sys.modules["release"].one, None).fingerprint
    assert codec_of_loader(load, None, many=True).fingerprint == expected != b""


@pytest.mark.parametrize(
    ("source", "advice"),
    [
        ("def load() -> list[models.Base]: return [Changed()]", "`models.Base`.*outside `if TYPE_CHECKING`"),
        ("load = lambda: Same()", "replace a lambda with `functools.partial` or a named function"),
    ],
)
def test_refusal_explains_why_no_annotation_counts(source: str, advice: str) -> None:
    with pytest.raises(SerializationError, match=advice):
        store(deploy(source, 1), JSON)
