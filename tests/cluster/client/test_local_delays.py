"""The blocking client's own waits are served in order, and never count as the silence of a node."""

import asyncio
import contextlib
import gc
import itertools
import shutil
import socket
import subprocess
import sys
import threading
import time
import weakref
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from client_servers.scripted import (
    CLUSTER_DISABLED,
    HANDSHAKE_REPLIES,
    ScriptedServer,
    echo,
    reply_sequence,
    slots_reply,
)
from support.certificates import make_certificate
from support.tcp_proxy import TcpProxy
from support.waiting import wait_until

from pycluster.client import AsyncCluster, Cluster, ClusterError
from pycluster.client.connections import connection, tcp, waiting
from pycluster.client.connections.readiness import wait_ready
from pycluster.client.connections.silence import PoolSilence
from pycluster.client.errors import DeadlineExceededError, WrongTypeError
from pycluster.client.patterns.steps.steps import read_request
from pycluster.client.protocol.request import KeyReads
from pycluster.client.routing.circuit_breaker import RetryBudget
from pycluster.client.routing.outages import assess_failure
from pycluster.client.time_limit import TimeLimit
from pycluster.runtime import clock

BUDGET = RetryBudget(10_000, 2)
GET = read_request("GET", "k")


@pytest.fixture
def server():
    with ScriptedServer(echo) as server:
        yield server


@pytest.fixture
def threads():
    with ThreadPoolExecutor(8) as threads:
        yield threads


