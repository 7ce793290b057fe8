"""A cache port's reports cover all shards, with the shape, the count and the order of one server's."""

import re
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from differential.server import Server
from differential.wire import Wire
from proxy.clusters import HOST, ProxiedCluster, connect, proxied_cluster
from support.waiting import wait_until

LOG_LENGTH = 20


@pytest.fixture(scope="module")
def cluster() -> Iterator[ProxiedCluster]:
    with proxied_cluster(nodes=4, replicas=1, settings={"slowlog-max-len": str(LOG_LENGTH)}) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def port(cluster: ProxiedCluster) -> int:
    return cluster.open_port("--cache-port")


@pytest.fixture(scope="module")
def keys(cluster: ProxiedCluster) -> list[str]:
    return cluster.key_per_shard("key")


@pytest.fixture
def client(port: int) -> Iterator[Any]:
    with connect(port, single_connection_client=True) as client:
        client.flushall()
        client.config_resetstat()
        yield client


@pytest.mark.parametrize("resp", [b"2", b"3"])
@pytest.mark.parametrize("get", [b"SLOWLOG GET %d", b"COMMANDLOG GET %d SLOW"])
def test_slow_log_matches_valkey(port: int, valkey: Server, keys: list[str], resp: bytes, get: bytes) -> None:
    def logs(wire: Wire) -> tuple[list[list[bytes]], list[object]]:
        wire.call(b"HELLO", resp)
        wire.call(b"CONFIG", b"SET", b"slowlog-log-slower-than", b"0", b"slowlog-max-len", b"%d" % LOG_LENGTH)
        for number in range(2 * LOG_LENGTH):
            wire.call(b"SET", keys[number % 3 % 2].encode(), b"%d" % number)
        for _ in range(2):
            wire.call(b"KEYS", b"none")
        commands: list[list[bytes]] = []
        found: list[object] = []
        for count in (3, 0, -1, 1_000):
            entries = wire.call(*(get % count).split())
            ids = [int(entry.items[0].text) for entry in entries]
            assert ids == sorted({*ids}, reverse=True)
            found.append([len(entry.items) for entry in entries])
            commands.append([entry.items[3].raw for entry in entries])
        found += [wire.call(b"SLOWLOG", b"LEN").raw, len(wire.call(b"SLOWLOG", b"GET").items)]
        found += [wire.call(b"SLOWLOG", b"GET", b"-2").raw, wire.call(b"COMMANDLOG", b"LEN", b"other").raw]
        wire.call(b"CONFIG", b"SET", b"slowlog-log-slower-than", b"-1")
        wire.call(b"SLOWLOG", b"RESET")
        return commands, [*found, wire.call(b"SLOWLOG", b"LEN").raw]

    with Wire(port) as ours, valkey.connect() as theirs:
        (our_logs, our_replies), (their_logs, their_replies) = logs(ours), logs(theirs)
    assert our_replies == their_replies
    for our_log, their_log in zip(our_logs, their_logs, strict=True):
        # A primary also logs its replica's periodic REPLCONF ACK, which displaces the oldest entry.
        own = [command for command in our_log if b"REPLCONF" not in command]
        assert own == their_log[: len(own)]


def test_info_counts_commands_and_connections_as_one_server(client: Any, port: int, keys: list[str]) -> None:
    client.set(keys[0], 1, ex=1_000)
    client.mset({f"{{{keys[1]}}}{number}": 1 for number in range(3)})
    for number in range(3):
        client.expire(f"{{{keys[1]}}}{number}", 5_000)
    assert client.dbsize() == 4
    with connect(port) as other:
        info = other.info("all")
    assert (info["total_connections_received"], info["cmdstat_dbsize"]["calls"]) == (1, 1)
    assert info["cmdstat_expire"]["calls"] == 3
    assert info["db0"]["avg_ttl"] == pytest.approx(4_000_000, abs=100_000)
    assert info["mem_fragmentation_ratio"] == pytest.approx(
        info["used_memory_rss"] / info["used_memory"], abs=0.01
    )
    assert info["used_memory_peak"] >= info["used_memory"]


def test_info_has_the_fields_of_a_node_in_their_order(cluster: ProxiedCluster, port: int) -> None:
    def names(port: int) -> list[bytes]:
        with Wire(port) as wire:
            text = wire.call(b"INFO", b"server", b"clients", b"memory", b"persistence", b"modules").text
        return [line.partition(b":")[0] for line in text.splitlines()]

    assert names(port) == names(cluster.primaries()[0].port)


def test_function_library_is_counted_once(client: Any) -> None:
    client.function_load("#!lua name=library\nredis.register_function('f', function() return 1 end)")
    info = client.info("memory")
    assert (info["number_of_libraries"], info["number_of_functions"]) == (1, 1)


def test_last_save_is_that_of_the_shard_that_saved_first(cluster: ProxiedCluster, client: Any) -> None:
    first, second = cluster.primaries()
    with connect(first.port) as newer, connect(second.port) as older:
        wait_until(lambda: newer.save() and newer.lastsave() > older.lastsave(), "a newer save")
        assert client.lastsave() == older.lastsave()
        assert client.info()["rdb_last_save_time"] == older.info()["rdb_last_save_time"]


def test_failed_save_of_any_shard_shows(cluster: ProxiedCluster, client: Any) -> None:
    for primary in cluster.primaries():
        with connect(primary.port) as node:
            node.save()
            file = Path(node.config_get("dir")["dir"], node.config_get("dbfilename")["dbfilename"])
            file.unlink()
            (file / "obstacle").mkdir(parents=True)
            node.bgsave()
            wait_until(lambda: client.info()["rdb_last_bgsave_status"] == "err", "the failed save")
            (file / "obstacle").rmdir()
            file.rmdir()
            node.save()
            assert client.info()["rdb_last_bgsave_status"] == "ok"


def test_memcached_stats_count_clients_and_flushes_once(cluster: ProxiedCluster) -> None:
    with socket.create_connection((HOST, cluster.memcached_port)) as sock, sock.makefile("rb") as replies:
        sock.sendall(b"stats reset\r\nflush_all\r\nstats\r\n")
        stats = dict(re.findall(rb"STAT (\S+) (\S+)", b"".join(iter(replies.readline, b"END\r\n"))))
    names = (b"cmd_flush", b"curr_connections", b"connection_structures", b"total_connections")
    assert [stats[name] for name in names] == [b"1", b"1", b"1", b"0"]
