"""A stateful property test of the Django cache backend, with `LocMemCache` as the model."""

import asyncio
import datetime
import itertools
import random
import sys
import time
from collections.abc import Iterator
from typing import Any

import attrs
import pytest
import redis
from client_servers.django_backend import url
from django.core.cache.backends.locmem import LocMemCache
from support.accelerator import both_implementations
from support.tiers import SEED

from pycluster.client.errors import ResponseError
from pycluster.client.patterns.django import ClusterCache
from pycluster.client.patterns.django.near_registry import NEAR_CACHES

VALUE_BYTES_MAX, BATCH_KEYS_MAX = 5_000_000, 50_000
OVERHEAD_BYTES_MAX = 64
"""The most that a stored value may exceed its pickle by."""
KEYS = ("a", "{tag}*", "ключ", 7)
SMALL_VALUES = (None, True, 1.5, 2**70, "", "12", b"", b"12", b"f" * 32, {"day": datetime.date(2020, 2, 29)})
VALUE_SIZES = (900, 4_090, 70_000, 2**20 - 20, 2**20 + 1, VALUE_BYTES_MAX)
DEFAULT_TIMEOUT_S, TTL_TOLERANCE_S = 3_000, 300
TIMEOUTS = (None, 1_000, 2_000.5, 40 * 86_400, 0, -1)
WRITES = ("set", "add", "get_or_set", "set_many")
METHODS = (
    *WRITES * 3,
    *("get", "get_many", "has_key", "touch", "delete", "delete_many"),
    *("incr", "decr", "incr_version", "decr_version", "clear", "close"),
)
OPTIONS: dict[str, dict[str, Any]] = {
    "default": {},
    "uncompressed": {"compress_above": None, "unix_sockets": False},
    "near-cache": {"near_cache": {"hot_reads": 0}},
}


class Model(LocMemCache):  # type: ignore[misc]  # Django has no types
    def incr_version(self, key: Any, delta: int = 1, version: int | None = None) -> int:
        """Keep the TTL, as django-redis does."""
        expiry_s = self._expire_info.get(self.make_key(key, version))
        new_version: int = super().incr_version(key, delta, version)
        self._expire_info[self.make_key(key, new_version)] = expiry_s
        return new_version


@attrs.frozen
class Comparison:
    """Makes each call on the backend and on the model, and compares the results and the stored keys."""

    cache: ClusterCache
    model: Any
    server: Any
    runner: asyncio.Runner

    def call(self, method: str, is_async: bool, *args: Any, **kwargs: Any) -> None:
        def call_backend() -> Any:
            if is_async:
                return self.runner.run(getattr(self.cache, f"a{method}")(*args, **kwargs))
            return getattr(self.cache, method)(*args, **kwargs)

        print("a" * is_async + method, *map(_describe, args), kwargs)
        try:
            expected = getattr(self.model, method)(*args, **kwargs)
        except (ValueError, TypeError) as exc:
            with pytest.raises(ValueError if isinstance(exc, ValueError) else ResponseError):
                call_backend()
        else:
            result = call_backend()
            # As with django-redis, these two methods have a result.
            if method not in ("set", "delete_many") and (type(result), result) != (type(expected), expected):
                pytest.fail(f"{method} returned {_describe(result)} instead of {_describe(expected)}")
        self._check_server()

    def _check_server(self) -> None:
        """Check that the server has only the model's keys, and check the size and TTL of the latest ones."""
        for name in list(filter(self.model._has_expired, self.model._cache)):
            self.model._delete(name)
        names = {name.decode() for name in self.server.keys(target_nodes=self.server.PRIMARIES)}
        assert not sorted(names ^ self.model._cache.keys())[:10]
        for name, pickled in itertools.islice(self.model._cache.items(), len(KEYS)):
            assert self.server.strlen(name) <= len(pickled) + OVERHEAD_BYTES_MAX, name
            expiry_s = self.model._expire_info[name]
            ttl_s = -1 if expiry_s is None else pytest.approx(expiry_s - time.time(), abs=TTL_TOLERANCE_S)
            assert self.server.ttl(name) == ttl_s, name

    def run_random_calls(self, rng: random.Random, rounds: int, batch_sizes: tuple[int, ...]) -> None:
        """Call every method in both forms in each round, in random order."""
        calls = list(itertools.product(METHODS, (False, True)))
        for _ in range(rounds):
            for method, is_async in rng.sample(calls, len(calls)):
                args, kwargs = _draw_args(rng, method, batch_sizes), _draw_kwargs(rng, method)
                # `LocMemCache` can also increment floats, booleans and integers beyond 64 bits.
                if method in ("incr", "decr") and _is_other_number(self.model.get(args[0], **kwargs)):
                    self.call("set", is_async, args[0], 0, **kwargs)
                self.call(method, is_async, *args, **kwargs)
                if args and not method.endswith("_many"):
                    self.call("get", rng.random() < 0.5, args[0], "missing", version=kwargs["version"])
        self.call("clear", False)


