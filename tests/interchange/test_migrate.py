"""MIGRATE between pycluster and Redis or Valkey in both directions, and its effect on other clients."""

import socket
import threading
from collections.abc import Callable, Iterator

import pytest
import redis
from differential.server import Server, start_oracle, start_redis, start_subject
from support.waiting import wait_until

HOST = "127.0.0.1"
TIMEOUT_MS = 60_000
START: dict[str, Callable[..., Server]] = {
    "valkey": start_oracle,
    "redis": start_redis,
    "pycluster": start_subject,
}


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, redis.Redis]]:
    """Clients for a node and the reference servers, by name. ``source`` is a second pycluster node."""
    running = {name: start(tmp_path_factory.mktemp(name)) for name, start in START.items()}
    running["source"] = start_subject(tmp_path_factory.mktemp("source"))
    yield {name: redis.Redis(port=server.port) for name, server in running.items()}
    for server in running.values():
        server.stop()


@pytest.fixture(autouse=True)
def _empty(servers: dict[str, redis.Redis]) -> None:
    for client in servers.values():
        client.flushall()


def _port(client: redis.Redis) -> int:
    return int(client.connection_pool.connection_kwargs["port"])


def _fill(client: redis.Redis) -> None:
    client.set("string", "v", px=500_000)
    client.rpush("list", *range(500))
    client.hset("hash", mapping={"a": 1, "b": "x" * 5_000})
    client.sadd("set", "a", "b")
    client.zadd("zset", {"a": 1.5})
    client.xadd("stream", {"a": "b"}, id="1-1")
    client.set("large", b"x" * 3_000_000)


@pytest.mark.parametrize(
    ("source", "target"),
    [
        ("source", "valkey"),
        ("source", "redis"),
        ("source", "pycluster"),
        ("valkey", "pycluster"),
        ("redis", "pycluster"),
    ],
)
def test_migrate_moves_keys_of_every_type(servers: dict[str, redis.Redis], source: str, target: str) -> None:
    source_client, target_client = servers[source], servers[target]
    _fill(source_client)
    keys = sorted(key.decode() for key in source_client.scan_iter())
    assert source_client.migrate(HOST, _port(target_client), ["string"], 3, TIMEOUT_MS) == b"OK"
    others = [key for key in keys if key != "string"]
    assert source_client.migrate(HOST, _port(target_client), [*others, "missing"], 0, TIMEOUT_MS) == b"OK"
    assert source_client.keys() == []
    assert target_client.dbsize() == len(others)
    assert target_client.lrange("list", 0, -1) == [b"%d" % number for number in range(500)]
    assert target_client.hgetall("hash") == {b"a": b"1", b"b": b"x" * 5_000}
    assert target_client.get("large") == b"x" * 3_000_000
    assert target_client.xrange("stream") == [(b"1-1", {b"a": b"b"})]
    with redis.Redis(port=_port(target_client), db=3) as third:
        assert third.get("string") == b"v"
        assert 0 < third.pttl("string") <= 500_000


CALLS: list[list[object]] = [
    ["nosuch", 0, TIMEOUT_MS],
    ["a", 0, TIMEOUT_MS],
    ["a", 0, TIMEOUT_MS, "REPLACE"],
    ["b", 0, TIMEOUT_MS, "COPY"],
    ["b", 0, TIMEOUT_MS, "COPY"],
    ["b", 0, TIMEOUT_MS, "COPY", "REPLACE"],
    ["", 0, TIMEOUT_MS, "KEYS", "b", "c", "nosuch", "d"],
    ["", 0, TIMEOUT_MS, "KEYS"],
    ["x", 0, TIMEOUT_MS, "KEYS", "e"],
    ["", 0, TIMEOUT_MS],
    ["e", 99, TIMEOUT_MS],
    ["e", "x", TIMEOUT_MS],
    ["e", 0, "x"],
    ["e", 0, TIMEOUT_MS, "FOO"],
    ["e", 0, TIMEOUT_MS, "AUTH"],
    ["e", 0, TIMEOUT_MS, "AUTH2", "user"],
    ["e", 0, TIMEOUT_MS, "AUTH2", "user", "password"],
    ["", 0, TIMEOUT_MS, "REPLACE", "KEYS", "f", "f"],
    ["g", 0, -1],
]


