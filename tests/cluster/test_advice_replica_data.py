"""`doctor` reports a replica whose data differs, never an equal replica, and its remedy works."""

import json
import random
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

import pytest
import redis
from support.advice import follow_advice
from support.cluster_state import wait_in_sync
from support.command_line import CommandLine
from support.slot_transfers import SlotTransfer, transfer_between
from support.waiting import attempts_until_timeout, wait_until

from pycluster.client import Cluster
from pycluster.cluster.messages.findings import Finding
from pycluster.cluster.slots import SlotRange
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.diagnostics.diagnosis import query_cluster
from pycluster.supervisor.diagnostics.replica_comparison import check_replica_data
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.monitoring.queries import HEALTH_QUERY

PASSWORD = "a-long-test-password"
DIFFERS, OTHER_VALUE = "its data differs", 'key "k" in database 3 had another value'
MANY = " ".join(map(str, range(4_000)))


@pytest.fixture(scope="module")
def cli(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CommandLine]:
    """Two shards and a plain port's shard, each with a writable replica."""
    cli, port = CommandLine(tmp_path_factory.mktemp("replicas") / "data"), find_free_port_range(10)
    layout = f"--nodes 4 --replicas 1 --port {port} --plain-port {port + 9}"
    settings = f"--requirepass {PASSWORD} --value-compression yes --maxmemory-policy allkeys-lru"
    with cli:
        cli.succeed("up", "--detach", *layout.split(), *settings.split(), "--replica-read-only", "no")
        wait_in_sync(cli.path)
        yield cli


@pytest.fixture
def pair(cli: CommandLine) -> Iterator[list[Any]]:
    """Database 3 on the primary and on the replica of the plain port."""
    ports = [plan.port for plan in cli.config.nodes if plan.plain_port]
    nodes: list[Any] = [redis.Redis(port=port, db=3, password=PASSWORD) for port in ports]
    nodes.sort(key=lambda node: node.role()[0])
    yield nodes
    write(nodes[0], "FLUSHALL")
    # The replica retains a difference until it reconnects.
    if compare(cli):
        nodes[1].client_kill_filter(_type="master")
    assert not compare(cli)
    for node in nodes:
        node.close()


def write(primary: Any, command: str) -> None:
    primary.execute_command(*command.split())
    assert primary.wait(1, 0) == 1


def check_once(cli: CommandLine) -> list[Finding]:
    host = HostState(cli.directory, cli.config)
    assert host.view is not None
    return [*check_replica_data(query_cluster(host, host.view, HEALTH_QUERY))]


def compare(cli: CommandLine) -> list[Finding]:
    """Return the findings of the first check that compares every replica."""
    for _ in attempts_until_timeout("a comparison of every replica"):
        findings = check_once(cli)
        if not any(each.is_note for each in findings):
            break
    return findings


def test_resync_repairs_a_replica_that_differs(cli: CommandLine, pair: list[Any]) -> None:
    primary, replica = pair
    write(primary, "SET `k` right")
    replica.set("`k`", "wrong")
    assert "--resync" in follow_advice(cli, DIFFERS)
    wait_in_sync(cli.path)
    assert not compare(cli)
    assert replica.get("`k`") == b"right"


@pytest.mark.extended
@pytest.mark.parametrize(
    ("command", "damage", "difference"),
    [
        ("SET k v", "DEL k", "database 3 had a key count of 0 instead of 1"),
        ("SET k v", "COPY k k DB 9", "database 9 had a key count of 1 instead of 0"),
        ("SET k v", "RENAME k other", 'key "k" in database 3 was missing'),
        ("SET k v EX 900", "PERSIST k", "database 3 had a TTL on 0 of its keys instead of 1"),
        ("SET k v EX 900", "EXPIRE k 9000", 'key "k" in database 3 had another expiry time'),
        ("HSETEX k EX 900 FIELDS 1 f v", "HEXPIRE k 9000 FIELDS 1 f", OTHER_VALUE),
        ("HSET k a 1 b 2", "HSET k a 2 b 1", OTHER_VALUE),
        ("RPUSH k a b", "LMOVE k k LEFT RIGHT", OTHER_VALUE),
        ("ZADD k 1 a", "ZADD k 2 a", OTHER_VALUE),
        ("XADD k * f v", "XADD k MAXLEN 1 * f w", OTHER_VALUE),
        ("JSON.SET k $ [1]", "JSON.SET k $ [2]", OTHER_VALUE),
        ("SETRANGE k 1000000 a", "SETRANGE k 1000000 b", OTHER_VALUE),
        (f"SADD k {MANY}", "SREM k 7", OTHER_VALUE),
    ],
    ids=lambda text: text.split()[0],
)
def test_difference_is_reported(
    cli: CommandLine, pair: list[Any], command: str, damage: str, difference: str
) -> None:
    primary, replica = pair
    write(primary, command)
    assert not compare(cli)
    replica.execute_command(*damage.split())
    [finding] = compare(cli)
    assert finding.problem.endswith(difference)
    write(primary, "FLUSHALL")
    assert compare(cli) == [finding], "a later sample must not hide the difference"


