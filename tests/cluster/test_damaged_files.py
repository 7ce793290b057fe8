"""A cluster starts although data files are damaged, and no start destroys a file."""

import os
import shutil
import socket
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
import redis
from support.advice import advised_commands, follow_advice, wait_for_report
from support.command_line import CommandLine
from support.crashes import crash_host
from support.ports import free_port
from support.processes import kill_process, suspended
from support.waiting import wait_until

Up = Callable[..., int]
AOF = ("--appendonly", "yes")
SNAPSHOTS = ("--save", "3600 1", "--appendonly", "no")
JOBS = 100
FIRST_SHARD_KEY, SECOND_SHARD_KEY = "b", "a"


def folder(cli: CommandLine, port: int) -> Path:
    return cli.path / "nodes" / str(port)


def connect(port: int) -> Any:
    return redis.Redis(port=port, decode_responses=True)


def push_jobs(port: int, *, replicas: int) -> None:
    with connect(port) as primary:
        for number in range(JOBS):
            primary.rpush(FIRST_SHARD_KEY, f"job {number} ")
        assert primary.wait(replicas, 0) == replicas
        if primary.info()["aof_enabled"]:
            assert primary.waitaof(1, replicas, 0) == [1, replicas]


def damage(node: Path, part: str) -> None:
    """Damage a part of a node's files. In the log, the damage is at the end of job 49."""
    if part == "snapshot":
        (node / "dump.rdb").write_bytes((node / "dump.rdb").read_bytes()[:-20])
        return
    [log] = (each for each in node.glob("appendonlydir/*.incr.aof") if b"job 49 " in each.read_bytes())
    if part == "log":
        log.write_bytes(log.read_bytes().replace(b"job 49 \r\n", bytes(9)))
    elif part == "value":
        log.write_bytes(log.read_bytes().replace(b"job 49 ", b"job 94 "))
    elif part == "manifest":
        (log.parent / "appendonly.aof.manifest").write_bytes(bytes(64))
    else:
        log.unlink()


def start_without_serving(cli: CommandLine) -> None:
    """Start a cluster whose only shard waits for a repair."""
    result = cli.run("up", "--detach")
    assert (result.returncode, "a shard is DOWN" in result.stdout) == (1, True), result


def job_count(cli: CommandLine) -> int:
    return int(cli.succeed("cli", "--raw", "LLEN", FIRST_SHARD_KEY))


@pytest.mark.gate_cases("value-primary")
@pytest.mark.parametrize("index", [0, 1], ids=["primary", "replica"])
@pytest.mark.parametrize("part", ["log", "value", "manifest", "missing-file", "snapshot"])
def test_intact_copy_replaces_a_damaged_one(up: Up, command_line: CommandLine, part: str, index: int) -> None:
    port = up(*(SNAPSHOTS if part == "snapshot" else AOF), nodes=2, replicas=1)
    push_jobs(port, replicas=1)
    if part == "snapshot":
        command_line.succeed("down")
    else:
        crash_host(command_line)
    node = folder(command_line, port + index)
    damage(node, part)
    output = command_line.succeed("up", "--detach")
    assert "2 nodes are serving" in output
    assert f"{node}/" in output
    assert connect(port + 1 - index).role()[0] == "master"
    assert job_count(command_line) == JOBS
    wait_until(lambda: any(node.glob("*.set-aside-1")), "the end of the damaged node's sync")
    assert not list(node.glob("*.damaged"))
    # The repaired node's own files now suffice.
    command_line.succeed("down")
    shutil.rmtree(folder(command_line, port + 1 - index))
    command_line.succeed("up", "--detach")
    assert job_count(command_line) == JOBS


@pytest.mark.gate_cases("log")
@pytest.mark.parametrize(("part", "jobs"), [("log", 49), ("snapshot", 0)], ids=["log", "snapshot"])
def test_other_shards_serve_until_the_advised_repair(
    up: Up, command_line: CommandLine, part: str, jobs: int
) -> None:
    port = up(*(SNAPSHOTS if part == "snapshot" else AOF), nodes=2)
    push_jobs(port, replicas=0)
    connect(port + 1).set(SECOND_SHARD_KEY, "kept")
    command_line.succeed("down")
    node = folder(command_line, port)
    if part == "log":
        (node / "dump.rdb").unlink(missing_ok=True)
    damage(node, part)
    assert "a shard is DOWN" in command_line.succeed("up", "--detach")
    assert connect(port + 1).get(SECOND_SHARD_KEY) == "kept"
    with pytest.raises(redis.RedisError, match="damaged data files"):
        connect(port).llen(FIRST_SHARD_KEY)
    follow_advice(command_line, "cannot load its damaged", source="status", stdin="y\n")
    assert job_count(command_line) == jobs
    command_line.wait_until_healthy()


@pytest.mark.gate_cases("manifest-crash")
@pytest.mark.parametrize("stop", ["crash", "down"])
@pytest.mark.parametrize("part", ["manifest", "value"])
def test_advised_repair_of_the_only_copy_keeps_the_writes_before_the_damage(
    up: Up, command_line: CommandLine, part: str, stop: str
) -> None:
    port = up(*AOF, nodes=1)
    with connect(port) as node:
        for _ in range(JOBS):
            node.rpush(FIRST_SHARD_KEY, "x" * 1_000)
    push_jobs(port, replicas=0)
    if stop == "crash":
        crash_host(command_line)
    else:
        command_line.succeed("down")
        (folder(command_line, port) / "dump.rdb").unlink()
    damage(folder(command_line, port), part)
    start_without_serving(command_line)
    follow_advice(command_line, "cannot load its damaged", source="status", stdin="y\n")
    # A checksum covers about 4 KiB.
    assert job_count(command_line) in ([2 * JOBS] if part == "manifest" else range(JOBS - 4, JOBS + 50))


