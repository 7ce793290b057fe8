"""Key names are grouped into the patterns that a person would write."""

import random
import string
import uuid
from collections.abc import Callable, Iterable

import pytest

from pycluster.client.patterns.cache.loading.load_locks import wakeup_key
from pycluster.client.patterns.values.envelope import LoadLock
from pycluster.supervisor.metrics.usage.patterns import PatternMatcher, find_patterns


def text(rng: random.Random, alphabet: str = string.ascii_lowercase, length: int = 7) -> str:
    return "".join(rng.choices(alphabet, k=length))


def md5(rng: random.Random) -> str:
    return rng.randbytes(16).hex()


def session_id(rng: random.Random) -> str:
    return text(rng, string.ascii_lowercase + string.digits, 32)


def number(rng: random.Random) -> int:
    return rng.randrange(1_000_000)


VIEWS = ":1:views.decorators.cache"
GENERATORS: dict[str, Callable[[random.Random], str]] = {
    f"{VIEWS}.cache_page..GET.*": lambda rng: f"{VIEWS}.cache_page..GET.{md5(rng)}.{md5(rng)}.en-us.UTC",
    f"{VIEWS}.cache_header..*": lambda rng: f"{VIEWS}.cache_header..{md5(rng)}.en-us.UTC",
    ":1:django.contrib.sessions.cache*": lambda rng: f":1:django.contrib.sessions.cache{session_id(rng)}",
    ":1:django.contrib.sessions.cached_*": lambda rng: (
        f":1:django.contrib.sessions.cached_db{session_id(rng)}"
    ),
    ":1:template.cache.sidebar.*": lambda rng: f":1:template.cache.sidebar.{md5(rng)}",
    "celery-task-meta-*": lambda rng: f"celery-task-meta-{uuid.UUID(int=rng.getrandbits(128))}",
    "session:*": lambda rng: f"session:{text(rng, string.ascii_letters + string.digits + '-_', 22)}",
    "user:*:profile": lambda rng: f"user:{number(rng)}:profile",
    "user:*:cart": lambda rng: f"user:{number(rng)}:cart",
    "member:*:avatar": lambda rng: f"member:{text(rng)}:avatar",
    "{order:*}:lines": lambda rng: f"{{order:{number(rng)}}}:lines",
    "shop.views.price:*": lambda rng: f"shop.views.price:{number(rng) - 500_000}",
    "shop.views.search:*": lambda rng: f"shop.views.search:'{text(rng)} {text(rng)}',{rng.randrange(3)},None",
    "shop.Catalog.page:*": lambda rng: f"shop.Catalog.page:'en-us',{number(rng)}",
    "rate:*": lambda rng: f"rate:10.0.{rng.randrange(256)}.{rng.randrange(256)}:{number(rng)}",
    "v2:item:*": lambda rng: f"v2:item:{number(rng)}",
    "posts/*/comments": lambda rng: f"posts/{number(rng)}/comments",
    "key*": lambda rng: f"key{number(rng)}",
    "\x00\udcff:*": lambda rng: f"\x00\udcff:{number(rng)}",
}


def patterns_of(names: Iterable[str], **heavy: float) -> dict[str, str]:
    distinct = set(names)
    return find_patterns({name: 1 / len(distinct) for name in distinct} | heavy)


@pytest.mark.parametrize("count", [20, 1_000])
@pytest.mark.parametrize("pattern", GENERATORS, ids=ascii)
def test_keys_of_one_kind_get_one_pattern(pattern: str, count: int) -> None:
    rng = random.Random(1)
    assert {*patterns_of(GENERATORS[pattern](rng) for _ in range(count)).values()} == {pattern}


def test_mixed_keys_get_the_patterns_of_their_kinds() -> None:
    rng = random.Random(2)
    expected = {generate(rng): pattern for pattern, generate in GENERATORS.items() for _ in range(500)}
    assert {(expected[name], found) for name, found in patterns_of(expected).items()} == {
        (pattern, pattern) for pattern in GENERATORS
    }


@pytest.mark.parametrize(
    "generate",
    [
        md5,
        text,
        session_id,
        lambda rng: str(uuid.UUID(int=rng.getrandbits(128))),
        lambda rng: f"{number(rng)}:{number(rng)}",
        lambda rng: rng.randbytes(16).decode(errors="surrogateescape"),
    ],
)
def test_keys_without_a_common_prefix_stay_together(generate: Callable[[random.Random], str]) -> None:
    rng = random.Random(3)
    found = [*patterns_of(generate(rng) for _ in range(10_000)).values()]
    assert found.count("*") > 0.98 * len(found)


def test_prefixes_are_found_among_keys_without_one() -> None:
    rng = random.Random(4)
    names = [md5(rng) for _ in range(9_000)]
    names += [GENERATORS[pattern](rng) for pattern in ("session:*", "v2:item:*", "key*") for _ in range(600)]
    assert {*patterns_of(names).values()} == {"*", "session:*", "v2:item:*", "key*"}


def test_hot_key_stays_in_its_pattern_and_large_named_key_gets_its_own() -> None:
    names = [f"session:{number}" for number in range(1_000)]
    found = patterns_of(names, **{"session:admin": 0.5, "celery": 0.5, "report:7": 0.2, "stray": 0.0001})
    assert [found[name] for name in ("session:admin", "celery", "report:7", "stray")] == [
        "session:*",
        "celery",
        "report:*",
        "*",
    ]


def test_empty_and_deeply_nested_names_get_a_pattern() -> None:
    names = ["", "*", ":" * 512, *("a:" * 250 + str(number) for number in range(10))]
    assert patterns_of(names).keys() == {*names}


def test_names_match_the_patterns_found_for_them() -> None:
    rng = random.Random(5)
    matcher = PatternMatcher([*GENERATORS])
    assert matcher.classify(generate(rng) for generate in GENERATORS.values()) == [*range(len(GENERATORS))]


def test_most_specific_pattern_wins_and_only_the_star_is_special() -> None:
    matcher = PatternMatcher(["user:*", "user:*:cart", "user:admin:*", "a[bc]?:*", "a" + ":*" * 30 + ":b"])
    names = ["user:1\n", "user:1:cart", "user:admin:cart", "a[bc]?:1", "abx:1", "a" + ":" * 500]
    assert matcher.classify(names) == [0, 1, 2, 3, 5, 5]
    assert PatternMatcher([]).classify(["", "a"]) == [0, 0]


def test_wakeup_keys_of_all_functions_share_one_pattern() -> None:
    keys = [f"{function}:{index}" for function in ("user", "order") for index in range(50)]
    names = [*keys, *(wakeup_key(key, LoadLock(b"r%016x" % index)) for index, key in enumerate(keys))]
    found = find_patterns(dict.fromkeys(names, 1 / len(names)))
    patterns = sorted({*found.values()})
    assert patterns == ["order:*", "user:*", "{*}:wake:*"]
    assert [patterns[index] for index in PatternMatcher(patterns).classify(found)] == [*found.values()]
