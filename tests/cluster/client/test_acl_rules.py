"""Checks that the ACL rules listed in docs/guides/users.md are sufficient for each client class."""

import re
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import pytest
from client_servers.valkey import send_command
from support.type_checkers import CHECKOUT
from support.waiting import wait_until

from pycluster.client import Cluster
from pycluster.client.patterns import (
    Cache,
    Lock,
    NearCache,
    SlidingWindow,
    SpreadKeys,
    TokenBucket,
    WriteBehind,
    WriteThrough,
)

SECTION = (CHECKOUT / "docs/guides/users.md").read_text().partition("## Permissions for the Python")[2]
RULES = {
    name: [rule.replace("\\", "") for rule in re.findall(r"`([~+-][^`]+)`", rules)]
    for classes, rules in re.findall(r"^\| (`.*?) \| (.*) \|$", SECTION, re.M)
    for name in re.findall(r"`(\w+)`", classes)
}
USER, PASSWORD = "shopper", "secret"

StartWaiter = Callable[[], int]


class RestrictedUser:
    """Creates clients for a restricted ACL user, and holds an unrestricted client as `admin`."""

    def __init__(self, admin: Cluster[Any]) -> None:
        self.admin, self.clients = admin, list[Cluster[Any]]()

    def client(self) -> Cluster[Any]:
        self.clients.append(Cluster(*self.admin.primaries[0], username=USER, password=PASSWORD))
        return self.clients[-1]

    def run_contended(
        self, key: str, first: Callable[[StartWaiter], Any], second: Callable[[], Any]
    ) -> tuple[Any, Any]:
        """Run two contending callers and return both results.

        `first` receives a function that starts `second` and returns once it is blocked on the key's server.
        """
        node, futures = self.admin.primary_of(key), list[Future[Any]]()

        def start_waiter() -> int:
            futures.append(pool.submit(second))
            wait_until(
                lambda: (
                    futures[0].done() or b"blocked_clients:0" not in send_command(node, "INFO", "clients")
                ),
                "the second caller to block",
            )
            return 7

        with ThreadPoolExecutor() as pool:
            return first(start_waiter), futures[0].result()


@pytest.fixture
def shop(scripted: tuple[str, int], request: pytest.FixtureRequest) -> Iterator[RestrictedUser]:
    """Set up a user with the documented ACL rules, and check afterwards that no required command was
    denied.
    """
    with Cluster(*scripted) as admin:
        connecting = [rule for rule in RULES["Cluster"] if rule.startswith("+")]
        rules = ["reset", "on", f">{PASSWORD}", *connecting, *RULES[request.param]]
        for node in admin.primaries:
            assert send_command(node, "ACL", "SETUSER", USER, *rules) == b"OK"
            send_command(node, "ACL", "LOG", "RESET")
        user = RestrictedUser(admin)
        yield user
        denied = [
            entry[entry.index(b"object") + 1]
            for node in admin.primaries
            for entry in send_command(node, "ACL", "LOG")
        ]
        for client in user.clients:
            client.close()
        for node in admin.primaries:
            send_command(node, "ACL", "DELUSER", USER)
    assert set(denied) <= {b"client|setinfo", b"client|unixsocket", b"config|get"}  # optional commands


def with_acl_for(*names: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("shop", names, indirect=True)


@with_acl_for("Cluster")
def test_documented_acl_allows_connecting(shop: RestrictedUser) -> None:
    assert shop.client().execute("CLUSTER", "SLOTS")


@with_acl_for("Cache")
@pytest.mark.usefixtures("long_holder_timeout")
def test_documented_acl_allows_waiting_for_a_concurrent_cache_load(shop: RestrictedUser) -> None:
    one, other = (Cache(shop.client(), prefix="shop:") for _ in range(2))
    for key in ("plain", "{tag}", "odd{"):
        assert shop.run_contended(
            f"shop:{key}",
            lambda load, key=key: one.get_or_load(key, load, 60, tags=["all"]),  # type: ignore[misc]
            lambda key=key: other.get_or_load(key, lambda: 8, 60, tags=["all"]),  # type: ignore[misc]
        ) == (7, 7)
        one.delete(key)
    one.set("large", "x" * 2_000_000, 60)
    assert len(other.get("large")) == 2_000_000
    assert one.delete("large")
    one.invalidate("all")


@with_acl_for("WriteThrough", "WriteBehind")
def test_documented_acl_allows_write_through_and_write_behind(shop: RestrictedUser) -> None:
    cache, saved = Cache(shop.client(), prefix="shop:"), dict[str, int]()
    WriteThrough(cache, saved.__setitem__, ttl=60).set("a", 1)
    with WriteBehind(
        cache, "rights", lambda changes: saved.update({one.key: one.value for one in changes}), ttl=60
    ) as write_behind:
        write_behind.set("b", 2)
    assert (saved, cache.get("a"), cache.get("b")) == ({"a": 1, "b": 2}, 1, 2)


@with_acl_for("Lock")
def test_documented_acl_allows_a_contended_lock(shop: RestrictedUser) -> None:
    one, other = (Lock(shop.client(), "shop:till") for _ in range(2))

    def hold(start_waiter: StartWaiter) -> None:
        with one as held:
            start_waiter()
            one.renew(held)

    shop.run_contended("shop:till", hold, lambda: other.release(other.acquire()))


@with_acl_for("SlidingWindow", "TokenBucket")
def test_documented_acl_allows_rate_limiters(shop: RestrictedUser) -> None:
    for limit in (
        SlidingWindow(shop.client(), "shop", limit=5, period=1),
        TokenBucket(shop.client(), "shop", rate=5, size=5),
    ):
        assert limit.allow("ada")
        assert limit.allow("odd{")


@with_acl_for("SpreadKeys")
def test_documented_acl_allows_spread_keys(shop: RestrictedUser) -> None:
    spread = SpreadKeys(shop.client())
    spread.set("shop:a", "1", 60)
    assert spread.get("shop:a") == b"1"
    wide = SpreadKeys(shop.client(), copies=20)
    wide.set("shop:a", "2", 60)
    spread.delete("shop:a")
    assert {wide.get("shop:a") for _ in range(20)} == {None}


@with_acl_for("NearCache")
def test_documented_acl_allows_near_cache(shop: RestrictedUser) -> None:
    shop.admin.set("shop:near", 1, ex=60)
    with NearCache(shop.client(), hot_reads=0) as near:
        wait_until(lambda: near.get("shop:near") == b"1" and len(near) == 1, "a near-cache entry")
