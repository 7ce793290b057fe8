"""Numbered databases in cluster mode, compared with a Valkey cluster node that owns all slots."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from client_servers.valkey import Server, send_command
from differential.engines import Engines
from differential.wire import Wire
from support.ports import free_port
from support.waiting import wait_until

# `_` stands for a space inside an argument. The slot of `{a}` is 15495.
COMMANDS = """
    CONFIG GET cluster-databases
    CONFIG SET cluster-databases 4
    CONFIG SET notify-keyspace-events KA
    SELECT 16
    SELECT 15
    SET {a}1 fifteen
    SET b fifteen
    SELECT 3
    GET {a}1
    MSET {a}1 three {a}2 three {a}3 three
    MOVE {a}1 15
    MOVE {a}2 15
    MOVE {a}3 16
    COPY {a}1 {a}1 DB 0
    COPY {a}3 {a}1 REPLACE DB 15
    COPY {a}1 b DB 0
    SWAPDB 0 3
    MULTI
    SELECT 7
    SET {a}1 seven
    SELECT 15
    EXEC
    EVAL redis.call("SELECT",7)_return_redis.call("GET",KEYS[1]) 1 {a}1
    GET {a}1
    DBSIZE
    CLUSTER COUNTKEYSINSLOT 15495
    CLUSTER SLOT-STATS SLOTSRANGE 15495 15495
    CLUSTER SLOT-STATS ORDERBY KEY-COUNT LIMIT 2
    INFO keyspace
    SELECT 7
    CLUSTER GETKEYSINSLOT 15495 10
    CLUSTERSCAN 0-{a}-0 SLOT 15495
    SCAN 0 COUNT 100000 MATCH {a}*
    ACL SETUSER seven on nopass ~* +@all db=7
    AUTH seven any
    GET {a}1
    SELECT 3
    MOVE {a}1 3
    COPY {a}1 {a}4 DB 3
    FLUSHALL
    CLUSTER FLUSHSLOT 15495
    FLUSHDB
    AUTH default any
    INFO keyspace
    CLUSTER FLUSHSLOT 3300
    INFO keyspace
    CLUSTER FLUSHSLOT 15495
    INFO keyspace
    SET b seven
    SELECT 0
    FLUSHALL
    INFO keyspace
"""


def transcript(port: int) -> tuple[list[tuple[str, bytes]], list[bytes]]:
    """Run the commands. Return each with its reply, and the sorted keyspace events that they published."""
    lines = [line.strip() for line in COMMANDS.strip().splitlines()]
    with Wire(port) as wire, Wire(port, resp=3) as subscriber:
        subscriber.exchange_raw(b"PSUBSCRIBE __keyspace@*\r\nPING\r\n", 1)
        frames = wire.exchange(
            [tuple(arg.replace("_", " ").encode() for arg in line.split()) for line in lines]
        )
        subscriber.call(b"PING")
    return [(line, frame.raw) for line, frame in zip(lines, frames, strict=True)], sorted(
        each.raw for each in subscriber.pushes
    )


@pytest.fixture
def valkey_port(tmp_path: Path) -> Iterator[int]:
    options = ("--cluster-enabled", "yes", "--cluster-port", str(free_port()), "--cluster-databases", "16")
    server = Server.start(tmp_path, *options)
    try:
        wait_until(server.is_up, "the server to start")
        assert send_command(server.address, "CLUSTER", "ADDSLOTSRANGE", 0, 16_383) == b"OK"
        wait_until(lambda: b"cluster_state:ok" in send_command(server.address, "CLUSTER", "INFO"), "serving")
        yield server.address.port
    finally:
        server.stop()


def test_commands_on_several_databases_match_valkey(valkey_port: int) -> None:
    with Engines(1, {"cluster-databases": "16"}) as engines:
        assert transcript(engines.ports[0]) == transcript(valkey_port)
