"""``clear`` covers every key that a function can store. These tests need no server."""

from typing import Any

import pytest

from pycluster.client import Cluster
from pycluster.client.errors import UsageError
from pycluster.client.patterns import Cache


def user(number: int) -> None: ...


def by_position(*number: int) -> None: ...


def by_keyword(**number: int) -> None: ...


def clears(cached: Any, key: str) -> bool:
    return bool(cached._site.start_deletion("app:")._is_candidate(key))


@pytest.mark.parametrize("function", [user, by_position, by_keyword])
@pytest.mark.parametrize("value", [-7, None, "a:b", {"a": 1}])
def test_clear_covers_arguments_of_any_type(function: Any, value: Any) -> None:
    cached: Any = Cache(Cluster(), prefix="app:").cached(1, key="user:{number}")(function)
    assert clears(cached, cached.key(a=value) if function is by_keyword else cached.key(value))


def test_clear_spares_the_keys_of_a_more_specific_template() -> None:
    cache = Cache(Cluster(), prefix="app:")
    one: Any = cache.cached(1, key="user:{number}")(user)
    everyone: Any = cache.cached(1, key="user:all")(lambda: None)
    cart: Any = cache.cached(1, key="user:{number}:cart")(user)
    assert clears(one, one.key(7))
    assert not clears(one, everyone.key())
    assert not clears(one, cart.key(7))
    with pytest.raises(UsageError, match="a key of another function, 'user:all'"):
        one("all")