@pytest.fixture
def options() -> str:
    return "default"


@pytest.fixture
def comparison(address: tuple[str, int], options: str) -> Iterator[Comparison]:
    params = {"KEY_PREFIX": "model", "TIMEOUT": DEFAULT_TIMEOUT_S}
    cache = ClusterCache(url(address), {**params, "OPTIONS": {"serializer": "pickle", **OPTIONS[options]}})
    model = Model(__name__, {**params, "OPTIONS": {"MAX_ENTRIES": sys.maxsize}})
    with redis.RedisCluster(*address, socket_timeout=60) as server, asyncio.Runner() as runner:
        yield Comparison(cache, model, server, runner)
        server.flushall()
    model.clear()
    cache.close()
    while NEAR_CACHES:
        NEAR_CACHES.popitem()[1].__exit__()


@pytest.mark.gate_cases("valkey-default", "pycluster-uncompressed", "pycluster-near-cache")
@pytest.mark.parametrize("options", OPTIONS)
def test_random_calls_match_locmem_cache(comparison: Comparison, request: pytest.FixtureRequest) -> None:
    comparison.run_random_calls(random.Random(f"{SEED} {request.node.name}"), 2, (0, 1, 20, 300))


@pytest.mark.extended("test_random_calls_match_locmem_cache")
@both_implementations
@pytest.mark.parametrize("options", OPTIONS)
def test_long_random_sequences_match_locmem_cache(
    comparison: Comparison, request: pytest.FixtureRequest
) -> None:
    rng = random.Random(f"{SEED} {request.node.name}")
    comparison.run_random_calls(rng, 20, (0, 1, 20, 300))
    comparison.run_random_calls(rng, 1, (20, 1_001, 10_001, BATCH_KEYS_MAX))


@pytest.mark.extended
@pytest.mark.parametrize("address", ["pycluster"], indirect=True)
@pytest.mark.parametrize("is_async", [False, True])
def test_largest_batches_and_values_match_locmem_cache(comparison: Comparison, is_async: bool) -> None:
    large = random.Random(SEED).randbytes(VALUE_BYTES_MAX)
    values = {f"batch:{number}": str(number) for number in range(BATCH_KEYS_MAX)}
    comparison.call("set", is_async, "batch:0", large)
    comparison.call("set_many", is_async, {**values, "batch:1": large})
    comparison.call("get_many", is_async, list(values))
    comparison.call("delete_many", is_async, list(values))


def _draw_args(rng: random.Random, method: str, batch_sizes: tuple[int, ...]) -> tuple[Any, ...]:
    key, some_keys = rng.choice(KEYS), rng.choices(KEYS, k=rng.randrange(4))
    batch = (f"batch:{number}" for number in range(rng.choice(batch_sizes)))
    match method:
        case "clear" | "close":
            return ()
        case "set" | "add":
            return (key, _draw_value(rng))
        case "get_or_set":
            value = _draw_value(rng)
            return (key, rng.choice((value, lambda: value)))
        case "set_many":
            values: dict[Any, Any] = {each: rng.random() for each in batch}
            return (values | {each: _draw_value(rng) for each in some_keys},)
        case "get_many" | "delete_many":
            return ([*batch, *some_keys],)
        case "incr" | "decr":
            return (key, rng.choice((0, 1, -3, 2**53 + 1)))
    return (key,)


def _draw_kwargs(rng: random.Random, method: str) -> dict[str, Any]:
    if method in ("clear", "close"):
        return {}
    kwargs: dict[str, Any] = {"version": rng.choice((None, None, 1, 2))}
    if method in (*WRITES, "touch") and rng.random() < 0.6:
        kwargs["timeout"] = rng.choice(TIMEOUTS)
    return kwargs


def _draw_value(rng: random.Random) -> Any:
    match rng.randrange(3):
        case 0:
            return rng.choice((0, -1, 41, 2**60))
        case 1:
            return rng.choice(SMALL_VALUES)
    size = rng.choice(VALUE_SIZES)
    return rng.randbytes(size) if rng.random() < 0.7 else rng.choice("abc") * size


def _is_other_number(value: object) -> bool:
    return isinstance(value, bool | float) or (isinstance(value, int) and value >= 2**63)


def _describe(value: object) -> str:
    if isinstance(value, dict) and len(value) <= 10:
        return str({key: _describe(each) for key, each in value.items()})
    if isinstance(value, str | bytes | list | dict) and len(value) > 10:
        return f"<{type(value).__name__} of {len(value)}>"
    return repr(value)
