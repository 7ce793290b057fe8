"""A stalled disk delays neither the readers of a port nor a replica's full sync."""

import os
import select
import shutil
import socket
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
import redis
from differential.server import start_program
from differential.wire import encode
from proxy.clusters import HOST, connect
from replication.servers import Peer, start, wait_in_sync
from support.command_line import CommandLine
from support.programs import require_program
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.chaos.disks import DiskImage
from pycluster.chaos.matrix.deployments import probe_capabilities
from pycluster.supervisor.changes.checks.ports import find_free_port_range

pytestmark = pytest.mark.extended("freezes a disk image")

BUSY_REQUESTS = 200
"""After this many requests in a row, a client of a Redis port uses a shared link."""
AOF_QUEUE_MIB = 64

Exchange = tuple[bytes, bytes]
"""A request and its reply."""
REDIS_READ, REDIS_WRITE = (encode([b"GET", b"r"]), b"$-1\r\n"), (encode([b"SET", b"w", b"1"]), b"+OK\r\n")
MEMCACHED_READ, MEMCACHED_WRITE = (b"get r\r\n", b"END\r\n"), (b"set w 0 0 1\r\n1\r\n", b"STORED\r\n")
READ_ONLY_SCRIPT = (encode([b"EVAL_RO", b"return redis.call('GET', KEYS[1])", b"1", b"r"]), b"$-1\r\n")


def run_with_disk(
    path: Path, test: Callable[[DiskImage, ExitStack], None], file_system: str = "ext4"
) -> None:
    """Run a test in a thread, which stays in the disk's private mount namespace."""

    def run() -> None:
        if problem := probe_capabilities(single_host=True).no_images:
            pytest.skip(problem)
        with ExitStack() as stack:
            test(stack.enter_context(DiskImage(path, file_system)), stack)

    with ThreadPoolExecutor(1) as thread:
        thread.submit(run).result()


def expect(connection: socket.socket, reply: bytes) -> None:
    with connection.makefile("rb") as replies:
        assert replies.read(len(reply)) == reply


def read_repeatedly(connection: socket.socket, read: Exchange) -> None:
    for _ in range(2):
        connection.sendall(read[0] * BUSY_REQUESTS)
        expect(connection, read[1] * BUSY_REQUESTS)


def fill_aof_queue(node: redis.Redis, port: int, stack: ExitStack) -> None:
    """Send writes until the node postpones them."""
    filler = stack.enter_context(socket.create_connection((HOST, port), WAIT_TIMEOUT_S))
    for _ in range(2 * AOF_QUEUE_MIB):
        filler.sendall(encode([b"SET", b"filler", bytes(1 << 20)]))
        wait_until(
            lambda: is_answered(filler) or node.info("persistence")["write_stall_ms"], "a reply or a stall"
        )
        if not is_answered(filler):
            return
        filler.recv(100)
    pytest.fail("the AOF's queue has not filled")


def is_answered(connection: socket.socket) -> bool:
    return bool(select.select([connection], [], [], 0)[0])


@pytest.mark.parametrize("policy", ["always", "everysec"])
def test_reads_continue_at_every_port_while_writes_wait(tmp_path: Path, policy: str) -> None:
    def test(disk: DiskImage, stack: ExitStack) -> None:
        # `env` prevents a fork of the preloaded CLI, which would not see the mount.
        cli, first = CommandLine(tmp_path / "disk/data", ("env",)), find_free_port_range(5)
        node_ports, (redis_port, cache_port, memcached_port) = (first, first + 1), range(first + 2, first + 5)
        stack.callback(cli.run, "down")
        cli.succeed(
            *("up", "--detach", "--nodes", "1", "--replicas", "0", "--port", str(first)),
            *("--appendonly", "yes", "--appendfsync", policy, "--proxy-workers", "1"),
            *("--redis-port", str(redis_port), "--cache-port", f"{cache_port},timeout=100"),
            *("--memcached-port", f"{memcached_port}=cluster,timeout=100"),
        )
        nodes = [stack.enter_context(connect(port)) for port in node_ports]
        for node in nodes:
            wait_until(lambda: not node.info()["aof_rewrite_in_progress"], "the AOF")  # noqa: B023
        writers = []
        with disk.frozen():
            if policy == "everysec":
                fill_aof_queue(nodes[0], cache_port, stack)
                fill_aof_queue(nodes[1], redis_port, stack)
            for port, read, write in [
                (redis_port, REDIS_READ, REDIS_WRITE),
                (cache_port, REDIS_READ, REDIS_WRITE),
                (memcached_port, MEMCACHED_READ, MEMCACHED_WRITE),
            ]:
                reader, writer = (
                    stack.enter_context(socket.create_connection((HOST, port), WAIT_TIMEOUT_S))
                    for _ in range(2)
                )
                read_repeatedly(writer, read)
                writer.sendall(write[0] + read[0])
                writers.append((writer, write[1] + read[1]))
                read_repeatedly(reader, read)
                read_repeatedly(reader, read)
                if read == REDIS_READ:
                    read_repeatedly(reader, READ_ONLY_SCRIPT)
            # Without a changed setting, CONFIG REWRITE has no file to write.
            nodes[0].config_set("slowlog-max-len", 77)
            rewriter = stack.enter_context(socket.create_connection((HOST, first), WAIT_TIMEOUT_S))
            rewriter.sendall(encode([b"CONFIG", b"REWRITE"]))
            writers.append((rewriter, b"+OK\r\n"))
            for _ in range(BUSY_REQUESTS):
                assert nodes[0].ping()
            assert not any(is_answered(writer) for writer, _ in writers)
        for writer, replies in writers:
            expect(writer, replies)

    run_with_disk(tmp_path / "disk", test)


