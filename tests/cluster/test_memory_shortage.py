"""Buffers may take the memory that the machine has left, and no more."""

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import attrs
import pytest
import redis
from differential.wire import encode
from support.advice import wait_for_report
from support.command_line import CommandLine
from support.machine_memory import RESERVE_MIB, TOTAL_MIB, MachineMemory
from support.retries import NO_RETRY
from support.slow_client import start_request
from support.value_sizes import changing_size
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range

pytestmark = pytest.mark.extended

READERS_COUNT = 6
REQUEST = encode([b"MGET", *[b"report"] * 2_000])
"""Its reply takes 20 MB."""


@attrs.frozen
class Host:
    memory: MachineMemory
    node_port: int
    cache_port: int


@pytest.fixture(scope="module")
def running_host(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Host]:
    folder = tmp_path_factory.mktemp("shortage")
    memory, port = MachineMemory(folder), find_free_port_range(2)
    pycluster = [sys.executable, "-m", "pycluster"]
    options = ["--nodes", "1", "--replicas", "0", "--cache", "1gb", "--save", "", "--dir", str(folder / "c")]
    ports = ["--port", str(port), "--cache-port", str(port + 1)]
    subprocess.run(memory.wrap([*pycluster, "up", "--detach", *options, *ports]), check=True)
    try:
        redis.Redis(port=port).set("report", os.urandom(10_000))
        yield Host(memory, port, port + 1)
    finally:
        subprocess.run([*pycluster, "down", "--dir", folder / "c"], check=True)


