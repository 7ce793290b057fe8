"""Arguments that a function can tell apart never share a result, and keys are the same in every process."""

import collections
import dataclasses
import datetime
import decimal
import enum
import fractions
import json
import os
import random
import subprocess
import sys
import uuid
import zoneinfo
from pathlib import PurePosixPath
from typing import Any

import attrs
import pydantic
import pytest
from django.utils.datastructures import MultiValueDict
from django.utils.safestring import SafeString

from pycluster.client.patterns.cache.keys.call_keys import CallKeys
from pycluster.client.patterns.cache.keys.key_templates import BatchKeys

SEEDS = range(3)
CALLS_PER_SEED = 600


class Level(enum.IntEnum):
    LOW = 1


class Letter(enum.StrEnum):
    A = "a"


class Group(enum.Enum):
    VOWELS = frozenset("aeiou")
    UNSET = object()


class Tagged(str):
    tag: Any


@dataclasses.dataclass
class Scoped:
    value: Any
    scope: dataclasses.InitVar[Any] = None

    def __post_init__(self, scope: Any) -> None:
        self.hidden = scope


@attrs.frozen
class Slotted:
    value: Any = attrs.field(repr=False)


class Model(pydantic.BaseModel, extra="allow"):
    value: Any = pydantic.Field(default=None, repr=False)
    _private: Any = None


Single = collections.namedtuple("Single", "value")
NOON = datetime.datetime(2026, 1, 2, 12)
# Few values, of which many are equal or have the same text, so that near misses are frequent.
SCALARS = (
    *(1, True, 1.0, "1", "True", "1.0", b"1", "b'1'", Level.LOW, decimal.Decimal(1), fractions.Fraction(1)),
    *(None, "None", 0.0, -0.0, "", ":", "1:", ":1", "[1]", "1,1", "a", Letter.A, SafeString("a")),
    *(PurePosixPath("a"), uuid.UUID(int=1), str(uuid.UUID(int=1)), decimal.Decimal("1.0"), *Group),
    *(NOON, NOON.replace(fold=1), NOON.date(), "2026-01-02", "x" * 300, "x" * 299 + "y"),
    *(NOON.replace(tzinfo=zone) for zone in (datetime.UTC, zoneinfo.ZoneInfo("Europe/London"))),
    *("\U0001fae8", "\\U0001fae8", pydantic.SecretStr("a"), pydantic.SecretStr("1")),
    *(pydantic.HttpUrl("https://example.org/"), "https://example.org/"),
)


def generate(rng: random.Random, scalars: list[Any], depth: int) -> Any:
    if not depth or rng.random() < 0.3:
        return rng.choice(scalars)
    one, other = (generate(rng, scalars, depth - 1) for _ in range(2))
    items = [one, other][: rng.randrange(3)]
    pairs = dict(zip(rng.sample("ab", 2), items, strict=False))
    tagged, private = Tagged("a"), Model()
    tagged.tag = private._private = one
    members = rng.sample(scalars, 2)
    return rng.choice(
        [
            *(items, tuple(items), Single(one), set(members), frozenset(members), dict.fromkeys(members)),
            *(pairs, collections.OrderedDict(pairs), MultiValueDict({"a": items}), tagged),
            *(collections.defaultdict(factory, pairs) for factory in (list, int)),
            *(Scoped(one), Scoped(1, one), Slotted(one), Model(), Model(value=one), Model(**pairs), private),
        ]
    )


def calls(seed: int) -> list[tuple[Any, Any]]:
    rng = random.Random(seed)
    pool = list(SCALARS)
    found = [(one, 1) for one in pool] + [(one, other) for one in ("1:", "1") for other in ("1", ":1")]
    while len(found) < CALLS_PER_SEED:
        start = rng.randrange(len(pool) - 2)
        found += [(generate(rng, pool[start : start + 3], 2), 1) for _ in range(20)]
    return found


def observe(value: Any) -> Any:
    """Return everything that a function can find out about a value, except for identities and set order."""
    state: Any
    match value:
        case enum.Enum():
            state = value.name
        case pydantic.SecretStr():
            state = value.get_secret_value()
        case Model():
            state = observe([value.value, value.model_extra, value.model_fields_set, value._private])
        case Scoped() | Tagged():
            state = observe(vars(value))
        case Slotted():
            state = observe(value.value)
        case dict():
            state = getattr(value, "default_factory", None), observe(list(dict.items(value)))
        case set() | frozenset():
            state = frozenset(map(observe, value))
        case list() | tuple():
            state = tuple(map(observe, value))
        case _:
            state = repr(value)
    return type(value), state


def function(first: Any, second: Any) -> None: ...


def identities(seed: int, template: str | None) -> list[tuple[str, str]]:
    """Return the key and the variant of each call."""
    if template and "{0" in template:
        batch = BatchKeys("", template, ())
        found = [(key, tags.variant) for key, tags in map(batch.identify, calls(seed))]
    else:
        keys = CallKeys(function, template, ())
        found = [keys.identify(call, {}) for call in calls(seed)]
    return [(key, variant.decode()) for key, variant in found]


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("template", [None, "{first}:{second}", "{0[0]}:{0[1]}"])
def test_calls_share_a_result_exactly_if_their_arguments_are_indistinguishable(
    seed: int, template: str | None
) -> None:
    observed_by_identity, identity_by_observed = dict[Any, Any](), dict[Any, Any]()
    for call, identity in zip(calls(seed), identities(seed, template), strict=True):
        observed = observe(call)
        assert observed_by_identity.setdefault(identity, observed) == observed
        assert identity_by_observed.setdefault(observed, identity) == identity
    assert len({key for key, _ in observed_by_identity}) < len(observed_by_identity) < CALLS_PER_SEED


def all_identities() -> str:
    return json.dumps([identities(0, template) for template in (None, "{first}:{second}")])


@pytest.mark.extended
@pytest.mark.parametrize("hash_seed", ["1", "2"])
def test_keys_and_variants_are_the_same_in_another_process(hash_seed: str) -> None:
    program = f"import {__name__} as module; print(module.all_identities())"
    environment = os.environ | {"PYTHONHASHSEED": hash_seed, "PYTHONPATH": os.pathsep.join(sys.path)}
    output = subprocess.check_output([sys.executable, "-c", program], env=environment, text=True)
    assert json.loads(output) == json.loads(all_identities())