@pytest.mark.parametrize("option", ["--redis-port", "--cache-port"])
def test_write_that_exceeds_the_allocated_space_delays_no_reader(tmp_path: Path, option: str) -> None:
    def test(disk: DiskImage, stack: ExitStack) -> None:
        cli, first = CommandLine(tmp_path / "disk/data", ("env",)), find_free_port_range(3)
        stack.callback(cli.run, "down")
        cli.succeed(
            *("up", "--detach", "--nodes", "1", "--replicas", "0", "--port", str(first)),
            *("--appendonly", "yes", "--proxy-workers", "1", option, f"{first + 2},timeout=100"),
        )
        node = stack.enter_context(connect(first + (option == "--redis-port")))
        reader, writer = (
            stack.enter_context(socket.create_connection((HOST, first + 2), WAIT_TIMEOUT_S)) for _ in range(2)
        )
        for connection in (reader, writer):
            read_repeatedly(connection, REDIS_READ)
        with disk.frozen():
            while not node.info("persistence")["write_stall_ms"]:
                writer.sendall(encode([b"SET", b"filler", bytes(10_000)]))
                wait_until(
                    lambda: is_answered(writer) or node.info("persistence")["write_stall_ms"],
                    "a reply or a stall",
                )
                if is_answered(writer):
                    expect(writer, b"+OK\r\n")
            read_repeatedly(reader, REDIS_READ)
            assert not is_answered(writer)
        expect(writer, b"+OK\r\n")

    run_with_disk(tmp_path / "disk", test)


@pytest.mark.parametrize(("file_system", "reserves_space"), [("ext4", True), ("btrfs", False)])
def test_reply_on_a_nearly_full_volume_waits_for_the_write_unless_its_space_is_reserved(
    tmp_path: Path, file_system: str, reserves_space: bool
) -> None:
    def test(disk: DiskImage, stack: ExitStack) -> None:
        with (tmp_path / "disk/ballast").open("wb") as ballast:
            os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(ballast.name).free - (128 << 20))
        options = ["--appendonly", "yes", "--dir", str(tmp_path / "disk")]
        # A forked server would not see the mount.
        process = start_program(
            "pycluster", tmp_path / "node", [sys.executable, "-m", "pycluster", "node", *options]
        )
        stack.callback(process.stop)
        node = stack.enter_context(connect(process.port))
        writer = stack.enter_context(socket.create_connection((HOST, process.port), WAIT_TIMEOUT_S))
        with disk.frozen():
            writer.sendall(REDIS_WRITE[0])
            wait_until(lambda: is_answered(writer) or node.info()["write_stall_ms"], "a reply or a stall")
            assert is_answered(writer) == reserves_space
        expect(writer, REDIS_WRITE[1])

    require_program(f"mkfs.{file_system}")
    run_with_disk(tmp_path / "disk", test, file_system)


def test_full_sync_that_needs_a_file_uses_memory_during_a_stall(tmp_path: Path) -> None:
    def test(disk: DiskImage, stack: ExitStack) -> None:
        primary = start("ours", tmp_path / "primary")
        stack.callback(primary.process.stop)
        # The limit holds one copy of the keys, but not two.
        options = ["--save", "", "--maxmemory", "24mb", "--dir", str(tmp_path / "disk")]
        options += ["--enable-debug-command", "yes"]
        # A forked server would not see the mount.
        process = start_program(
            "pycluster", tmp_path / "replica", [sys.executable, "-m", "pycluster", "node", *options]
        )
        stack.callback(process.stop)
        replica = Peer(process, redis.Redis(port=process.port, decode_responses=True), "ours", tmp_path, {})
        for peer in (primary, replica):
            peer.client.mset({f"key:{number}": os.urandom(7_000).hex() for number in range(1_000)})
        with disk.frozen():
            replica.replicate_from(primary.port)
            wait_in_sync(primary, replica)
        assert "the disk is stalled" in replica.process.log.read_text()

    run_with_disk(tmp_path / "disk", test)
