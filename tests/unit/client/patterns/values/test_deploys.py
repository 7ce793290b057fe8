"""A result is a miss for a release whose classes differ, and a hit for another process of its own release."""

import pickle
import re
import sys
import types
from typing import Any

import pytest
from unit.client.patterns.values.oracle import state_of

from pycluster.client.patterns import JSON, PICKLE, SerializationError
from pycluster.client.patterns.errors import OutdatedResultError
from pycluster.client.patterns.values.envelope import Entry
from pycluster.client.patterns.values.results import codec_of_loader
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
