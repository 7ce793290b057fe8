"""Uses each kind of connection of all clients, and exits without closing them. Needs no test packages.

Usage: every_feature.py SYSTEM URL...

SYSTEM is `native`, or `macos` or `windows` to hide what Python lacks on that system.
"""

import functools
import importlib.util
import os
import select
import socket
import sys
import time

MISSING = {
    "native": "",
    "macos": "epoll TCP_KEEPIDLE TCP_INFO TCP_USER_TIMEOUT SO_PEERCRED eventfd",
    "windows": "epoll poll POLLIN POLLOUT TCP_KEEPIDLE TCP_KEEPINTVL TCP_KEEPCNT TCP_INFO TCP_USER_TIMEOUT "
    "SO_PEERCRED AF_UNIX MSG_DONTWAIT eventfd register_at_fork",
}
SYSTEM, *URLS = sys.argv[1:]
LARGE = b"x" * 8_000_000
"""More than the socket buffers hold."""


def hide_missing_names():
    """Hide the names from the client. Other packages, which choose by `sys.platform`, are imported first."""
    import asyncio  # noqa: F401
    import concurrent.futures.thread  # noqa: F401
    import random  # noqa: F401
    import selectors

    import anyio

    anyio.run(anyio.sleep, 0, backend="trio")
    vars(socket)["socketpair"] = functools.partial(socket.socketpair, socket.AF_UNIX)
    originals = {module: dict(vars(module)) for module in (os, select, socket)}
    for name, module in list(sys.modules.items()):
        if name.partition(".")[0] in ("asyncio", "trio", "anyio"):
            for original, names in originals.items():
                if vars(module).get(original.__name__) is original:
                    copy = type(os)(original.__name__)
                    vars(copy).update(names)
                    setattr(module, original.__name__, copy)
    vars(selectors)["DefaultSelector"] = selectors.SelectSelector
    for module in originals:
        for name in MISSING[SYSTEM].split():
            vars(module).pop(name, None)


def new_proactor_like_loop():
    """Return a loop like the default on Windows: no readiness callbacks, but zero-byte receives."""
    import asyncio

    class Loop(asyncio.SelectorEventLoop):
        add_reader = asyncio.AbstractEventLoop.add_reader
        add_writer = asyncio.AbstractEventLoop.add_writer

        async def sock_recv(self, sock, size):
            assert size == 0
            descriptor, readable = sock.fileno(), asyncio.Event()
            super().add_reader(descriptor, readable.set)
            try:
                await readable.wait()
            finally:
                self.remove_reader(descriptor)
            return b""

    return Loop()


def use_blocking_client(url):
    from pycluster.client import Cluster, DeadlineExceededError, NoNodeReachableError, patterns

    def increment(pipe):
        pipe.multi()
        pipe.incr("every:n")

    cluster = Cluster.from_url(url, timeout_s=60, connect_timeout_s=30)
    cluster.delete("every:n", "every:cached", "every:cached:near", "every:limit")
    assert cluster.set("every:large", LARGE)
    assert cluster.pipeline().set("every:large", LARGE).get("every:large").execute() == [True, LARGE]
    assert cluster.transaction(increment, "every:n") == [1]
    assert cluster.mget("every:n", "every:none") == [b"1", None]
    try:
        cluster.execute("BLPOP", "every:none", 0, timeout_s=0.1)
        raise AssertionError("BLPOP did not time out")
    except DeadlineExceededError:
        assert cluster.blpop("every:none", 0.01) is None
    subscriber = cluster.pubsub(ignore_subscribe_messages=True)
    assert subscriber.get_message(timeout=0.01) is None
    subscriber.subscribe("every")
    cluster.publish("every", "hello")
    assert (subscriber.get_message(timeout=60) or {})["data"] == b"hello"
    cache = patterns.Cache(cluster).__enter__()
    assert cache.get_or_load("every:cached", lambda: 7, ttl=600) == 7
    with patterns.NearCache(cluster, hot_reads=0, bound=600) as near:
        assert near.get("every:cached:near") is None
        cluster.set("every:cached:near", 1)
        while near.get("every:cached:near") is None:  # until the invalidation arrives
            time.sleep(0.01)
    with patterns.Lock(cluster, "every:lock"):
        assert patterns.SlidingWindow(cluster, "every:limit", limit=1_000, period=1).allow()
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        try:
            Cluster(*unused.getsockname(), timeout_s=60, connect_timeout_s=30).connect()
            raise AssertionError("connected to a closed port")
        except NoNodeReachableError as exc:
            message = str(exc)
    assert "refused" in message, message
    return cluster, subscriber, cache


async def use_async_client(url):
    import anyio

    from pycluster.client import AsyncCluster, patterns

    async def load():
        return 7

    async def store(number):
        await cluster.set(f"every:{number}", str(number) * 20_000)
        assert await cluster.get(f"every:{number}") == b"%d" % number * 20_000

    cluster = AsyncCluster.from_url(url, timeout_s=60, connect_timeout_s=30)
    await cluster.delete("every:cached")
    async with anyio.create_task_group() as group:
        for number in range(200):
            group.start_soon(store, number)
    assert await cluster.set("every:large", LARGE)
    assert await cluster.pipeline().set("every:large", LARGE).get("every:large").execute() == [True, LARGE]
    with anyio.move_on_after(0.1) as scope:
        await cluster.blpop("every:none", 0)
    assert scope.cancelled_caught
    assert await cluster.mget("every:n", "every:none") == [b"1", None]
    subscriber = cluster.pubsub(ignore_subscribe_messages=True)
    await subscriber.subscribe("every")
    await cluster.publish("every", "hello")
    assert (await subscriber.get_message(timeout=60) or {})["data"] == b"hello"
    near = patterns.AsyncNearCache(cluster, hot_reads=0)
    async with (
        near,
        patterns.AsyncCache(cluster, near=near) as cache,
        patterns.AsyncLock(cluster, "every:lock"),
    ):
        assert [await cache.get_or_load("every:cached", load, ttl=600) for _ in range(3)] == [7] * 3
    watching = cluster.pipeline(transaction=True)
    await watching.watch("every:n")
    return cluster, subscriber, watching


def main():
    if SYSTEM != "native":
        hide_missing_names()
    import anyio

    from pycluster.client.routing import circuit_breaker

    # On a loaded machine, the patterns would treat a slow reply as an outage.
    vars(circuit_breaker)["NORMAL_BUDGET"] = circuit_breaker.RetryBudget(60_000, 16)
    options = {"loop_factory": new_proactor_like_loop} if SYSTEM == "windows" else {}
    unclosed = []
    for url in URLS:
        unclosed.append(use_blocking_client(url))
        unclosed.append(anyio.run(use_async_client, url, backend="asyncio", backend_options=options))
        if importlib.util.find_spec("trio"):
            unclosed.append(anyio.run(use_async_client, url, backend="trio"))
    # Python then clears the globals of the client's modules before it finalizes the clients.
    vars(os)["unclosed"] = unclosed, list(sys.modules.values())
    print("done")


if __name__ == "__main__":
    main()