@pytest.fixture
def stall(monkeypatch):
    """A function that advances the clock by the given seconds, as a suspension of this process would."""
    offset_ns = [0]

    def monotonic_ns():
        return time.monotonic_ns() + offset_ns[0]

    def stall(seconds):
        offset_ns[0] += seconds * 10**9

    monkeypatch.setattr(clock, "monotonic_ns", monotonic_ns)
    monkeypatch.setattr(clock, "monotonic_ms", lambda: monotonic_ns() // 10**6)
    return stall


def hold_only_connection(client):
    """Return a transaction that occupies the pool until it is reset, and the pool."""
    transaction = client.pipeline(transaction=True)
    transaction.watch("k")
    return transaction, client._executor.pool_of(client.primaries[0])


def test_waiters_are_served_in_order_and_not_overtaken(server, threads, implementation):
    with Cluster(*server.address, pool_size_max=1) as client:
        pool = client._executor.pool_of(server.address)
        entry = pool.take_entry()
        results = []
        for number in range(5):
            results.append(threads.submit(client.get, str(number)))
            wait_until(lambda: len(pool.waiters) == len(results), "the next waiter")
        pool.return_entry(entry)  # the accelerator has not yet notified the waiters
        client.get("late")
        assert [command[1] for command in server.received] == [b"0", b"1", b"2", b"3", b"4", b"late"]


@pytest.mark.parametrize("is_batch", [False, True])
def test_wait_for_the_pool_leaves_the_fail_fast_limit_for_a_retry(server, threads, stall, is_batch):
    with Cluster(*server.address, pool_size_max=1, timeout_s=600) as client:
        transaction, pool = hold_only_connection(client)
        server.script = reply_sequence(b"-TRYAGAIN later\r\n", b"+v\r\n")
        call = (client.run_each, [GET]) if is_batch else (client.run, GET)
        result = threads.submit(*call, BUDGET)
        wait_until(lambda: bool(pool.waiters), "the waiter")
        stall(60)
        transaction.reset()
        assert result.result() == ([b"v"] if is_batch else b"v")


def test_pool_timeout_is_local_and_blames_no_node(server, threads, stall):
    with Cluster(*server.address, pool_size_max=1, timeout_s=600) as client:
        transaction, pool = hold_only_connection(client)
        result = threads.submit(client.run, GET, BUDGET)
        wait_until(lambda: bool(pool.waiters), "the waiter")
        stall(601)
        with transaction, pytest.raises(DeadlineExceededError, match="pool_size_max") as caught:
            result.result()
        assert caught.value.is_local
        assert not client._executor.router.refresh.unresponsive


def test_pool_timeout_is_an_outage_if_the_node_was_silent_for_most_of_the_call(server, threads, stall):
    with Cluster(*server.address, pool_size_max=1, timeout_s=600) as client:
        transaction, pool = hold_only_connection(client)
        result = threads.submit(client.run, GET, RetryBudget(600_000, 2))
        wait_until(lambda: bool(pool.waiters), "the waiter")
        pool.silence.count(now_ms := clock.monotonic_ms(), now_ms + 400_000, 400_000)
        stall(601)
        with transaction:
            assert assess_failure(result.exception(60), is_admission=True).falls_back


def test_silence_during_the_wait_for_the_pool_counts_against_the_next_connection(server, threads, stall):
    with Cluster(*server.address, pool_size_max=1, timeout_s=6_000, connect_timeout_s=600) as client:
        transaction, pool = hold_only_connection(client)
        server.handshake_replies[b"HELLO"] = b""
        result = threads.submit(client.run, GET, RetryBudget(600_000, 16))
        wait_until(lambda: bool(pool.waiters), "the waiter")
        pool.silence.count(now_ms := clock.monotonic_ms(), now_ms + 599_900, 599_900)
        stall(600)
        transaction.reset()
        assert assess_failure(result.exception(30)).opens_breaker


def test_requests_that_were_abandoned_early_do_not_add_up_to_a_silent_node():
    silence = PoolSilence()
    for start_ms in range(0, 1_000, 50):
        silence.count(start_ms, start_ms + 50, 50)
    assert silence.since(0) == 50
    silence.count(1_000, 1_200, 900)
    assert (silence.since(0), silence.since(1_100)) == (900, 100)
    silence.record_progress(1_200)
    silence.count(1_200, 1_250, 50)
    silence.count(1_250, 1_300, 50)
    assert silence.since(0) == 50


def test_waiter_leaves_the_queue_while_it_could_still_complete_a_request(server, threads, stall):
    with Cluster(*server.address, pool_size_max=1, timeout_s=600) as client:
        client.get("k")  # connects, which measures the setup
        client._executor.options.latency.setup_ms = 60_000
        pool = client._executor.pool_of(server.address)
        entry = pool.take_entry()
        result = threads.submit(client.get, "k")
        wait_until(lambda: bool(pool.waiters), "the waiter")
        stall(481)
        try:
            assert "pool_size_max" in str(result.exception(60))
        finally:
            pool.release([entry])


def test_silence_of_earlier_attempts_makes_a_timeout_an_outage():
    limit = TimeLimit(now_ms := clock.monotonic_ms() + 60_000, 1_000, now_ms + 1_000)
    assert limit.after_silence(300).for_step(500).is_local(100)
    assert not limit.after_silence(750).for_step(500).is_local(0)


@pytest.mark.parametrize("is_connected", [False, True])
@pytest.mark.parametrize("hung_index", [0, 1])
def test_call_that_waits_for_a_hung_node_releases_its_other_connections(
    server, threads, implementation, hung_index, is_connected
):
    with ScriptedServer(echo) as other:
        nodes = sorted([server, other], key=lambda node: node.address)
        server.slots = other.slots = slots_reply(*[node.address for node in nodes])
        keys, hung = ["bar", "foo"], nodes[hung_index]
        with Cluster(*server.address, pool_size_max=1, timeout_s=600, connect_timeout_s=600) as client:
            assert client.run_each(KeyReads(keys)) == [b"bar", b"foo"]
            hung.script = reply_sequence(b"")
            if not is_connected:
                client._executor.pool_of(hung.address).drop_idle()
                hung.handshake_replies[b"HELLO"] = b""
            pool, key = client._executor.pool_of(hung.address), keys[1 - hung_index]
            stuck = threads.submit(client.run_each, KeyReads(keys))
            try:
                wait_until(lambda: pool.silence.total_ms > 0, "the hung node's silence")
                assert threads.submit(client.get, key).result(20) == key.encode()
                assert not stuck.done()
            finally:
                hung.script, hung.handshake_replies = echo, HANDSHAKE_REPLIES
                hung.break_connections()


@pytest.mark.parametrize("holder", ["slow", "blocking"])
def test_fail_fast_waiter_outwaits_a_node_that_is_not_silent(server, threads, monkeypatch, holder):
    """Each wait for the reply counts in full, but takes almost no time."""

    def wait_briefly(interests, timeout_ms):
        # Only this thread sends the parts of the reply, so that they stay in order.
        ready = wait_ready(interests, 1)
        if not ready and pool.waiters:
            offset_ms[0] += timeout_ms
            if holder == "slow" and next(waits) % 2 == 0:
                server.push(b"+")
            if offset_ms[0] > 10 * BUDGET.limit_ms:
                monkeypatch.setattr(waiting, "wait_ready", wait_ready)
                server.push(b"\r\n" if holder == "slow" else b"_\r\n")
        return ready

    offset_ms, waits, monotonic_ms = [0], itertools.count(), clock.monotonic_ms
    with Cluster(*server.address, pool_size_max=1, timeout_s=600_000) as client:
        transaction, pool = hold_only_connection(client)
        server.script = reply_sequence(b"", b"+v\r\n")
        monkeypatch.setattr(waiting, "wait_ready", wait_briefly)
        monkeypatch.setattr(clock, "monotonic_ms", lambda: monotonic_ms() + offset_ms[0])
        held = threads.submit(transaction.get if holder == "slow" else transaction.blpop, "k")
        queued = threads.submit(client.run, GET, BUDGET)
        wait_until(lambda: held.done() or queued.done(), "a long wait")
        assert not queued.done(), queued.exception()
        held.result()
        transaction.reset()
        assert queued.result() == b"v"


def test_only_fail_fast_waiters_leave_when_the_breaker_opens(server, threads):
    with Cluster(*server.address, pool_size_max=1, timeout_s=600) as client:
        transaction, pool = hold_only_connection(client)
        hurried, patient = (
            threads.submit(client.run, GET, RetryBudget(600_000, 2)),
            threads.submit(client.get, "k"),
        )
        wait_until(lambda: len(pool.waiters) == 2, "both waiters")
        client.breaker.trip("k")
        with transaction:
            assert assess_failure(hurried.exception(60), is_admission=True).falls_back
        assert patient.result() == b"k"


@pytest.mark.parametrize("state", ["new", "connecting", "sent", "uploading", "watching"])
def test_fail_fast_waiter_detects_the_outage_that_a_patient_caller_waits_out(server, threads, state):
    def hang(command):
        is_resumed.wait(60)
        return b"+OK\r\n"

    is_resumed = threading.Event()
    with contextlib.closing(
        Cluster(*server.address, pool_size_max=1, timeout_s=600, connect_timeout_s=60)
    ) as client:
        pool = client._executor.pool_of(server.address)
        if state != "new":
            client.get("first")
        server.script = hang
        if state == "new":
            server.slots = b""
        elif state == "connecting":
            pool.drop_idle()
            server.handshake_replies = dict.fromkeys(server.handshake_replies, b"")
        patient = {
            "uploading": client.pipeline().get("k").set("k", bytes(20_000_000)).execute,
            "watching": lambda: client.pipeline(transaction=True).watch("k"),
        }.get(state, lambda: client.get("k"))
        queued = threads.submit(patient)
        try:
            wait_until(lambda: pool.silence.total_ms > 0 and not pool.has_free(), "the patient caller")
            error = threads.submit(client.run, GET, RetryBudget(300, 16)).exception(30)
            assert assess_failure(error).opens_breaker
            assert not queued.done()
        finally:
            client.close()
            is_resumed.set()
            server.slots, server.handshake_replies = CLUSTER_DISABLED, HANDSHAKE_REPLIES
            server.break_connections()


@pytest.mark.parametrize("is_tls", [False, True])
def test_stalls_while_connecting_and_loading_slots_are_not_silence(
    server, stall, monkeypatch, tmp_path, is_tls
):
    def stall_and_wait(interests, timeout_ms):
        ready = wait_ready(interests, 60_000)
        stall(60)
        # A timer of gevent, or a signal handler, can end a wait although data has arrived.
        return [] if timeout_ms > 0 and len(interests) == 1 and not next(turns) else ready

    if is_tls and shutil.which("openssl") is None:
        pytest.skip("needs openssl to create a certificate")
    turns = itertools.cycle([False, True])
    with contextlib.ExitStack() as stack:
        address, settings = server.address, dict[str, Any]()
        if is_tls:
            certificate, key = make_certificate(tmp_path)
            address = stack.enter_context(TcpProxy(server.address, (certificate, key))).address
            settings = {"ssl": True, "ssl_ca_certs": str(certificate)}
        monkeypatch.setattr(waiting, "wait_ready", stall_and_wait)
        monkeypatch.setattr(connection, "CAN_MIX_BLOCKING_CALLS", False)  # so that every reply needs a wait
        client = stack.enter_context(contextlib.closing(Cluster(*address, timeout_s=6_000, **settings)))
        assert client.run(GET, BUDGET) == b"k"
        assert server.connections == 1


@pytest.mark.parametrize("is_batch", [False, True])
def test_stall_that_also_stops_the_nodes_is_not_their_silence(server, stall, monkeypatch, is_batch):
    def stall_once(interests, timeout_ms):
        if is_resumed.is_set():
            return wait_ready(interests, timeout_ms)
        stall(60)
        threading.Timer(0.05, is_running.set).start()
        is_resumed.set()
        return []

    is_resumed, is_running = threading.Event(), threading.Event()
    with ScriptedServer(echo) as other:
        server.slots = other.slots = slots_reply(server.address, other.address)
        with Cluster(*server.address, timeout_s=600) as client:
            assert (client.get("bar"), client.get("foo")) == (b"bar", b"foo")
            server.script = other.script = lambda _: b"+v\r\n" * is_running.wait(60)
            monkeypatch.setattr(waiting, "wait_ready", stall_once)
            if is_batch:
                assert client.run_each(KeyReads(["bar", "foo"]), BUDGET) == [b"v", b"v"]
            else:
                assert client.run(GET, BUDGET) == b"v"


def test_call_that_has_stalled_past_its_timeout_blames_no_node(server, stall):
    def stall_and_remap(address):
        stall(601)
        return address

    server.handshake_replies[b"HELLO"] = b""
    client = Cluster(*server.address, timeout_s=600, address_remap=stall_and_remap)
    with pytest.raises(DeadlineExceededError) as caught:
        client.run(GET, BUDGET)
    assert (caught.value.is_local, caught.value.maybe_executed) == (True, False)
    assert not client._executor.router.refresh.is_failing


def test_stall_while_connecting_does_not_slow_the_detection_of_outages(server, stall, monkeypatch):
    def connect_and_stall(*args):
        sock = connect(*args)
        stall(500)
        return sock

    connect = connection._connect
    monkeypatch.setattr(connection, "_connect", connect_and_stall)
    with Cluster(*server.address, timeout_s=6_000) as client:
        assert client.breaker.budget.limit_ms < 500_000


@pytest.mark.parametrize("reply", [None, b"-MOVED 7629 127.0.0.1:1\r\n"])
def test_retry_that_a_stall_has_prevented_is_no_outage(server, stall, monkeypatch, reply):
    def stall_and_reply(_command):
        stall(601)
        return reply

    with Cluster(*server.address, timeout_s=600) as client:
        server.script = stall_and_reply
        # The reply has arrived by the time that the process resumes.
        monkeypatch.setattr(waiting, "wait_ready", lambda interests, _: wait_ready(interests, 60_000))
        with pytest.raises(DeadlineExceededError) as caught:
            client.run(GET, BUDGET)
        assert not assess_failure(caught.value).opens_breaker


def test_slot_table_is_refreshed_although_the_pool_is_exhausted(server):
    server.slots = slots_reply(server.address)
    with Cluster(*server.address, pool_size_max=1) as client, hold_only_connection(client)[0]:
        client._executor.reload_slots()
        assert server.slots_queries == 2


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports the size of the send queue")
def test_upload_from_the_kernels_send_queue_is_progress(server, monkeypatch):
    def drain_slowly(_sock):
        if not (queued := next(sizes, 0)):
            server.push(b"+v\r\n")
            is_answered.set()
        return queued

    left, right = socket.socketpair()
    with left, right:
        left.send(b"unread")
        assert tcp.unacknowledged_bytes(left) > 0
    sizes, is_answered = iter(range(9, 0, -1)), threading.Event()
    with Cluster(*server.address, timeout_s=600) as client:
        server.script = reply_sequence(b"")
        monkeypatch.setattr(tcp, "unacknowledged_bytes", drain_slowly)
        monkeypatch.setattr(
            waiting, "wait_ready", lambda ready, _: wait_ready(ready, 60_000 * is_answered.is_set())
        )
        assert client.run(GET, RetryBudget(500, 0)) == b"v"


@pytest.mark.parametrize("is_batch", [False, True])
def test_upload_that_fills_the_send_buffer_progresses_while_the_buffer_drains(
    server, monkeypatch, implementation, is_batch
):
    def drain_slowly(_sock):
        if not (queued := next(sizes, 0)):
            is_drained.set()
        return queued

    def wait_once_drained(interests, _timeout_ms):
        return wait_ready(interests, 60_000) if is_drained.is_set() else []

    sizes, is_drained = iter(range(9, 0, -1)), threading.Event()
    upload, budget = read_request("GET", "k", bytes(20_000_000), "v"), RetryBudget(500, 0)
    with Cluster(*server.address, timeout_s=600) as client:
        monkeypatch.setattr(tcp, "unacknowledged_bytes", drain_slowly)
        monkeypatch.setattr(waiting, "wait_ready", wait_once_drained)
        assert (client.run_each([upload], budget)[0] if is_batch else client.run(upload, budget)) == b"v"


@pytest.mark.parametrize("is_pipelined", [False, True])
def test_blocking_commands_leave_the_pool_to_other_commands(server, threads, implementation, is_pipelined):
    def block_until_released(command):
        if command[0] == b"BLPOP":
            released.wait(60)
            return b"_\r\n"
        return echo(command)

    def block():
        return (
            client.pipeline().get("k").blpop("jobs", 0).execute()[1]
            if is_pipelined
            else client.blpop("jobs", 0)
        )

    server.script, released = block_until_released, threading.Event()
    with Cluster(*server.address, pool_size_max=1) as client:
        blocked = threads.submit(block)
        wait_until(lambda: any(command[0] == b"BLPOP" for command in server.received), "BLPOP")
        try:
            assert client.get("k") == b"k"
            assert not blocked.done()
        finally:
            released.set()
        assert blocked.result() is None


def test_dropped_client_closes_its_connections_without_a_garbage_collection(server, implementation):
    server.script = reply_sequence(b"+v\r\n", b"-WRONGTYPE no\r\n")
    gc.disable()
    try:
        client = Cluster(*server.address)
        assert client.get("k") == b"v"
        with contextlib.suppress(WrongTypeError):
            client.get("k")
        idle = client._executor.pool_of(server.address)._entries._free[-1].connection
        del client
        assert idle is not None
        assert idle.fileno() == -1
    finally:
        gc.enable()


@pytest.mark.parametrize(
    "replies", [[b"*1\r\n+v\r\n"], [None, b"*1\r\n+v\r\n"], [None]], ids=["ok", "retry", "error"]
)
@pytest.mark.parametrize(
    "use",
    [
        lambda client: client.get("k"),
        lambda client: client.mget(["k"]),
        lambda client: client.run_each([GET]),
        lambda client: client.pipeline().get("k").execute(),
        lambda client: client.pipeline(transaction=True).execute(),
    ],
    ids=["command", "multi-key", "chunk", "pipeline", "transaction"],
)
def test_pipelines_and_network_errors_leave_no_cycle_that_holds_a_client(server, replies, use):
    async def use_async():
        client = AsyncCluster(*server.address, retries_max=1)
        executors.append(weakref.ref(client._executor))
        with contextlib.suppress(ClusterError):
            await use(client)

    gc.disable()
    try:
        server.script = reply_sequence(*replies)
        client = Cluster(*server.address, retries_max=1)
        executors: list[weakref.ref[Any]] = [weakref.ref(client._executor)]
        with contextlib.suppress(ClusterError):
            use(client)
        del client
        server.script = reply_sequence(*replies)
        asyncio.run(use_async())
        assert [executor() for executor in executors] == [None, None]
    finally:
        gc.enable()


def test_short_lived_clients_leave_no_objects_behind():
    def count_objects(clients):
        for _ in range(clients):
            Cluster("127.0.0.1", 1)
        gc.collect()
        return len(gc.get_objects())

    before = count_objects(1)
    assert count_objects(500) - before < 500


LATE_PATCH = """
import sys
from pycluster.client import Cluster
client = Cluster(sys.argv[1], int(sys.argv[2]), pool_size_max=1, timeout_s=30, connect_timeout_s=30)
from gevent import monkey; monkey.patch_all()
import gevent
greenlets = [gevent.spawn(client.get, "k") for _ in range(20)]
assert [greenlet.get() for greenlet in greenlets] == [b"v"] * 20
"""


def test_client_that_was_created_before_gevents_patch_yields_in_all_its_waits(server):
    pytest.importorskip("gevent")
    server.script = reply_sequence(b"-TRYAGAIN later\r\n", b"+v\r\n")
    subprocess.run([sys.executable, "-c", LATE_PATCH, *map(str, server.address)], check=True, timeout=120)
