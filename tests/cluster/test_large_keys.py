"""Keys that exceed the request limits survive `restore`, `import`, slot migration, replication and the AOF.

Most tests lower the limits to their minimum of 1 MiB, so that a key of a few megabytes is too large.
"""

import random
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from differential.server import start_subject
from support.backups import run, succeed
from support.following_import import following_import
from support.random_values import FAR_FUTURE_MS
from support.slot_transfers import SlotTransfer, transfer_between
from support.waiting import wait_until

from pycluster.client import Cluster
from pycluster.client.slots import key_slot
from pycluster.cluster.slots import SlotRange
from pycluster.supervisor.testing.local_cluster import LocalCluster
from pycluster.transfer.large_values import buffer_key
from pycluster.transfer.snapshot_keys import KeyReader

MIB = 1 << 20
LOW_LIMITS = {"proto-max-bulk-len": "1mb", "client-query-buffer-limit": "1mb"}
HIGH_LIMITS = {"proto-max-bulk-len": "512mb", "client-query-buffer-limit": "1gb"}
BLOCK = random.Random(0).randbytes(3 * MIB // 2)
NUMBERS = [b"%d:%b" % (number, BLOCK[number : number + 200]) for number in range(8_000)]
WRITES: list[tuple[Any, ...]] = [
    ("SET", "{k}string", BLOCK),
    ("APPEND", "{k}string", b"end"),
    ("SETBIT", "{k}bits", 16 * MIB, 1),
    ("RPUSH", "{k}list", BLOCK, *NUMBERS),
    ("PEXPIREAT", "{k}list", FAR_FUTURE_MS),
    ("SADD", "{k}set", BLOCK, BLOCK[1:], BLOCK[2:]),
    ("ZADD", "{k}zset", *(each for member in NUMBERS for each in (1, member))),
    ("HSET", "{k}hash", "large", BLOCK, "small", 1),
    ("HPEXPIREAT", "{k}hash", FAR_FUTURE_MS, "FIELDS", 1, "large"),
    ("XADD", "{k}stream", "1-1", "field", BLOCK),
    ("XGROUP", "CREATE", "{k}stream", "readers", 0),
    ("XREADGROUP", "GROUP", "readers", "first", "STREAMS", "{k}stream", ">"),
    ("JSON.SET", "{k}json", "$", f'["{BLOCK.hex()}"]'),
    ("TOPK.RESERVE", "{k}top", 1),
    ("TOPK.ADD", "{k}top", BLOCK),
    ("VADD", "{k}vectors", "VALUES", 1, 1, BLOCK),
    *(("SET", f"{{k}}medium:{number}", BLOCK[:400_000]) for number in range(8)),
]
READS: list[tuple[Any, ...]] = [
    ("GET", "{k}string"),
    ("BITPOS", "{k}bits", 1),
    ("LRANGE", "{k}list", 0, -1),
    ("PEXPIRETIME", "{k}list"),
    ("SORT_RO", "{k}set", "ALPHA"),
    ("ZRANGE", "{k}zset", 0, -1),
    ("HMGET", "{k}hash", "large", "small"),
    ("HPEXPIRETIME", "{k}hash", "FIELDS", 2, "large", "small"),
    ("XRANGE", "{k}stream", "-", "+"),
    ("XPENDING", "{k}stream", "readers"),
    ("JSON.GET", "{k}json"),
    ("TOPK.LIST", "{k}top"),
    ("VRANGE", "{k}vectors", "-", "+"),
    ("GET", "{k}medium:7"),
    ("KEYS", "*pycluster:restore*"),
]


def write_keys(client: Any) -> None:
    for command in WRITES:
        client.execute(*command)


def read_keys(client: Any) -> list[int]:
    """Return hashes of the replies, which keep a failure's report short."""
    return [hash(repr(client.execute(*command))) for command in READS]


def limit_args(limits: dict[str, str]) -> list[str]:
    return ["CONFIG", "SET", *(each for pair in limits.items() for each in pair)]


@contextmanager
def standalone(folder: Path, **options: str) -> Iterator[Any]:
    folder.mkdir(exist_ok=True)
    with (
        start_subject(folder, dir=str(folder), **options) as node,
        Cluster("127.0.0.1", node.port, timeout_s=120) as client,
    ):
        yield client


def replicate(replica: Any, primary: Any) -> None:
    replica.execute("REPLICAOF", *primary.primaries[0])
    wait_until(lambda: b"link_status:up" in bytes(replica.execute("INFO", "replication")), "the full sync")


@pytest.fixture(scope="module")
def source(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    with standalone(tmp_path_factory.mktemp("source")) as client:
        write_keys(client)
        yield client


@pytest.fixture(scope="module")
def backup(source: Any, tmp_path_factory: pytest.TempPathFactory) -> str:
    folder = str(tmp_path_factory.mktemp("backups") / "backup")
    succeed("backup", folder, "--from", str(source.primaries[0]))
    return folder


@pytest.fixture(scope="module")
def limited() -> Iterator[LocalCluster]:
    with LocalCluster(
        nodes=2, replicas=0, settings=LOW_LIMITS, redis_port=0, cache_port=0, plain_port=0, proxy_port=0
    ) as cluster:
        yield cluster


def test_restore_sends_a_value_above_the_limits_in_chunks(tmp_path: Path) -> None:
    with standalone(tmp_path / "node") as node:
        node.execute("SET", "key", BLOCK)
        node.execute("SAVE")
        node.execute("DEL", "key")
        node.execute(*limit_args(LOW_LIMITS))
        succeed("restore", str(tmp_path / "node" / "dump.rdb"), "--to", str(node.primaries[0]))
        assert node.execute("KEYS", "*") == [b"key"]
        assert node.execute("GET", "key") == BLOCK


@pytest.mark.extended("restores 20 MB into a node with a replica")
def test_restore_replaces_an_abandoned_buffer_and_reaches_the_replica_and_the_aof(
    source: Any, backup: str, tmp_path: Path
) -> None:
    options = {"appendonly": "yes", **LOW_LIMITS}
    with standalone(tmp_path / "a", **options) as primary, standalone(tmp_path / "b", **options) as replica:
        replicate(replica, primary)
        primary.execute("RESTORECHUNK", buffer_key(b"{k}list"), 0, "left by an interrupted restore")
        succeed("restore", backup, "--to", str(primary.primaries[0]), "--missing")
        assert primary.execute("WAIT", 1, 60_000) == 1
        assert read_keys(primary) == read_keys(replica) == read_keys(source)
    with standalone(tmp_path / "a", **options) as restarted:
        assert read_keys(restarted) == read_keys(source)


@pytest.mark.extended("restores 20 MB at each kind of port")
@pytest.mark.parametrize("port", ["url", "redis_url", "cache_url", "plain_url", "proxy_url"])
def test_restore_works_at_every_kind_of_port(
    source: Any, backup: str, limited: LocalCluster, port: str
) -> None:
    with Cluster.from_url(getattr(limited, port)) as target:
        target.flushall()
        succeed("restore", backup, "--to", getattr(limited, port))
        assert read_keys(target) == read_keys(source)


@pytest.mark.extended("imports 40 MB")
def test_import_copies_large_keys_and_large_commands(
    source: Any, limited: LocalCluster, tmp_path: Path
) -> None:
    with Cluster.from_url(limited.url) as target:
        target.flushall()
        with following_import(str(source.primaries[0]), limited, tmp_path / "output"):
            source.execute("SET", "later", BLOCK)
        assert read_keys(target) == read_keys(source)
        assert target.execute("GET", "later") == BLOCK


@pytest.mark.extended("migrates 20 MB")
def test_slot_migration_ignores_the_request_limits(source: Any, limited: LocalCluster) -> None:
    with (
        Cluster.from_url(limited.url, decode_responses=True) as admin,
        Cluster.from_url(limited.url) as client,
    ):
        client.flushall()
        client.execute_all(*limit_args(HIGH_LIMITS))
        write_keys(client)
        client.execute_all(*limit_args(LOW_LIMITS))
        slot = key_slot(b"{k}")
        ports = sorted(client.primaries, key=lambda node: -int(client.execute("DBSIZE", node=node)))
        transfer = transfer_between(admin, ports[0][1], ports[1][1], SlotRange(slot, slot))
        with SlotTransfer(limited.directory, (transfer,)) as migration:
            migration.wait()
        assert client.execute("DBSIZE", node=ports[1]) > 0
        assert read_keys(client) == read_keys(source)


@pytest.mark.extended("restarts a node twice")
@pytest.mark.parametrize("preamble", ["yes", "no"])
def test_aof_loads_after_the_limits_were_lowered(source: Any, tmp_path: Path, preamble: str) -> None:
    options = {"appendonly": "yes", "aof-use-rdb-preamble": preamble}
    with standalone(tmp_path, **options) as node:
        write_keys(node)
    with standalone(tmp_path, **options, **LOW_LIMITS) as node:
        assert read_keys(node) == read_keys(source)
        node.execute("BGREWRITEAOF")
        wait_until(lambda: b"aof_rewrite_in_progress:0" in bytes(node.execute("INFO")), "the rewrite")
    with standalone(tmp_path, **options, **LOW_LIMITS) as node:
        assert read_keys(node) == read_keys(source)


@pytest.mark.extended("runs two restores")
def test_older_replica_causes_a_single_restore_or_a_clear_error(
    source: Any, backup: str, tmp_path: Path
) -> None:
    with (
        standalone(tmp_path, **LOW_LIMITS) as target,
        socket.create_connection(target.primaries[0]) as replica,
    ):
        replica.sendall(b"PSYNC ? -1\r\n")
        assert replica.recv(1)
        done = run("restore", backup, "--to", str(target.primaries[0]))
        assert done.returncode != 0
        assert "exceed the target's" in done.stderr
        assert "upgrade every host first" in done.stderr
        assert target.execute("EXISTS", "{k}list", "{k}medium:7") == 1

        target.execute(*limit_args(HIGH_LIMITS))
        target.execute("ACL", "SETUSER", "default", "-config")
        succeed("restore", backup, "--to", str(target.primaries[0]), "--missing")
        assert read_keys(target) == read_keys(source)


@pytest.mark.extended("transfers a list of 520 MiB four times, and needs 2 GB of memory")
def test_list_above_512_mib_is_restored_imported_and_sent_to_a_tool_with_sync(tmp_path: Path) -> None:
    count, block = 520, BLOCK[:MIB]

    def check(client: Any) -> None:
        assert client.execute("LLEN", "list") == count
        assert all(
            client.execute("LINDEX", "list", at) == b"%d%b" % (at, block) for at in range(0, count, 37)
        )

    folder = str(tmp_path / "backup")
    with standalone(tmp_path / "node") as node, LocalCluster(nodes=1, replicas=0) as cluster:
        address = str(node.primaries[0])
        node.execute("SET", "other", 1)
        for number in range(count):
            node.execute("RPUSH", "list", b"%d%b" % (number, block))
        succeed("backup", folder, "--from", address)
        node.flushall()
        succeed("restore", folder, "--to", address, "--match", "other")
        assert node.execute("KEYS", "*") == [b"other"]
        succeed("restore", folder, "--to", address, "--missing")
        check(node)

        with socket.create_connection(node.primaries[0]) as tool, tool.makefile("rb") as stream:
            tool.sendall(b"SYNC\r\n")
            remaining_bytes = int(next(line for line in stream if line != b"\n").removeprefix(b"$"))
            reader, sizes = KeyReader(), dict[bytes, int]()
            while chunk := stream.read(min(remaining_bytes, MIB)):
                remaining_bytes -= len(chunk)
                sizes |= {key: len(payload) for _, key, _, payload in reader.feed(chunk)}
            assert reader.splitter.done
            assert sizes[b"list"] > count * MIB

        succeed("import", address, "--to", cluster.url)
        with Cluster.from_url(cluster.url) as target:
            check(target)
