"""A forked child shares no connection, token or lock with its parent, however it was forked."""

import asyncio
import contextlib
import gc
import shutil
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
from client_servers.valkey import StandaloneValkey
from support.accelerator import both_implementations
from support.certificates import make_certificate
from support.forks import FORKS, child_running, run_in_child
from support.tcp_proxy import TcpProxy
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.errors import ConnectionFailedError, ConnectionLostError
from pycluster.client.patterns import AsyncNearCache, Cache, Lock, NearCache, WriteBehind

pytestmark = pytest.mark.parametrize("fork", FORKS)


@pytest.fixture
def client(pycluster_cluster):
    with Cluster(*pycluster_cluster.address, timeout_s=30, connect_timeout_s=30) as client:
        yield client


@pytest.fixture
def key():
    return uuid.uuid4().hex


@both_implementations
@pytest.mark.parametrize("path", ["command", "pipeline", "cache"])
def test_threads_of_parent_and_child_read_their_own_replies(fork, client, key, path):
    def read(name):
        if path == "cache":
            return cache.get_or_load(name, name.encode, 600)
        if path == "command":
            return client.get(name)
        with client.pipeline() as pipe:
            pipe.get(name)
            return pipe.execute()[0]

    def check(names):
        with ThreadPoolExecutor(4) as pool:
            assert list(pool.map(read, names * 100)) == [name.encode() for name in names * 100]

    cache, names = Cache(client, prefix="cache:"), [f"{{{key}}}{number}" for number in range(4)]
    client.mset({name: name for name in names})
    check(names)
    with child_running(fork, lambda: check(names[:2])):
        check(names[2:])


@pytest.mark.skipif(shutil.which("openssl") is None, reason="needs openssl to create a certificate")
def test_child_leaves_the_parents_tls_session_intact(fork, tmp_path):
    def work():
        assert client.execute("CLIENT", "ID") != parent_id
        client.close()

    certificate, private_key = make_certificate(tmp_path)
    with (
        StandaloneValkey() as server,
        TcpProxy(server.address, (certificate, private_key)) as proxy,
        Cluster(*proxy.address, ssl=True, ssl_ca_certs=str(certificate), timeout_s=30) as client,
    ):
        parent_id = client.execute("CLIENT", "ID")
        run_in_child(fork, work)
        assert client.execute("CLIENT", "ID") == parent_id


def test_child_can_neither_use_nor_shut_down_a_dedicated_connection(fork, client, key):
    def send():
        with pytest.raises(ConnectionFailedError, match="parent process"):
            connection.execute("PING")

    def receive():
        with pytest.raises(ConnectionLostError, match="parent process"):
            connection.next_push(0)

    with client.dedicated(key=key) as connection:
        for work in (send, receive, connection.close):
            run_in_child(fork, work)
            assert connection.execute("ECHO", "parent") == b"parent"


def test_only_the_parent_can_commit_a_transaction_that_watches_keys(fork, client, key):
    def work():
        with pytest.raises(ConnectionFailedError, match="parent process"):
            transaction.execute()

    with client.pipeline(transaction=True) as transaction:
        transaction.watch(key)
        transaction.multi()
        transaction.incr(key)
        run_in_child(fork, work)
        assert transaction.execute() == [1]


def test_child_resubscribes_and_takes_no_message_from_its_parent(fork, client, key):
    def receive():
        return subscriber.get_message(timeout=WAIT_TIMEOUT_S)

    def work():
        assert receive()["type"] == "missed"
        client.publish(key, "after")
        wait_until(lambda: receive()["data"] == b"after", "the child's message")
        subscriber.unsubscribe()

    with client.pubsub(ignore_subscribe_messages=True) as subscriber:
        subscriber.subscribe(key)
        client.publish(key, "before")
        run_in_child(fork, work)
        assert {receive()["data"], receive()["data"]} == {b"before", b"after"}


@pytest.mark.parametrize("make_lock", [lambda client, key: Lock(client, key, ttl=600), Cluster.lock])
def test_child_that_leaves_a_block_does_not_release_the_parents_lock(fork, client, key, make_lock):
    with contextlib.ExitStack() as block:
        block.enter_context(make_lock(client, key))
        run_in_child(fork, block.close)
        assert client.exists(key)
    assert not client.exists(key)


def test_childs_finalizers_do_not_release_the_parents_lock(fork, client, key):
    def work():
        locks.clear()
        gc.collect()

    locks = [Lock(client, key, ttl=600, renew=False)]
    locks[0].__enter__()
    run_in_child(fork, work)
    assert client.exists(key)
    locks[0].__exit__(None, None, None)


def test_child_does_not_wait_for_its_parents_threads(fork, client, key):
    with contextlib.ExitStack() as block:
        block.enter_context(NearCache(client))
        block.enter_context(WriteBehind(Cache(client), key, lambda _changes: None, ttl=60))
        subscriber = client.pubsub()
        subscriber.subscribe(**{key: print})
        block.callback(subscriber.run_in_thread(0.5).stop)
        run_in_child(fork, block.close)


def test_parent_and_child_offer_different_load_locks(fork, client, key):
    def load(name):
        cache.get_or_load(name, lambda: client.sadd(key, client.get(name)), 60)

    cache = Cache(client)
    run_in_child(fork, lambda: load(f"{key}:child"))
    load(f"{key}:parent")
    assert client.scard(key) == 2


def test_child_does_not_read_the_parents_local_copies(fork, client, key):
    def work():
        assert near.get(key) == b"new"

    with NearCache(client, hot_reads=0, bound=600) as near:
        client.set(key, "new")
        near.remember([key], lambda _values: (lambda: b"old", None), variant=b"raw")
        assert near.get(key) == b"old"
        run_in_child(fork, work)


def test_async_client_works_in_a_child_that_was_forked_inside_an_event_loop(fork, pycluster_cluster, key):
    async def work():
        await client.set(key, "new")
        assert await near.get(key) == b"new"
        refresh = client._executor.router.refresh
        refresh.request()
        while refresh.is_due(2**60):
            await asyncio.sleep(0.01)
            await client._executor.refresh_slots_within(30_000)
        await client.aclose()

    def run_new_loop():
        # A fork from C runs no handler of asyncio, whose stale state would keep any new task from starting.
        if (loop := asyncio._get_running_loop()) and (task := asyncio.current_task()):
            asyncio._leave_task(loop, task)
            asyncio._set_running_loop(None)
        asyncio.run(work())

    async def main():
        async with client, near:
            await client.set(key, "old")
            assert await near.get(key) == b"old"
            run_in_child(fork, run_new_loop)
            assert await client.get(key) == b"new"

    client = AsyncCluster(*pycluster_cluster.address, timeout_s=30, connect_timeout_s=30)
    near = AsyncNearCache(client, hot_reads=0, bound=600)
    asyncio.run(main())