@pytest.mark.extended
@pytest.mark.parametrize("index", [0, 1], ids=["primary", "replica"])
def test_advised_repair_of_two_copies_keeps_the_longer_one(
    up: Up, command_line: CommandLine, index: int
) -> None:
    port = up(*AOF, nodes=2, replicas=1)
    push_jobs(port, replicas=1)
    crash_host(command_line)
    damage(folder(command_line, port + index), "log")
    for log in folder(command_line, port + 1 - index).glob("appendonlydir/*.incr.aof"):
        log.write_bytes(log.read_bytes().replace(b"job 10 \r\n", bytes(9)))
    start_without_serving(command_line)
    status = wait_for_report(
        command_line, "status", lambda output: output.count("cannot load its damaged") == 2
    )
    assert (status.count("check --fix"), status.count("mv ")) == (2, 0)
    follow_advice(command_line, "cannot load its damaged", source="status", stdin="y\n")
    assert job_count(command_line) == 49


@pytest.mark.extended
def test_restart_of_a_repaired_node_reports_the_other_damaged_copy(up: Up, command_line: CommandLine) -> None:
    port = up(*AOF, nodes=2, replicas=1)
    push_jobs(port, replicas=1)
    crash_host(command_line)
    for each in (port, port + 1):
        damage(folder(command_line, each), "log")
    start_without_serving(command_line)
    for each in (port, port + 1):
        manifest = folder(command_line, each) / "appendonlydir.damaged/appendonly.aof.manifest"
        command_line.shell(f"pycluster check --fix {manifest}", stdin="y\n")
    first = command_line.run("restart", str(port))
    assert f"its shard is DOWN and waits for a repair of the damaged data files of {port + 1}" in first.stderr
    command_line.succeed("restart", str(port + 1))
    assert job_count(command_line) == 49


@pytest.mark.extended
@pytest.mark.parametrize("kind", ["sharded", "port"])
@pytest.mark.parametrize("broken", [0, 1], ids=["primary", "replica"])
def test_advice_gives_up_a_copy_that_cannot_start(
    up: Up, command_line: CommandLine, broken: int, kind: str
) -> None:
    options = ("--redis-port", str(redis_port := free_port())) if kind == "port" else ()
    port = up(*AOF, *options, nodes=2, replicas=1)
    first = 2 if options else 0
    plans = command_line.config.nodes[first:]
    with connect(redis_port if options else port) as client:
        client.set("job", "queued")
    with ExitStack() as stack:
        with suspended(command_line.supervisor), suspended(command_line.bus):
            for index in (first, first + 1):
                kill_process(command_line.node_process(index))
            shutil.rmtree(command_line.directory.node_directory(plans[1 - broken]) / "appendonlydir")
            stack.enter_context(socket.create_server(("127.0.0.1", plans[broken].port)))
        [force, *_] = advised_commands(command_line, "gives up its data", source="status")
        assert command_line.shell(force).strip() == "OK"
        with connect(redis_port if options else plans[1 - broken].port) as client:
            assert client.set("job", "new", nx=True)


@pytest.mark.extended
@pytest.mark.parametrize("index", [0, 1], ids=["primary", "replica"])
def test_empty_node_does_not_replace_a_damaged_one(up: Up, command_line: CommandLine, index: int) -> None:
    port = up(*SNAPSHOTS, nodes=2, replicas=1)
    push_jobs(port, replicas=1)
    command_line.succeed("down")
    node = folder(command_line, port + index)
    intact = (node / "dump.rdb").read_bytes()
    damage(node, "snapshot")
    (folder(command_line, port + 1 - index) / "dump.rdb").unlink()
    for _ in range(2):
        command_line.succeed("down")
        start_without_serving(command_line)
    (node / "dump.rdb.damaged").write_bytes(intact)
    command_line.shell(advised_commands(command_line, "cannot load its damaged", source="status")[-2])
    assert job_count(command_line) == JOBS


@pytest.mark.extended("test_aof_that_a_snapshot_replaces_is_set_aside_within_a_limit")
def test_log_that_was_cut_before_a_flush_is_set_aside(up: Up, command_line: CommandLine) -> None:
    port = up(*AOF, "--save", "3600 1", nodes=1)
    push_jobs(port, replicas=0)
    connect(port).flushall()
    command_line.succeed("down")
    [log] = folder(command_line, port).glob("appendonlydir/*.incr.aof")
    cut = b"".join(log.read_bytes().partition(b"job 99 \r\n")[:2])
    log.write_bytes(cut)
    aside = folder(command_line, port) / "appendonlydir.set-aside-1"
    assert f"has set aside {aside}" in command_line.succeed("up", "--detach")
    assert (aside / log.name).read_bytes() == cut


@pytest.mark.extended
def test_copied_snapshot_is_set_aside_before_a_full_sync(up: Up, command_line: CommandLine) -> None:
    port = up(*SNAPSHOTS, nodes=2, replicas=1)
    push_jobs(port, replicas=1)
    command_line.succeed("down")
    node = folder(command_line, port + 1)
    # A snapshot of another server, with one key and without a checksum.
    copied = b"REDIS0009\xfe\x00\x00\x01k\x01v\xff" + bytes(8)
    (node / "dump.rdb").write_bytes(copied)
    primary = folder(command_line, port) / "dump.rdb"
    older_s = primary.stat().st_mtime - 3_600
    os.utime(node / "dump.rdb", (older_s, older_s))
    assert "has set aside" in command_line.succeed("up", "--detach")
    assert job_count(command_line) == JOBS
    assert (node / "dump.rdb.set-aside-1").read_bytes() == copied
