"""Configures Django, and provides the fixture and helpers for the tests of its cache backend."""

from collections.abc import Iterator

import pytest
from support.django_settings import configure_django

from pycluster.client.patterns.django import ClusterCache, cached

BACKEND = "pycluster.client.patterns.django.ClusterCache"
PICKLE = {"OPTIONS": {"serializer": "pickle"}}

configure_django()


@pytest.fixture
def cache(scripted: tuple[str, int]) -> Iterator[ClusterCache]:
    backend = ClusterCache(url(scripted), {"KEY_PREFIX": "site[1]", **PICKLE})
    yield backend
    backend.clear()
    cached._registries.clear()  # the next test may give its functions the same keys


def url(address: tuple[str, int]) -> str:
    return f"redis://{address[0]}:{address[1]}"


def about(ttl_s: int) -> object:
    """Match a TTL that was set to `ttl_s` at most 20 seconds ago."""
    return pytest.approx(ttl_s - 10, abs=10)
