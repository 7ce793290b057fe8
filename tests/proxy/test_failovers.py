"""In acknowledged mode, clients without retries notice neither failovers nor slot migrations."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import pytest
import redis
from differential.wire import CLOSED, Wire, encode
from proxy import load
from proxy.clusters import HOST, ProxiedCluster, connect, proxied_cluster
from proxy.comparison import commands
from support.processes import kill_process, suspended
from support.tiers import RUN_ALL
from support.waiting import WAIT_TIMEOUT_S, attempts_until_timeout, wait_until

from pycluster.client import key_slot
from pycluster.supervisor.monitoring.report.report import NodeReport

Fault = Callable[[ProxiedCluster, str], None]
"""Takes the slot of a key away from its current primary."""


def kill(cluster: ProxiedCluster, key: str) -> None:
    cluster.kill(cluster.primary_of(key))


def switch_over(cluster: ProxiedCluster, key: str) -> None:
    cluster.switch_over(cluster.primary_of(key))


def restart(cluster: ProxiedCluster, key: str) -> None:
    cluster.restart(cluster.primary_of(key))


def move_slot(cluster: ProxiedCluster, key: str) -> None:
    cluster.move_slots(str(key_slot(key.encode())), cluster.other_primary(key))


@pytest.fixture(scope="module")
def shared_cluster() -> Iterator[ProxiedCluster]:
    settings = {"consistency": "acknowledged", "ack-timeout": "1000", "notify-keyspace-events": "Eh"}
    with proxied_cluster(nodes=4, replicas=1, has_plain_port=True, workers=2, settings=settings) as running:
        yield running


@pytest.fixture
def cluster(shared_cluster: ProxiedCluster) -> ProxiedCluster:
    shared_cluster.flush()
    return shared_cluster


def all_workloads(cluster: ProxiedCluster, keys: list[str]) -> dict[str, load.Workload]:
    return {
        "RESP2 pipelines": load.pipelines(cluster.port, keys, protocol=2),
        "RESP3 pipelines in database 1": load.pipelines(cluster.port, keys, protocol=3, db=1),
        "split commands": load.split_commands(cluster.port, keys),
        "transactions": load.transactions(cluster.per_shard_port, keys),
        "scripts": load.scripts(cluster.port, keys),
        "queues": load.queues(cluster.port, keys),
        "memcached": load.memcached_requests(cluster.memcached_port, keys),
    }


@pytest.mark.parametrize(
    "fault",
    [
        *(kill, switch_over, move_slot),
        pytest.param(restart, marks=pytest.mark.extended("test_commands_run_once_and_in_order[switch_over]")),
    ],
)
def test_commands_run_once_and_in_order(cluster: ProxiedCluster, fault: Fault) -> None:
    keys = cluster.key_per_shard("k")
    with load.running_workloads(all_workloads(cluster, keys)) as wait_for_progress:
        for key in keys * (3 if RUN_ALL else 1):
            fault(cluster, key)
            wait_for_progress()


@pytest.mark.extended("test_commands_run_once_and_in_order[kill]")
def test_commands_run_once_and_in_order_when_a_primary_hangs() -> None:
    settings = {"consistency": "acknowledged", "cluster-node-timeout": "3000"}
    with proxied_cluster(nodes=4, replicas=1, settings=settings) as cluster:
        primary = cluster.primary_of("k")
        replica = cluster.wait_for_replica(primary)
        with (
            load.running_workloads(all_workloads(cluster, cluster.key_per_shard("k"))),
            suspended(primary.pid),
        ):
            cluster.wait_for_replica(replica)


@pytest.mark.extended("test_commands_run_once_and_in_order in test_redis_port_failovers.py")
def test_commands_at_a_plain_port_run_once_and_in_order(cluster: ProxiedCluster) -> None:
    port, keys = cluster.single_shard_port, ["a", "b"]
    workloads = {
        each.__name__: each(port, keys)
        for each in (load.pipelines, load.transactions, load.scripts, load.queues)
    }
    with load.running_workloads(workloads) as wait_for_progress:
        for fault in (cluster.restart, cluster.kill):
            fault(cluster.plain_primary())
            wait_for_progress()


def test_replicated_writes_whose_replies_were_lost_are_not_repeated(cluster: ProxiedCluster) -> None:
    primary = cluster.primary_of("k")
    replica = cluster.wait_for_replica(primary)
    lines = ["GET k", "INCR k", "GET k", "INCR k", "RPUSH {k}list a", "LPOP {k}list", "GET k"]
    with Wire(cluster.port) as wire, connect(primary.port) as node:
        wire.call(b"SET", b"k", b"0")
        changes = node.info("persistence")["rdb_changes_since_last_save"]
        # The primary executes the writes, but holds their replies until the replica acknowledges them.
        with suspended(replica.pid):
            wire.send_raw(b"".join(map(encode, commands(*lines))))
            wait_until(lambda: node.info("persistence")["rdb_changes_since_last_save"] > changes, "a write")
            kill_process(primary.pid)
        assert [frame.text for frame in wire.frames(len(lines))] == b"0 1 1 2 1 a 2".split()
    cluster.wait_for_replica(replica)


@contextmanager
def migrating_key_by_key(cluster: ProxiedCluster, key: str) -> Iterator[Callable[[int], bool]]:
    """Migrate the slot of `key` as redis-cli does, so that the source replies with ASK during the block.

    Yields a function that moves up to the given number of keys, and returns whether there were any.
    """
    slot, source, target = key_slot(key.encode()), cluster.primary_of(key), cluster.other_primary(key)
    with connect(source.port) as old, connect(target.port) as new:

        def move_keys(count: int) -> bool:
            if keys := old.execute_command("CLUSTER GETKEYSINSLOT", slot, count):
                old.execute_command("MIGRATE", HOST, target.port, "", 0, 60_000, "KEYS", *keys)
            return bool(keys)

        new.execute_command("CLUSTER SETSLOT", slot, "IMPORTING", source.node_id)
        old.execute_command("CLUSTER SETSLOT", slot, "MIGRATING", target.node_id)
        try:
            yield move_keys
        finally:
            while move_keys(100):
                pass
            for node in (new, old):
                node.execute_command("CLUSTER SETSLOT", slot, "NODE", target.node_id)
    wait_until(lambda: cluster.primary_of(key).name == target.name, "the slot's new owner")


def test_commands_run_once_and_in_order_during_a_key_by_key_migration(cluster: ProxiedCluster) -> None:
    keys = cluster.key_per_shard("k")
    workloads = all_workloads(cluster, keys)
    # A transaction waits while only some of its keys have moved, and MIGRATE moves one database at a time.
    del workloads["transactions"], workloads["RESP3 pipelines in database 1"]
    with (
        load.running_workloads(workloads) as wait_for_progress,
        migrating_key_by_key(cluster, keys[0]) as move_keys,
    ):
        wait_for_progress()
        while move_keys(1):
            wait_for_progress()


def test_multi_key_commands_complete_across_a_key_by_key_migration(cluster: ProxiedCluster) -> None:
    with Wire(cluster.port) as wire:
        wire.exchange(commands("MSET {m}a 1 {m}b 2"))
        with migrating_key_by_key(cluster, "m") as move_keys:
            move_keys(1)
            retries = cluster.stat("retries")
            lines = ["MGET {m}a {m}b", "MULTI", "INCR {m}a", "INCR {m}b", "EXEC", "GET {m}a", "GET {m}b"]
            wire.send_raw(b"".join(map(encode, commands(*lines))))
            wait_until(lambda: cluster.stat("retries") > retries, "the proxy to retry after TRYAGAIN")
        values, *_, executed, first, second = wire.frames(len(lines))
    assert (values.raw, executed.raw) == (encode([b"1", b"2"]), b"*2\r\n:2\r\n:3\r\n")
    assert (first.text, second.text) == (b"2", b"3")


@pytest.mark.parametrize("fault", [kill, switch_over, move_slot])
def test_connection_state_is_restored_on_the_new_primary(cluster: ProxiedCluster, fault: Fault) -> None:
    """Checks blocked commands, subscriptions, WATCH and scripts together, because each fault takes time."""
    keys = cluster.key_per_shard("k")
    with (
        Wire(cluster.port) as popper,
        Wire(cluster.port) as stream_reader,
        Wire(cluster.port) as watcher,
        Wire(cluster.port) as blocked_subscriber,
        connect(cluster.port, db=1) as client,
        closing(client.pubsub()) as subscriber,
    ):
        digest = client.script_load("return KEYS[1]")
        client.xadd("{k}stream", {"f": "old"}, id="1-1")
        for wire in (popper, stream_reader, watcher):
            wire.call(b"SELECT", b"1")
        popper.send_raw(encode([b"BLPOP", b"{k}jobs", b"0"]))
        stream_reader.send_raw(encode([b"XREAD", b"BLOCK", b"0", b"STREAMS", b"{k}stream", b"$"]))
        watcher.call(b"WATCH", b"k")
        subscriber.subscribe("k", "__keyevent@1__:hset")
        subscriber.psubscribe("pattern:*")
        subscriber.ssubscribe("{k}shard")
        confirmations = [subscriber.get_message(timeout=60)["type"] for _ in range(4)]
        assert confirmations == ["subscribe", "subscribe", "psubscribe", "ssubscribe"]
        blocked_subscriber.call(b"HELLO", b"3")
        blocked_subscriber.send_raw(encode([b"SSUBSCRIBE", b"{k}blocked"]))
        assert blocked_subscriber.frames(1)[0].items[0].text == b"ssubscribe"
        blocked_subscriber.send_raw(encode([b"BLPOP", b"{k}none", b"0"]))
        cluster.wait_for_blocked_clients(3)

        fault(cluster, "k")

        assert client.evalsha(digest, 1, "k") == b"k"
        client.set("k", "changed")
        assert watcher.exchange(commands("MULTI", "SET k overwritten", "EXEC"))[-1].is_null
        with connect(cluster.primary_of("k").port) as node:
            blocked = 2 if fault is kill else 3
            wait_until(
                lambda: node.info("clients")["blocked_clients"] == blocked, "the clients to block again"
            )
        client.rpush("{k}jobs", "job")
        client.xadd("{k}stream", {"f": "new"}, id="2-1")
        assert popper.frames(1)[0].raw == encode([b"{k}jobs", b"job"])
        (entry,) = stream_reader.frames(1)[0].items[0].items[1]
        assert entry.items[0].text == b"2-1"
        if fault is kill:
            assert blocked_subscriber.frames(1) == [CLOSED]
            with pytest.raises(redis.ConnectionError):
                subscriber.get_message(timeout=WAIT_TIMEOUT_S)
            return
        assert client.spublish("{k}blocked", "hi") == 1
        assert blocked_subscriber.frames(1)[0].items[2].text == b"hi"
        publish_until_received(subscriber, lambda: client.publish("k", "channel"), "channel")
        publish_until_received(subscriber, lambda: client.publish("pattern:1", "pattern"), "pattern")
        publish_until_received(subscriber, lambda: client.spublish("{k}shard", "shard"), "shard")
        for key in (f"{{{key}}}hash" for key in ["k", *keys]):
            publish_until_received(subscriber, lambda key=key: client.hset(key, "f", "v"), key)  # type: ignore[misc]


def publish_until_received(subscriber: redis.client.PubSub, publish: Callable[[], object], data: str) -> None:
    """Publish, and skip earlier messages until this one arrives."""
    publish()
    for _ in attempts_until_timeout(f"the message {data}"):
        while message := subscriber.get_message(timeout=0.01):
            assert message["type"].endswith("message"), "the client must not notice the new subscription"
            if message["data"] == data.encode():
                return


def test_crash_disconnects_only_the_subscribers_that_may_have_missed_a_message(
    cluster: ProxiedCluster,
) -> None:
    primary = cluster.primary_of("k")
    replica = cluster.wait_for_replica(primary)
    with Wire(cluster.port) as subscriber, connect(cluster.port) as publisher:
        subscriber.call(b"SSUBSCRIBE", b"k")
        kill_process(replica.pid)
        wait_until(lambda: cluster.wait_for_replica(primary).pid != replica.pid, "the replica's restart")
        assert publisher.spublish("k", "hello") == 1
        assert subscriber.frames(1)[0].items[2].text == b"hello"
        cluster.kill(primary)
        assert subscriber.frames(1) == [CLOSED]


@pytest.mark.extended
@pytest.mark.parametrize("is_sharded", [True, False])
def test_settings_and_users_outlive_the_nodes_that_received_them(
    cluster: ProxiedCluster, is_sharded: bool
) -> None:
    def primary() -> NodeReport:
        return cluster.primary_of("k") if is_sharded else cluster.plain_primary()

    with connect(cluster.port if is_sharded else cluster.single_shard_port) as client:
        client.config_set("slowlog-max-len", 77)
        for name in ("kept", "deleted"):
            client.execute_command("ACL", "SETUSER", name, "reset", "on", ">first", ">second")
        client.execute_command("ACL", "SETUSER", "kept", "<first", "(~a +get)")
        assert client.acl_deluser("deleted", "nobody") == 1
    for _ in range(2):
        cluster.kill(primary())
    with connect(primary().port) as node:
        assert node.config_get("slowlog-max-len") == {"slowlog-max-len": "77"}
        assert node.acl_users() == ["default", "kept"]
        user = node.acl_getuser("kept")
        assert (len(user["passwords"]), len(user["selectors"])) == (1, 1)


def test_commands_for_all_keys_are_exact_while_slots_migrate(cluster: ProxiedCluster) -> None:
    keys = sorted(b"key:%d" % number for number in range(2_000))
    with connect(cluster.port) as client, ThreadPoolExecutor(1) as pool:
        client.mset(dict.fromkeys(keys, 1))
        for _ in range(2):
            moving = pool.submit(cluster.move_slots, "0-4000", cluster.other_primary("b"))
            while not moving.done():
                assert client.dbsize() == len(keys)
                assert sorted(client.keys()) == keys
            moving.result()


def test_commands_for_all_keys_wait_for_a_key_by_key_migration(cluster: ProxiedCluster) -> None:
    with Wire(cluster.port) as wire:
        wire.exchange(commands("MSET {m}a 1 {m}b 2"))
        with migrating_key_by_key(cluster, "m") as move_keys:
            move_keys(1)
            retries = cluster.stat("retries")
            wire.send_raw(b"".join(map(encode, commands("DBSIZE", "FLUSHALL", "DBSIZE"))))
            wait_until(lambda: cluster.stat("retries") > retries, "the proxy to repeat DBSIZE")
        assert [frame.text for frame in wire.frames(3)] == [b"2", b"OK", b"0"]


@pytest.mark.extended
def test_flush_is_repeated_if_a_slot_leaves_and_returns() -> None:
    with proxied_cluster(nodes=3) as cluster, Wire(cluster.port) as wire:
        source, target, slow = cluster.primaries()
        key = cluster.key_per_shard("key")[0]
        with connect(source.port) as node, connect(slow.port) as paused:
            node.set(key, "before")
            paused.client_pause(3_600_000, all=False)
            wire.send_raw(b"".join(map(encode, commands("FLUSHALL"))))
            wait_until(lambda: not node.exists(key), "the first shard to be flushed")
            node.set(key, "missed")
            for owner in (target, source):
                cluster.move_slots(str(key_slot(key.encode())), owner)
            paused.client_unpause()
            assert [frame.text for frame in wire.frames(1)] == [b"OK"]
            assert node.dbsize() == 0


@pytest.mark.extended
def test_scan_returns_every_key_across_failovers_and_resharding(cluster: ProxiedCluster) -> None:
    keys = {b"key:%d" % number for number in range(3_000)}
    faults: list[Callable[[], None]] = [
        lambda: switch_over(cluster, "b"),
        lambda: cluster.move_slots("0-4000", cluster.other_primary("b")),
        lambda: kill(cluster, "b"),
        lambda: cluster.move_slots("12000-16383", cluster.other_primary("a")),
    ]
    with connect(cluster.port) as client:
        client.mset(dict.fromkeys(keys, 1))
        found = set()
        for key in client.scan_iter(count=50):
            found.add(key)
            if faults and len(found) > 500 * (5 - len(faults)):
                faults.pop(0)()
        assert not faults
        assert found == keys
        assert client.dbsize() == len(keys)


def test_publish_that_no_replica_acknowledges_is_delivered_once(cluster: ProxiedCluster) -> None:
    replica = cluster.wait_for_replica(cluster.plain_primary())
    with connect(cluster.single_shard_port) as client, client.pubsub() as subscriber:
        subscriber.subscribe("news")
        assert subscriber.get_message(timeout=WAIT_TIMEOUT_S)["type"] == "subscribe"
        with suspended(replica.pid):
            assert client.publish("news", "first") == 0
        client.publish("news", "last")
        messages = [subscriber.get_message(timeout=WAIT_TIMEOUT_S)["data"] for _ in range(2)]
    assert messages == [b"first", b"last"]


def test_retry_on_another_shard_is_announced_to_the_node(cluster: ProxiedCluster) -> None:
    old, new = cluster.primary_of("jobs"), cluster.other_primary("jobs")
    with Wire(cluster.port) as consumer, connect(old.port) as source, connect(new.port) as target:

        def blocked_ids() -> set[str]:
            return {
                each["id"] for each in source.client_list() if each["cmd"] == "blpop" and "b" in each["flags"]
            }

        consumer.send_raw(encode([b"BLPOP", b"jobs", b"0"]))
        wait_until(lambda: bool(blocked_ids()), "the first attempt")
        (first,) = blocked_ids()
        source.client_kill_filter(_id=first)
        wait_until(lambda: bool(blocked_ids() - {first}), "the second attempt")
        target.config_resetstat()
        move_slot(cluster, "jobs")
        wait_until(lambda: "cmdstat_once" in target.info("commandstats"), "ONCE REROUTED")
        with connect(cluster.port) as producer:
            producer.rpush("jobs", "job")
        assert consumer.frames(1)[0].items[1].text == b"job"
