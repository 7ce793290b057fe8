"""Each basic call of the Django backend takes one round trip, and downloads only its result."""

import asyncio
import os

import pytest
from client_servers.django_backend import url
from support.tcp_proxy import TcpProxy

from pycluster.client import Cluster
from pycluster.client.patterns import Cache
from pycluster.client.patterns.django import ClusterCache
from pycluster.client.patterns.values.envelope import pack_envelope
from pycluster.supervisor import LocalServer

PAGE = os.urandom(50_000)
PAGES = {f"page{number}": PAGE for number in range(20)}
CALLS = [
    ("get", ("page0",), PAGE),
    ("get_or_set", ("page0", "new"), PAGE),
    ("get_many", (["number", "absent"],), {"number": 1}),
    ("has_key", ("page0",), True),
    ("touch", ("page0",), True),
    ("touch", ("page0", None), True),
    ("add", ("page0", "new"), False),
    ("add", ("compressed", "new"), False),
    ("add", ("number", "new"), False),
    ("add", ("absent", "new"), True),
    ("set", ("absent", "new"), True),
    ("set", ("page0", "new"), True),
    ("delete", ("page1",), True),
    ("delete", ("compressed",), True),
    ("delete_many", (["page2", "page3", "absent"],), 3),
    ("set_many", (dict.fromkeys(PAGES, "new"),), []),
]
SCRIPTED_CALLS = [("incr", ("number",), 2), ("decr", ("number",), 1)]
USERS = {
    "admin": "~* +@all",
    "restricted": "~site:* ~{site:* +@read +@write +@scripting -@dangerous",
    "without-scripts": "~site:* +@read +@write -@dangerous",
}


@pytest.fixture(scope="module")
def running_server():
    with LocalServer() as server:
        yield server


@pytest.fixture
def proxy(running_server):
    with TcpProxy(running_server.address) as running:
        yield running


@pytest.fixture(params=USERS)
def user(request, running_server):
    with Cluster(*running_server.address) as admin:
        admin.execute(
            "ACL", "SETUSER", request.param, "on", ">secret", "+cluster|slots", *USERS[request.param].split()
        )
        yield request.param
        admin.execute("ACL", "DELUSER", request.param)
        admin.flushall()


@pytest.fixture
def backend(proxy, user):
    options = {"username": user, "password": "secret", "unix_sockets": False}
    backend = ClusterCache(url(proxy.address), {"KEY_PREFIX": "site", "OPTIONS": options})
    yield backend
    backend.close()
    backend._client.close()


@pytest.mark.parametrize("form", ["blocking", "async"])
def test_basic_call_takes_one_round_trip_and_downloads_only_its_result(proxy, user, backend, form):
    calls = CALLS if user == "without-scripts" else CALLS + SCRIPTED_CALLS

    async def call(method, *args):
        return (
            await getattr(backend, f"a{method}")(*args)
            if form == "async"
            else getattr(backend, method)(*args)
        )

    async def scenario():
        for is_warm in (False, True):  # the first pass opens the connections and loads the scripts
            await call("set_many", {**PAGES, "number": 1, "compressed": PAGE.hex()})
            for method, args, expected in calls:
                proxy.round_trips = proxy.reply_bytes = 0
                assert await call(method, *args) == expected, method
                if is_warm:
                    assert proxy.round_trips == 1, method
                    assert proxy.reply_bytes <= 1_000 + len(PAGE) * (expected is PAGE), method

    asyncio.run(scenario())


def test_write_returns_its_first_result_after_a_lost_reply(proxy, backend):
    backend.set("a", "first")
    for write in (
        lambda: backend.set("a", "second"),
        lambda: backend.delete("a"),
        lambda: backend.add("a", 1),
    ):
        proxy.cut("reply", 0)
        assert (write(), proxy.has_cut) == (True, True)


def test_refresh_uploads_a_large_value_once(proxy, user, backend):
    cache, old, new = Cache(backend._client, prefix="site:"), os.urandom(200_000), os.urandom(200_000)
    backend._client.set("site:a", pack_envelope(old, code=ord("b"), fresh_until_ms=1), ex=60)
    proxy.request_bytes = 0
    assert cache.get_or_load("a", lambda: cache.get("a") == old and new, 60, stale=60) == new
    assert cache.get("a") == new
    assert proxy.request_bytes < len(new) + 5_000 or user == "without-scripts"


def test_delete_checks_a_long_tag_list(user, backend, caplog):
    tags = [f"tag{number}" for number in range(100)]
    for key in "ab":
        backend.set(key, "value", tags=tags)
    assert backend.delete("a")
    backend.invalidate(tags[-1])
    if user == "without-scripts":
        assert "allow this user to run scripts" in caplog.text
    else:
        assert not backend.delete("b")