def test_migrate_replies_and_remaining_keys_match_valkey(servers: dict[str, redis.Redis]) -> None:
    target = servers["pycluster"]

    def conversation(source: redis.Redis) -> list[object]:
        target.flushall()
        target.set("a", "older")
        for key in "abcdefg":
            source.set(key, key)
        results: list[object] = []
        for call in CALLS:
            try:
                results.append(source.execute_command("MIGRATE", HOST, _port(target), *call))
            except redis.ResponseError as error:
                results.append(str(error))
            results.append((sorted(source.keys()), sorted(target.keys())))
        return results

    assert conversation(servers["source"]) == conversation(servers["valkey"])


def test_migrate_authenticates_to_target(servers: dict[str, redis.Redis]) -> None:
    source_client, target_client = servers["source"], servers["valkey"]
    source_client.mset({"a": 1, "b": 2, "c": 3})
    target_client.config_set("requirepass", "secret")
    try:
        with pytest.raises(redis.ResponseError, match="NOAUTH"):
            source_client.migrate(HOST, _port(target_client), ["a"], 0, TIMEOUT_MS)
        with pytest.raises(redis.ResponseError, match="WRONGPASS"):
            source_client.migrate(HOST, _port(target_client), ["a"], 0, TIMEOUT_MS, auth="wrong")
        assert source_client.migrate(HOST, _port(target_client), ["a"], 0, TIMEOUT_MS, auth="secret") == b"OK"
        assert source_client.execute_command(
            "MIGRATE", HOST, _port(target_client), "b", 0, TIMEOUT_MS, "AUTH2", "default", "secret"
        )
        assert source_client.keys() == [b"c"]
    finally:
        target_client.config_set("requirepass", "")


def test_other_clients_are_served_while_migrate_waits_for_target(servers: dict[str, redis.Redis]) -> None:
    source_client = servers["source"]
    source_client.mset({"moving": "old", "other": 1})
    with socket.create_server((HOST, 0)) as silent:
        replies: list[object] = []
        moving = threading.Thread(
            target=lambda: replies.append(
                source_client.migrate(HOST, silent.getsockname()[1], ["moving"], 0, 10_000)
            )
        )
        moving.start()
        connection, _ = silent.accept()
        with connection, redis.Redis(port=_port(source_client), socket_timeout=10) as client:
            assert b"RESTORE" in connection.recv(1_000)
            # The migrating key can be read and other keys can be written, but a write to the migrating key
            # blocks.
            assert client.get("moving") == b"old"
            assert client.incr("other") == 2
            # A running script cannot wait for a key that it has not declared.
            assert client.eval("redis.call('INCR', 'other') return redis.call('GET', 'moving')", 0) == b"old"
            with pytest.raises(redis.ResponseError, match="has not declared is being migrated"):
                client.eval("return redis.call('APPEND', 'moving', 'er')", 0)
            with redis.Redis(port=_port(source_client)) as writer:
                changed: list[object] = []
                writing = threading.Thread(target=lambda: changed.append(writer.setnx("moving", "new")))
                writing.start()
                # The client that sent MIGRATE is blocked too.
                wait_until(lambda: sum("b" in other["flags"] for other in client.client_list()) == 2, "SETNX")
                assert changed == []
                connection.sendall(b"+OK\r\n+OK\r\n")
                writing.join()
                # SETNX succeeded, so it ran after MIGRATE had deleted the old value.
                assert changed == [True]
        moving.join()
    assert replies == [b"OK"]
    assert source_client.get("moving") == b"new"


def test_migrate_fails_on_unresponsive_target_and_inside_transaction(servers: dict[str, redis.Redis]) -> None:
    source_client = servers["source"]
    source_client.set("k", "v")
    with socket.create_server((HOST, 0)) as silent:
        port = silent.getsockname()[1]
        with pytest.raises(redis.ResponseError, match="IOERR error or timeout reading to target instance"):
            source_client.migrate(HOST, port, ["k"], 0, 20)
    with pytest.raises(redis.ResponseError, match="IOERR error or timeout writing to target instance"):
        source_client.migrate(HOST, port, ["k"], 0, 1_000)
    assert source_client.get("k") == b"v"
    with pytest.raises(redis.ResponseError, match="not allowed in a transaction or script"):
        source_client.pipeline().execute_command("MIGRATE", HOST, port, "k", 0, 20).execute()
