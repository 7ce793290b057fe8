"""Helpers for tests of cached functions that depend on a followed table."""

import contextlib
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

from support import processes
from support.waiting import wait_until

from pycluster.client.patterns.freshness import checks

MAX_LAG_S = 300
"""Long enough that a suspended follower's lease outlasts a test."""
ORDERS_SQL = """
CREATE TABLE orders (id serial PRIMARY KEY, user_id int NOT NULL, item text NOT NULL);
ALTER TABLE orders REPLICA IDENTITY FULL;
CREATE FUNCTION add_order(who int) RETURNS void LANGUAGE sql
    AS $$ INSERT INTO orders (user_id, item) VALUES (who, 'new') $$;
"""


class CountedReads:
    """Calls a cached function, whose loader must pass its result through `loaded`."""

    def __init__(self) -> None:
        self.loads = 0
        self.function: Callable[..., Any]

    def loaded(self, result: Any) -> Any:
        self.loads += 1
        return result

    def is_hit(self, *args: Any) -> bool:
        before = self.loads
        self.function(*args)
        return self.loads == before

    async def is_hit_async(self, *args: Any) -> bool:
        before = self.loads
        await self.function(*args)
        return self.loads == before

    def warm(self, *args: Any) -> None:
        wait_until(lambda: self.is_hit(*args), "a cache hit")


@contextlib.contextmanager
def suspended(follower_pid: int) -> Iterator[None]:
    """Suspend the follower, so that only the client's hooks can reveal a write. Call `sync` first."""
    with processes.suspended(follower_pid), mock.patch.object(checks, "BARRIER_TIMEOUT_MS", 5):
        yield