def test_encodings_and_reads_on_a_replica_are_no_difference(cli: CommandLine, pair: list[Any]) -> None:
    primary, replica = pair
    limits = replica.config_get("*-max-*-entries")
    for name in limits:
        replica.config_set(name, 0)
    for command in ("SADD s 3 1 2", "HSET h a 1 b 2", "ZADD z -0 a 1 b", "PFADD p a", f"HSET big {MANY}"):
        write(primary, command)
    assert replica.object("encoding", "z") != primary.object("encoding", "z")
    assert replica.pfcount("p") == 1
    assert not compare(cli)
    for name, value in limits.items():
        replica.config_set(name, value)


def test_sample_follows_the_changes_of_its_transaction(pair: list[Any]) -> None:
    primary, replica = pair
    poll = ("REPLCONF", "pycluster-compare", 1)
    assert replica.execute_command(*poll) == b"pending"
    primary.pipeline().incr("k").execute_command("REPLCONF", "pycluster-sample", 1).incr("k").execute()
    assert primary.wait(1, 0) == 1
    assert replica.execute_command(*poll) == b"equal"


def test_comparison_is_no_access(cli: CommandLine, pair: list[Any]) -> None:
    pair[0].set("k", "v")
    pair[0].restore("k", 0, pair[0].dump("k"), replace=True, idletime=1_000)
    assert not compare(cli)
    assert all(node.object("idletime", "k") > 900 for node in pair)


def test_replica_without_a_sample_is_not_reported_as_equal(cli: CommandLine, pair: list[Any]) -> None:
    pair[0].client_pause(600_000, all=False)
    try:
        [note] = check_once(cli)
    finally:
        pair[0].client_unpause()
    assert (note.kind, note.is_note) == ("not-compared", True)


@pytest.mark.extended("other tests in this file check that equal replicas are not reported")
def test_expiry_eviction_compression_and_migration_cause_no_report(cli: CommandLine) -> None:
    ports = [plan.port for plan in cli.config.nodes[:2]]
    cli.succeed("config", "set", "maxmemory", "12mb")
    with (
        Cluster("127.0.0.1", ports[0], password=PASSWORD, decode_responses=True) as client,
        redis.Redis(port=ports[0], password=PASSWORD) as node,
        continuous_writes(client),
    ):

        def has_exercised_everything() -> bool:
            assert not compare(cli)
            info = node.info()
            return all(info[name] for name in ("expired_keys", "evicted_keys", "value_compression_values"))

        wait_until(has_exercised_everything, "expiry, eviction and compression")
        planned = transfer_between(client, ports[0], ports[1], SlotRange(0, 3_999))
        with SlotTransfer(cli.path, (planned,)) as transfer, ThreadPoolExecutor() as pool:
            migration = pool.submit(transfer.wait)
            while not migration.done():
                assert not compare(cli)
            migration.result()
        assert not compare(cli)
    cli.succeed("config", "set", "maxmemory", "0")


@contextmanager
def continuous_writes(client: Cluster[str]) -> Iterator[None]:
    stop, rng = threading.Event(), random.Random(0)

    def run() -> None:
        while not stop.is_set():
            number, ttl_ms = rng.randrange(200), rng.randrange(1, 200)
            record = json.dumps([{"customer": rng.randrange(99), "state": "active"} for _ in range(50)])
            client.execute("SET", f"record:{rng.random()}", record)
            client.execute("SET", f"blob:{rng.random()}", rng.randbytes(10_000))
            client.execute("SET", f"session:{number}", record, "PX", ttl_ms)
            client.execute("HSETEX", f"hash:{number % 20}", "PX", ttl_ms, "FIELDS", 1, number, "v")

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(run)
        try:
            yield
        finally:
            stop.set()
            writer.result()
