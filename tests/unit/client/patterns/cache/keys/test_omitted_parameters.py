"""Keys of functions whose callers skip an omitted parameter."""

from typing import Any

import pytest
from sqlalchemy.orm import Session

from pycluster.client import Cluster
from pycluster.client.errors import UsageError
from pycluster.client.patterns import Cache

SESSION = Session()


def orders(session: Any, tenant: int, page: int = 1, size: int = 2) -> tuple[int, ...]:
    return tenant, page, size


@pytest.mark.parametrize("options", [{"ignore": ["session"]}, {"key": "{tenant}:{page}"}])
def test_invalidation_finds_the_intended_key_or_raises(options: Any) -> None:
    cached: Any = Cache(Cluster()).cached(1, **options)(orders)
    key = cached._site.identify((SESSION, 7), {})[0]
    assert cached.key(tenant=7, page=1) == cached.key(7, tenant=7) == key
    assert {cached.key(session, 7, 1) for session in (SESSION, None, object())} == {key}
    for method in (cached.key, cached.invalidate, cached.refresh):
        with pytest.raises(UsageError, match="is session, which its key omits"):
            method(7, 1)
    with pytest.raises(TypeError, match="tenant"):
        cached.key(page=1)
    with pytest.raises(TypeError, match="session"):
        cached(tenant=7)
