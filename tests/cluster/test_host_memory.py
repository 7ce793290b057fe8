"""A cluster without `maxmemory` refuses writes before the kernel kills one of its processes."""

import os
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
import redis
from support.advice import wait_for_report, wait_until_resolved
from support.command_line import CommandLine
from support.ports import free_port
from support.waiting import wait_until

from pycluster.bench.memory.cgroup import MemoryCgroup, memory_cgroup
from pycluster.chaos.replicas.comparison import compare_cluster
from pycluster.chaos.topology import Topology
from pycluster.supervisor.changes.checks.ports import find_free_port_range

pytestmark = pytest.mark.extended

LIMIT_BYTES = 512 << 20
VALUE = os.urandom(50_000)
BATCH = 20
PROBLEM = "with OOM: it has no maxmemory"


@pytest.fixture
def cgroup() -> Iterator[MemoryCgroup]:
    with ExitStack() as stack:
        try:
            created = stack.enter_context(memory_cgroup(LIMIT_BYTES))
        except OSError as exc:
            pytest.skip(f"needs a memory cgroup of its own: {exc}")
        yield created


def fill(client: redis.Redis) -> str:
    """Add keys until the node refuses a write, and return its error."""

    def write_all() -> None:
        for start in range(client.dbsize(), LIMIT_BYTES // len(VALUE), BATCH):
            with client.pipeline(transaction=False) as pipeline:
                for number in range(start, start + BATCH):
                    pipeline.set(f"page:{number}", VALUE)
                pipeline.execute()

    with pytest.raises(redis.OutOfMemoryError) as refusal:
        write_all()
    return str(refusal.value)


def fill_until_reported(client: redis.Redis, cli: CommandLine, command: str, problem: str) -> str:
    """Return the output of `command` once it has `problem`. Buffers that drain make space for more keys."""

    def is_reported(output: str) -> bool:
        fill(client)
        return problem in output

    return wait_for_report(cli, command, is_reported)


def accepts_writes(client: redis.Redis) -> bool:
    with suppress(redis.OutOfMemoryError):
        return bool(client.set("key", VALUE))
    return False


def test_full_host_refuses_writes_and_recovers_after_deletions(tmp_path: Path, cgroup: MemoryCgroup) -> None:
    port = find_free_port_range(2)
    cli = CommandLine(tmp_path / "data")
    with cli, redis.Redis(port=port) as client:
        options = ("--nodes", "2", "--replicas", "1", "--port", str(port), "--appendonly", "yes")
        CommandLine(cli.path, cgroup.wrapper).succeed("up", "--detach", *options)
        with pytest.raises(redis.OutOfMemoryError):
            client.set("huge", bytes(LIMIT_BYTES // 2))
        error = fill(client)
        assert "--cache" in error
        assert "--maxmemory" in error
        assert client.dbsize() * len(VALUE) > LIMIT_BYTES / 5
        assert client.get("page:0") == VALUE

        # A rewrite fits in the reserve. An automatic one may already be running.
        with suppress(redis.ResponseError):
            client.bgrewriteaof()
        wait_until(lambda: not client.info("persistence")["aof_rewrite_in_progress"], "the rewrite")
        assert client.info("persistence")["aof_last_bgrewrite_status"] == "ok"
        assert "--cache" in fill_until_reported(client, cli, "status", PROBLEM)
        compare_cluster(Topology([cli.directory]))

        assert all(client.delete(f"page:{number}") for number in range(0, 2_000, 2))
        wait_until(lambda: accepts_writes(client), "writes to resume")
        wait_until_resolved(cli, PROBLEM, source="status")
    assert cgroup.oom_kill_count() == 0


def test_primary_refuses_writes_when_the_host_of_its_replica_is_full(
    tmp_path: Path, cgroup: MemoryCgroup
) -> None:
    large, small = CommandLine(tmp_path / "large"), CommandLine(tmp_path / "small")
    port, bus_port = free_port(), free_port()
    with large, small, redis.Redis(port=port) as client:
        options = ("--detach", "--nodes", "1", "--save", "")
        large.succeed("up", *options, "--replicas", "0", "--port", str(port), "--bus-port", str(bus_port))
        CommandLine(small.path, cgroup.wrapper).succeed(
            *("up", *options, "--port", str(replica_port := free_port()), "--bus-port", str(free_port())),
            *("--join", f"127.0.0.1:{bus_port}", "--secret-file", str(large.path / "secret")),
        )
        wait_until(lambda: client.wait(1, 100) == 1, "the replica")
        assert "a replica's host is out of memory" in fill(client)
        problem = f"{PROBLEM}, and the host of its replica 127.0.0.1:{replica_port}"
        fill_until_reported(client, large, "doctor", problem)
        assert compare_cluster(Topology([large.directory, small.directory])) > 0

        client.flushall()
        wait_until(lambda: accepts_writes(client), "writes to resume")
    assert cgroup.oom_kill_count() == 0
