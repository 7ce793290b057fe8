"""The connections of a Redis port keep their state through a failover."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest
from differential.wire import CLOSED, Wire, encode
from proxy import load
from proxy.clusters import HOST, ProxiedCluster, connect, proxied_cluster
from proxy.comparison import commands
from proxy.redis_port import call, client_fields, read_until, send
from support.processes import kill_process, suspended
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.client import Cluster
from pycluster.supervisor.directory.bus_state import load_cluster_map

INVALIDATE_ALL = b">2\r\n$10\r\ninvalidate\r\n_\r\n"
MESSAGE = b"*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n"
STATE_FIELDS = [
    "id",
    "addr",
    "laddr",
    "name",
    "flags",
    "db",
    "sub",
    "psub",
    "ssub",
    "multi",
    "user",
    "redir",
    "resp",
    "lib-name",
    "lib-ver",
]


@pytest.fixture(scope="module")
def cluster() -> Iterator[ProxiedCluster]:
    settings = {"consistency": "acknowledged", "ack-timeout": "1000"}
    with proxied_cluster(nodes=2, replicas=1, workers=2, settings=settings) as running:
        yield running


@pytest.fixture(scope="module")
def shared_port(cluster: ProxiedCluster) -> int:
    return cluster.open_port("--redis-port")


@pytest.fixture
def port(cluster: ProxiedCluster, shared_port: int) -> int:
    cluster.wait_for_replica(cluster.plain_primary())
    with Wire(shared_port) as wire:
        assert call(wire, "FLUSHALL") == b"+OK\r\n"
    return shared_port


def states(port: int) -> dict[str, list[str]]:
    """Return the CLIENT LIST fields of each named client of the port."""
    with connect(port) as client:
        named = (each for each in client.client_list() if each["name"].startswith("test-"))
        return {each["name"]: [each[field] for field in STATE_FIELDS] for each in named}


def test_state_of_every_connection_is_restored(cluster: ProxiedCluster, port: int) -> None:
    with ExitStack() as stack:

        def client(name: str, *lines: str, resp: int = 2) -> Wire:
            wire = stack.enter_context(Wire(port, resp=resp))
            for reply in wire.exchange(commands(f"CLIENT SETNAME test-{name}", *lines)):
                assert not reply.is_error, reply
            return wire

        admin = client("admin", "ACL SETUSER app on >secret ~* &* +@all")
        digest = admin.call(b"SCRIPT", b"LOAD", b"return 7").text.decode()
        modes = ("CLIENT NO-TOUCH on", "CLIENT NO-EVICT on", "CLIENT SETINFO lib-name lib")
        client("modes", "AUTH app secret", "SELECT 3", *modes, resp=3)
        client("reset", "SELECT 3", *modes, "RESET", "CLIENT SETNAME test-reset")
        client("executed", "MULTI", "SELECT 4", "CLIENT NO-TOUCH on", "EXEC")
        queueing = client("queueing", "MULTI", "INCR n", "SELECT 5", f"EVALSHA {digest} 0")
        aborted = client("aborted", "MULTI", "INCR never")
        assert call(aborted, "NOSUCH").startswith(b"-ERR")
        waiting = client("waiting", "SET written 1")
        watching = client("watching", "WATCH w")
        subscriber = client("subscriber", "PSUBSCRIBE p*")
        client("unsubscribed", "SUBSCRIBE gone", "UNSUBSCRIBE gone")
        monitor = client("monitor", "MONITOR")
        blocked = client("blocked")
        send(blocked, "BLPOP queue 0")
        silent = client("silent")
        send(silent, "CLIENT REPLY OFF", "INCR silent")
        tracking = client("tracking", "CLIENT TRACKING on OPTIN NOLOOP", "CLIENT CACHING yes", resp=3)
        broadcast = client(
            "broadcast", "CLIENT TRACKING on BCAST PREFIX a", "CLIENT TRACKING on BCAST PREFIX b", resp=3
        )
        target = client("target")
        redirecting = client("redirecting", f"CLIENT TRACKING on REDIRECT {client_fields(target)['id']}")
        target.call(b"SUBSCRIBE", b"__redis__:invalidate")
        wait_until(lambda: call(admin, "GET silent") == b"$1\r\n1\r\n", "the silent write")
        wait_until(lambda: "b" in states(port)["test-blocked"], "the client to block")
        before = states(port)
        del before["test-subscriber"]

        cluster.kill(cluster.plain_primary())

        wait_until(lambda: states(port) == before, "all clients to be restored")
        # The new primary may lack the client's earlier write.
        assert call(waiting, "WAIT 1 0") == b":0\r\n"
        assert call(queueing, "EXEC") == b"*3\r\n:1\r\n+OK\r\n:7\r\n"
        assert call(aborted, "EXEC").startswith(b"-EXECABORT")
        for expected in (b"*-1\r\n", b"*1\r\n:1\r\n"):
            assert watching.exchange(commands("MULTI", "INCR w", "EXEC"))[-1].raw == expected
        assert subscriber.frames(1) == [CLOSED]
        assert call(admin, "PUBLISH gone x") == b":0\r\n"
        wait_until(lambda: monitor.frames(1)[0].text.endswith(b'"PUBLISH" "gone" "x"'), "the monitor's line")
        assert call(admin, "RPUSH queue job") == b":1\r\n"
        assert blocked.frames(1)[0].items[1].text == b"job"
        send(silent, "INCR silent", "CLIENT REPLY ON", "GET silent")
        assert [frame.text for frame in silent.frames(2)] == [b"OK", b"2"]
        assert call(tracking, "GET a") == call(tracking, "GET b") == b"_\r\n"
        assert {push.raw for push in tracking.pushes} == {INVALIDATE_ALL}
        assert call(redirecting, "GET b") == b"$-1\r\n"
        assert call(admin, "SET b 1") == call(admin, "SET a 1") == b"+OK\r\n"
        invalidate_a, invalidate_b = (
            INVALIDATE_ALL.replace(b"_", b"*1\r\n$1\r\n" + key) for key in (b"a", b"b")
        )
        assert read_until(tracking, invalidate_a) == []
        assert set(read_until(broadcast, invalidate_b)) == {INVALIDATE_ALL}
        assert read_until(broadcast, invalidate_a) == []
        assert set(read_until(target, MESSAGE + b"*1\r\n$1\r\nb\r\n")) == {MESSAGE + b"$-1\r\n"}


def test_transaction_whose_reply_was_lost_runs_once_and_changes_the_state(
    cluster: ProxiedCluster, port: int
) -> None:
    primary = cluster.plain_primary()
    replica = cluster.wait_for_replica(primary)
    with Wire(port) as wire, connect(primary.port) as node:
        assert call(wire, "WATCH k") == b"+OK\r\n"
        changes = node.info("persistence")["rdb_changes_since_last_save"]
        with suspended(replica.pid):
            send(wire, "MULTI", "INCR k", "SELECT 1", "EXEC", "INCR k", "SELECT 0", "GET k")
            wait_until(lambda: node.info("persistence")["rdb_changes_since_last_save"] > changes, "the EXEC")
            kill_process(primary.pid)
        replies = [frame.raw for frame in wire.frames(7)]
    # The transaction is aborted only if the replica has not received it.
    assert replies[3:] in (
        [b"*2\r\n:1\r\n+OK\r\n", b":1\r\n", b"+OK\r\n", b"$1\r\n1\r\n"],
        [b"*-1\r\n", b":1\r\n", b"+OK\r\n", b"$1\r\n1\r\n"],
    )
    cluster.wait_for_replica(replica)


def test_replayed_write_to_a_watched_key_aborts_the_transaction(cluster: ProxiedCluster, port: int) -> None:
    primary = cluster.plain_primary()
    replica = cluster.wait_for_replica(primary)
    with Wire(port) as wire, connect(primary.port) as node:
        assert call(wire, "PING") == b"+PONG\r\n"
        changes = node.info("persistence")["rdb_changes_since_last_save"]
        with suspended(replica.pid):
            # The first write holds back the reply to WATCH.
            send(wire, "INCR first", "WATCH k", "INCR k")
            wait_until(
                lambda: node.info("persistence")["rdb_changes_since_last_save"] >= changes + 2, "the writes"
            )
            kill_process(primary.pid)
        assert [frame.text for frame in wire.frames(3)] == [b"1", b"OK", b"1"]
        assert wire.exchange(commands("MULTI", "INCR k", "EXEC"))[-1].raw == b"*-1\r\n"
    cluster.wait_for_replica(replica)


@pytest.mark.extended
@pytest.mark.parametrize("source", ["stream", "snapshot"])
def test_killed_client_is_not_restored_by_the_new_primary(
    cluster: ProxiedCluster, port: int, source: str
) -> None:
    def in_sync_set() -> set[object]:
        shards = load_cluster_map(cluster.cli.directory).shards
        return {each for shard in shards if shard.primary_id == primary.node_id for each in shard.in_sync_set}

    primary = cluster.plain_primary()
    replica = cluster.wait_for_replica(primary)
    with (
        Wire(port) as killed,
        Wire(port) as other,
        connect(primary.port) as node,
        Wire(primary.port) as writer,
    ):
        client_id = client_fields(killed)["id"]
        assert call(other, "PING") == b"+PONG\r\n"
        send(killed, "BLPOP jobs 0")
        wait_until(lambda: node.info("clients")["blocked_clients"] == 1, "the client to block")
        with suspended(cluster.proxy_process().pid):
            assert node.client_kill_filter(_id=client_id) == 1
            wait_until(lambda: node.info("clients")["blocked_clients"] == 0, "the link to close")
            if source == "snapshot":
                full_syncs, before = node.info("stats")["sync_full"], in_sync_set()
                kill_process(replica.pid)
                wait_until(lambda: node.info("stats")["sync_full"] > full_syncs, "a full sync")
                wait_until(lambda: bool(in_sync_set() - before), "the new replica to be in sync")
                replica = cluster.wait_for_replica(primary)
            assert call(writer, "RPUSH jobs job") == call(writer, "WAIT 1 0") == b":1\r\n"
            kill_process(primary.pid)
        assert killed.frames(1) == [CLOSED]
        assert call(other, "LLEN jobs") == b":1\r\n"
    cluster.wait_for_replica(replica)


def test_kill_is_not_confirmed_until_the_replica_has_it(cluster: ProxiedCluster, port: int) -> None:
    primary = cluster.plain_primary()
    replica = cluster.wait_for_replica(primary)
    with Wire(port) as killed, Wire(primary.port) as node:
        client_id = client_fields(killed)["id"]
        with suspended(replica.pid):
            assert call(node, f"CLIENT KILL ID {client_id}").startswith(b"-NOACK")
        assert killed.frames(1) == [CLOSED]


@pytest.mark.extended
def test_transaction_of_the_python_client_is_not_reopened(cluster: ProxiedCluster, port: int) -> None:
    def increment() -> object:
        with client.pipeline(transaction=True) as transaction:
            transaction.incr("k")
            return transaction.execute()

    with Cluster(HOST, port, timeout_s=WAIT_TIMEOUT_S) as client:
        assert increment() == [1]
        cluster.kill(cluster.plain_primary())
        assert (client.incr("k"), increment()) == (2, [3])


@pytest.mark.extended
@pytest.mark.parametrize(
    "case",
    [
        pytest.param("script", marks=pytest.mark.extended("the same test at a proxy port")),
        "transaction",
        "script at a proxy port",
    ],
)
def test_only_a_transaction_publishes_again_when_it_runs_again(
    cluster: ProxiedCluster, port: int, case: str
) -> None:
    primary = cluster.plain_primary()
    if case == "script at a proxy port":
        port, primary = cluster.port, cluster.primary_of("k")
    replica = cluster.wait_for_replica(primary)
    source = b"""
        local receivers = redis.call('PUBLISH', 'news', 'script')
        while redis.call('INFO', 'server'):find('process_id:' .. ARGV[1] .. '\\r') do end
        return receivers"""
    requests: list[tuple[bytes, ...]] = [(b"EVAL", source, b"1", b"k", str(primary.pid).encode())]
    proxy, repeated = cluster.proxy_process(), []
    if case == "transaction":
        requests = [(b"MULTI",), *requests, (b"PUBLISH", b"news", b"direct"), (b"EXEC",)]
        repeated = [b"script", b"direct"]
    with Wire(port) as wire, Wire(port) as interrupted, Wire(replica.port) as subscriber:
        call(interrupted, "SUBSCRIBE news")
        wire.send_raw(b"".join(map(encode, requests)))
        assert interrupted.frames(1)[0].items[2].text == b"script"
        # The proxy repeats the request only after the next subscriber has arrived.
        with suspended(proxy.pid), connect(replica.port) as node:
            kill_process(primary.pid)
            wait_until(lambda: node.role()[0] == b"master", "the promotion")
            call(subscriber, "SUBSCRIBE news")
        assert wire.frames(len(requests))[-1].raw == (b"*2\r\n:1\r\n:1\r\n" if repeated else b":0\r\n")
        assert interrupted.frames(1) == [CLOSED]
        assert call(wire, "EVAL return(redis.call('PUBLISH','news','last')) 1 k") == b":1\r\n"
        messages = subscriber.frames(len(repeated) + 1)
        assert [message.items[2].text for message in messages] == [*repeated, b"last"]
    cluster.wait_for_replica(replica)


def test_commands_run_once_and_in_order(cluster: ProxiedCluster, port: int) -> None:
    keys = ["a", "b"]
    kinds = (load.pipelines, load.transactions, load.scripts, load.queues, load.counters)
    with load.running_workloads({each.__name__: each(port, keys) for each in kinds}) as wait_for_progress:
        for fault in (cluster.restart, cluster.kill):
            fault(cluster.plain_primary())
            wait_for_progress()


def test_pipelined_writes_and_messages_survive_planned_failovers(cluster: ProxiedCluster, port: int) -> None:
    @contextmanager
    def announced_writes() -> Iterator[load.Step]:
        with Wire(port) as publisher, Wire(port) as subscriber:
            call(subscriber, "SUBSCRIBE c")

            def step(number: int) -> None:
                counts = range(1, 21)
                lines = (line for count in counts for line in (f"INCR k{number}", f"PUBLISH c {count}"))
                replies = b"".join(reply.raw for reply in publisher.exchange(commands(*lines)))
                assert replies == b"".join(b":%d\r\n:1\r\n" % count for count in counts)
                assert [int(message.items[2].text) for message in subscriber.frames(len(counts))] == [*counts]

            yield step

    with load.running_workloads({"announced writes": announced_writes()}) as wait_for_progress:
        for change in (cluster.switch_over, cluster.restart):
            change(cluster.plain_primary())
            wait_for_progress()


@pytest.mark.parametrize("command", ["CLUSTER FAILOVER", "CLUSTER FAILOVER FORCE"])
def test_replica_accepts_a_manual_failover(cluster: ProxiedCluster, port: int, command: str) -> None:
    replica = cluster.wait_for_replica(cluster.plain_primary())
    with Wire(port) as client, Wire(replica.port) as operator:
        assert call(client, command) == b"-ERR This instance has cluster support disabled\r\n"
        assert call(client, "INCR k") == b":1\r\n"
        assert call(operator, command) == b"+OK\r\n"
        assert call(client, "INCR k") == b":2\r\n"
        wait_until(lambda: cluster.plain_primary().pid == replica.pid, "the replica to be the primary")


def test_shutdown_stops_only_one_primary(cluster: ProxiedCluster, port: int) -> None:
    replica = cluster.wait_for_replica(cluster.plain_primary())
    with Wire(port) as wire, Wire(port) as other:
        assert call(other, "INCR k") == b":1\r\n"
        assert wire.call(b"SHUTDOWN") == CLOSED
        assert call(other, "INCR k") == b":2\r\n"
    wait_until(lambda: cluster.plain_primary().pid == replica.pid, "the replica to be the primary")