@pytest.fixture
def host(running_host: Host) -> Host:
    running_host.memory.set_available(TOTAL_MIB // 2)
    redis.Redis(port=running_host.node_port).config_set("maxmemory-clients", 0)
    return running_host


def start_readers(stack: ExitStack, port: int) -> list[socket.socket]:
    return [stack.enter_context(start_request(("127.0.0.1", port), REQUEST)) for _ in range(READERS_COUNT)]


def receives_whole_reply(reader: socket.socket) -> bool:
    missing = len(b"*2000\r\n") + 2_000 * (len(b"$10000\r\n\r\n") + 10_000)
    try:
        while missing and (data := reader.recv(1 << 20)):
            missing -= len(data)
    except ConnectionResetError:
        return False
    return missing == 0


@pytest.mark.parametrize("port_name", ["node_port", "cache_port"])
def test_slow_readers_are_served_while_memory_is_spare(host: Host, port_name: str) -> None:
    with ExitStack() as stack:
        readers = start_readers(stack, getattr(host, port_name))
        assert all(map(receives_whole_reply, readers))


@pytest.mark.parametrize("port_name", ["node_port", "cache_port"])
def test_slow_readers_are_disconnected_when_memory_is_short(host: Host, port_name: str) -> None:
    port = getattr(host, port_name)
    with ExitStack() as stack, redis.Redis(port=port, retry=NO_RETRY, single_connection_client=True) as small:
        small_id = small.client_id()
        readers = start_readers(stack, port)
        count = small.info("clients")["connected_clients"]
        host.memory.set_available(RESERVE_MIB // 8)
        wait_until(
            lambda: small.info("clients")["connected_clients"] <= count - READERS_COUNT, "the disconnects"
        )
        assert not any(map(receives_whole_reply, readers))
        assert (small.client_id(), small.strlen("report")) == (small_id, 10_000)


def test_explicit_client_limit_replaces_the_derived_one(host: Host) -> None:
    redis.Redis(port=host.node_port).config_set("maxmemory-clients", "1gb")
    host.memory.set_available(RESERVE_MIB // 8)
    with ExitStack() as stack:
        assert all(map(receives_whole_reply, start_readers(stack, host.node_port)))


def test_lagging_replica_is_disconnected_when_memory_is_short(host: Host) -> None:
    node = redis.Redis(port=host.node_port)
    with start_request(("127.0.0.1", host.node_port), encode([b"PSYNC", b"?", b"-1"])):
        wait_until(lambda: node.info("replication")["slave0"]["state"] == "online", "the full sync")
        for _ in range(50):
            node.set("written", b"x" * (1 << 20))
        assert node.info("replication")["connected_slaves"] == 1
        host.memory.set_available(RESERVE_MIB // 8)
        wait_until(lambda: node.info("replication")["connected_slaves"] == 0, "the disconnect")
        wait_until(lambda: node.info("memory")["used_memory"] < 20 << 20, "the stream to be freed")


def overwrite_keys(node: redis.Redis) -> None:
    """Write 100 MB, always to the same keys, each of which changes its size."""
    turn = node.incr("turns")
    for batch in range(100):
        node.mset(
            {
                f"{{k}}{batch}:{number}": os.urandom(changing_size(1_000, batch + turn))
                for number in range(1_000)
            }
        )


def test_stalled_backup_is_disconnected_when_memory_is_short(host: Host) -> None:
    node = redis.Redis(port=host.node_port)
    overwrite_keys(node)
    with socket.create_connection(("127.0.0.1", host.node_port)) as backup:
        backup.sendall(encode([b"REPLCONF", b"capa", b"eof", b"rdb-only", b"1"]))
        assert backup.recv(5) == b"+OK\r\n"
        backup.sendall(encode([b"SYNC"]))
        assert backup.recv(1)
        overwrite_keys(node)
        assert node.info("replication")["connected_slaves"] == 1
        host.memory.set_available(RESERVE_MIB // 8)
        wait_until(lambda: node.info("replication")["connected_slaves"] == 0, "the disconnect")


def test_snapshot_on_a_stalled_disk_delays_only_writes_when_memory_is_short(host: Host) -> None:
    node = redis.Redis(port=host.node_port)
    overwrite_keys(node)
    # The save blocks until its temporary file, a pipe, has a reader.
    pipe = Path(str(node.config_get("dir")["dir"]), f"temp-{node.info('server')['process_id']}.rdb")
    os.mkfifo(pipe)
    node.bgsave()
    try:
        overwrite_keys(node)
        assert "rdb_memory_wait_ms" not in node.info("persistence")
        host.memory.set_available(RESERVE_MIB // 8)
        wait_until(lambda: "rdb_memory_wait_ms" in node.info("persistence"), "the backpressure")
        writer = socket.create_connection(("127.0.0.1", host.node_port))
        writer.sendall(encode([b"SET", b"postponed", b"1"]))
        wait_until(lambda: node.info("clients")["blocked_clients"], "the write to wait")
        assert node.get("postponed") is None
    finally:
        pipe.read_bytes()
    with writer:
        assert writer.recv(5) == b"+OK\r\n"


def test_buffers_and_full_syncs_are_limited_without_maxmemory(tmp_path: Path) -> None:
    memory, port = MachineMemory(tmp_path), find_free_port_range(2)
    cli = CommandLine(tmp_path / "data")
    with cli, ExitStack() as stack, redis.Redis(port=port) as node, redis.Redis(port=port + 1) as replica:
        options = ("--nodes", "2", "--replicas", "1", "--port", str(port), "--save", "")
        CommandLine(cli.path, tuple(memory.wrap([]))).succeed("up", "--detach", *options)
        node.set("report", os.urandom(10_000))
        node.set("large", os.urandom(20 << 20))
        memory.set_available(RESERVE_MIB)
        assert all(map(receives_whole_reply, start_readers(stack, port)))
        readers = start_readers(stack, port)
        memory.set_available(RESERVE_MIB // 8)
        wait_until(lambda: node.info()["evicted_clients"] >= READERS_COUNT, "the disconnects")
        assert not any(map(receives_whole_reply, readers))

        cli.node_process(1).send_signal(signal.SIGKILL)
        wait_for_report(cli, "status", lambda output: "this host can spare only" in output)
        assert replica.dbsize() == 0
        memory.set_available(TOTAL_MIB // 2)
        wait_until(lambda: replica.dbsize() == 2, "the full sync")
