"""Cached functions whose annotations cannot be evaluated when they are decorated."""

import asyncio
import dataclasses
from typing import TYPE_CHECKING, Self
from unittest import mock

import pydantic
import pytest

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.patterns import AsyncCache, Cache, Cached, SerializationError

if TYPE_CHECKING:
    from sqlite3 import Connection


@pytest.fixture
def cache(pycluster_address, request):
    with Cluster(*pycluster_address) as cluster:
        yield Cache(cluster, prefix=f"{request.node.name}:")


def assert_cached(cache, call, expected):
    hits = cache.counts.hits
    assert [call(), call()] == [expected] * 2
    assert cache.counts.hits == hits + 1


def test_method_may_return_its_own_class(cache: Cache) -> None:
    @dataclasses.dataclass(slots=True)
    class Node:
        id: int
        child: Node | None = None

        @cache.cached(ttl=60, key="parent:{self.id}")
        def parent(self) -> Node:
            return Node(self.id - 1, self)

        @cache.cached(ttl=60, key="siblings:{self.id}")
        def siblings(self) -> dict[int, list[Node]]:
            return {1: [Node(9)]}

    assert_cached(cache, Node(7).parent, Node(6, Node(7)))
    assert_cached(cache, Node(7).siblings, {1: [Node(9)]})


def test_self_annotation_resolves_to_the_runtime_subclass(cache: Cache) -> None:
    class User(pydantic.BaseModel, ignored_types=(Cached,)):
        id: int

        @cache.cached(ttl=60, key="friends:{self.id}")
        def friends(self) -> list[Self] | None:
            return [type(self)(id=0)]

        @classmethod
        @cache.cached(ttl=60, key="user:{id}")
        def load(cls, id: int) -> Self:
            return cls(id=id)

    class Admin(User):
        pass

    assert_cached(cache, User(id=1).friends, [User(id=0)])
    assert_cached(cache, Admin(id=2).friends, [Admin(id=0)])
    assert_cached(cache, lambda: Admin.load(3), Admin(id=3))  # type: ignore[call-arg, arg-type]


def test_async_method_may_return_its_own_class(pycluster_address):
    cluster = AsyncCluster(*pycluster_address)
    cache = AsyncCache(cluster, prefix="async-own-class:")

    @dataclasses.dataclass
    class Node:
        id: int

        @cache.cached(ttl=60, key="parent:{self.id}")
        async def parent(self) -> Node:
            return Node(self.id - 1)

    async def call_twice():
        async with cluster:
            return [await Node(7).parent(), await Node(7).parent()]

    assert asyncio.run(call_twice()) == [Node(6)] * 2
    assert cache.counts.hits == 1


def test_result_class_may_be_defined_after_the_function(cache: Cache) -> None:
    @cache.cached(ttl=60, key="later")
    def load() -> Later:
        return Later(1)

    @dataclasses.dataclass
    class Later:
        id: int

    assert_cached(cache, load, Later(1))


def test_unresolvable_parameter_annotation_does_not_hide_the_result_type(cache: Cache) -> None:
    @cache.cached(ttl=60, key="pair")
    def pair(connection: Connection | None) -> tuple[int, int]:
        return 1, 2

    assert_cached(cache, lambda: pair(None), (1, 2))


def test_unresolvable_result_type_allows_only_plain_values(cache: Cache) -> None:
    @cache.cached(ttl=60, key="plain:{plain}")
    def load(plain: bool) -> Connection | list[int]:
        return [1] if plain else mock.Mock()

    assert_cached(cache, lambda: load(True), [1])
    with pytest.raises(SerializationError):
        load(False)
