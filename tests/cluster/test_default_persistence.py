"""The persistence of stores and caches if the user has not set `appendonly`."""

import json
import os
import shutil
import signal
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import attrs
import pytest
import redis
from differential.wire import Wire, encode
from support.cluster_state import wait_in_sync
from support.command_line import CommandLine
from support.ports import free_port
from support.processes import kill_process, suspended
from support.waiting import wait_until

from pycluster.chaos.disks import fill_disk, mounted_tmpfs
from pycluster.chaos.signals import stop_processes
from pycluster.node.settings.layers import SAVE_POINTS_DEFAULT
from pycluster.supervisor.configuration.persistence_defaults import SAVE_RULE_MARK
from pycluster.supervisor.directory import adoption

STORE, CACHE = ("store", "", "yes"), ("cache", "", "no")
SNAPSHOTS = ("none", SAVE_POINTS_DEFAULT, "no")
DISK_BYTES = 32 << 20


@pytest.fixture
def ballast(command_line: CommandLine) -> Iterator[Path]:
    """The path of a file that can fill the small disk of the cluster."""
    with ExitStack() as stack:
        try:
            stack.enter_context(mounted_tmpfs(command_line.path, DISK_BYTES))
        except OSError as exc:
            pytest.skip(f"cannot mount a tmpfs: {exc}")
        path = command_line.path / "ballast"
        yield path
        path.unlink(missing_ok=True)
        command_line.run("down")


def _persistence(port: int) -> tuple[str, ...]:
    names = ("persistence-default", "save", "appendonly")
    with redis.Redis(port=port, decode_responses=True) as node:
        values = node.config_get(*names)
    return tuple(values[name] for name in names)


def _crash(command_line: CommandLine) -> None:
    helpers = adoption.running_helpers(command_line.directory)
    nodes = adoption.running_nodes(command_line.directory, command_line.config).values()
    processes = (command_line.bus, *helpers, *(node.identity for node in nodes))
    command_line.kill_supervisor()
    assert stop_processes(*processes, timeout_ms=60_000)


def _stop_as_release_0_9(command_line: CommandLine) -> None:
    """Leave the files of a cluster that has had snapshots by default."""
    command_line.succeed("down")
    defaulted = ("save", "stop-writes-on-bgsave-error")
    settings = {name: value for name, value in command_line.config.given.items() if name != "appendonly"}
    command_line.directory.write_config(
        attrs.evolve(command_line.config, settings=settings, defaulted=defaulted)
    )


def test_queue_keeps_its_jobs_in_a_crash_next_to_a_cache(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    broker = redis.Redis(port=(redis_port := free_port()))
    port = up("--cache", "128mb", "--redis-port", str(redis_port), nodes=1)
    assert (_persistence(port), _persistence(redis_port)) == (CACHE, STORE)
    broker.rpush("jobs", "a", "b")
    _crash(command_line)
    for output in (command_line.succeed("up", "--detach"), command_line.succeed("status")):
        assert f"port {port}: cache; a crash of all nodes loses all keys" in output
        assert f"port {redis_port}: store; a crash of all nodes loses nothing, and a power failure" in output
    assert broker.lrange("jobs", 0, -1) == [b"a", b"b"]


def test_redis_port_restarts_its_primary_if_the_replica_lacks_an_answered_job(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    broker = redis.Redis(port=(redis_port := free_port()))
    up("--redis-port", str(redis_port), "--cluster-node-timeout", "20000", nodes=2, replicas=1)
    nodes = json.loads(command_line.succeed("status", "--json"))["nodes"]
    primary, replica = sorted((each for each in nodes if each["plain_port"]), key=lambda each: each["role"])
    with suspended(replica["pid"]):
        # This is more than the link's socket buffers hold.
        count = broker.rpush("jobs", *[bytes(1 << 20)] * 32)
        kill_process(primary["pid"])
    assert broker.llen("jobs") == count


def test_cache_keeps_its_default_if_a_client_sets_the_reported_values(up: Callable[..., int]) -> None:
    port = up("--cache", "128mb", "--cache-port", str(cache_port := free_port()), nodes=1)
    for each in (port, cache_port):
        redis.Redis(port=each).config_set("appendonly", "no")
        redis.Redis(port=each).config_set("appendonly", "no", "save", "")
        assert _persistence(port) == CACHE


def test_shard_gains_an_aof_as_a_store_and_keeps_it_until_it_is_turned_off(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    port = up("--maxmemory-policy", "allkeys-lru", nodes=1)
    command_line.succeed("config", "set", "eviction-protect", "jobs:*")
    assert _persistence(port) == STORE
    command_line.succeed("config", "unset", "eviction-protect")
    assert _persistence(port) == STORE
    command_line.succeed("config", "set", "appendonly", "no")
    assert _persistence(port) == SNAPSHOTS
    command_line.succeed("config", "unset", "appendonly")
    assert _persistence(port) == CACHE


@pytest.mark.extended
def test_former_store_becomes_a_cache_while_a_queue_keeps_its_aof(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    port = up("--redis-port", str(redis_port := free_port()), nodes=1)
    command_line.succeed("up", "--detach", "--cache", "128mb")
    command_line.succeed("config", "set", "appendonly", "yes")
    assert _persistence(redis_port)[-1] == "yes"
    command_line.succeed("config", "unset", "appendonly")
    assert (_persistence(port), _persistence(redis_port)) == (CACHE, STORE)


@pytest.mark.extended
def test_settings_at_a_node_port_apply_and_survive_config_rewrite(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    node = redis.Redis(port=(port := up("--cache", "64mb", nodes=1)))
    node.config_set("maxmemory-policy", "noeviction")
    wait_until(lambda: _persistence(port) == STORE, "the default of a store")
    node.config_rewrite()
    command_line.succeed("restart", str(port))
    assert _persistence(port) == STORE
    node.config_set("appendonly", "no")
    node.config_rewrite()
    command_line.succeed("restart", str(port))
    assert _persistence(port) == SNAPSHOTS
    # A change of the default does not replace the node's own choice.
    command_line.succeed("config", "set", "eviction-protect", "jobs:*")
    assert _persistence(port) == SNAPSHOTS


@pytest.mark.extended
def test_port_has_its_own_aof_settings(up: Callable[..., int], command_line: CommandLine) -> None:
    port = up("--redis-port", f"{(redis_port := free_port())},appendfsync=always", nodes=1)
    assert redis.Redis(port=redis_port).config_get("appendfsync") == {"appendfsync": "always"}
    command_line.succeed("up", "--redis-port", f"{redis_port},appendonly=no")
    assert (_persistence(port), _persistence(redis_port)) == (STORE, SNAPSHOTS)
    command_line.succeed("up", "--redis-port", f"{redis_port},appendonly=")
    assert _persistence(redis_port) == STORE


def test_save_never_turns_the_aof_off(up: Callable[..., int], command_line: CommandLine) -> None:
    port = up("--redis-port", str(redis_port := free_port()), nodes=1)
    for save in ("900 1", ""):
        for each in (port, redis_port):
            redis.Redis(port=each).config_set("save", save)
            assert _persistence(each) == ("store", save, "yes")
    redis.Redis(port=port).config_set("save", "60 1")
    redis.Redis(port=port).config_rewrite()
    redis.Redis(port=redis_port).rpush("jobs", "a")
    assert "not saved" not in command_line.run("down").stderr
    command_line.succeed("up", "--detach")
    assert (_persistence(port), _persistence(redis_port)) == (("store", "60 1", "yes"), STORE)
    assert redis.Redis(port=redis_port).llen("jobs") == 1
    assert command_line.run("config", "set", "save", "").stderr == ""
    assert (_persistence(port), _persistence(redis_port)) == (STORE, STORE)
    redis.Redis(port=redis_port).config_set("appendonly", "no")
    assert _persistence(redis_port) == ("none", "", "no")


@pytest.mark.extended
def test_restored_save_keeps_the_aof(up: Callable[..., int], command_line: CommandLine) -> None:
    port, folder = up(nodes=1), str(command_line.path.with_name("backup"))
    command_line.succeed("config", "set", "save", "")
    command_line.succeed("backup", folder)
    command_line.succeed("config", "set", "save", "900 1")
    command_line.succeed("restore", folder, "--settings")
    assert _persistence(port) == STORE


@pytest.mark.extended
def test_store_of_release_0_10_that_set_save_stays_without_an_aof(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    port = up("--save", "900 1", nodes=1)
    command_line.succeed("down")
    defaulted = tuple(each for each in command_line.config.defaulted if each != SAVE_RULE_MARK)
    command_line.directory.write_config(attrs.evolve(command_line.config, defaulted=defaulted))
    command_line.succeed("up", "--detach")
    assert _persistence(port) == ("none", "900 1", "no")
    command_line.succeed("down")
    command_line.succeed("up", "--detach", "--save", "900 1", "--appendonly", "yes")
    assert _persistence(port) == ("none", "900 1", "yes")


@pytest.mark.extended
@pytest.mark.parametrize(
    "route", ["up", "start", "config set", "config unset", "restore", "node port", "cache port", "Redis port"]
)
def test_cache_becomes_a_store_once_its_aof_is_complete(
    up: Callable[..., int], command_line: CommandLine, route: str
) -> None:
    policy, folder, own = "maxmemory-policy", str(command_line.path.with_name("backup")), free_port()
    option = (
        ("--redis-port", f"{own},{policy}=allkeys-lru")
        if route == "Redis port"
        else ("--cache-port", str(own))
    )
    port = up("--cache", "128mb", *option, nodes=2, replicas=1)
    if route == "config unset":
        command_line.succeed("config", "set", policy, "allkeys-lfu")
        command_line.succeed("up", "--maxmemory", "64mb")
    elif route == "restore":
        command_line.succeed("config", "set", policy, "noeviction")
        command_line.succeed("backup", folder)
        command_line.succeed("config", "set", policy, "allkeys-lru", "appendonly", "no")
        command_line.succeed("config", "unset", "appendonly")
    redis.Redis(port=own).set("job", "1")
    wait_in_sync(command_line.path)
    ports = [
        each.port for each in command_line.config.nodes if bool(each.plain_port) == (route == "Redis port")
    ]
    assert {*map(_persistence, ports)} == {CACHE}
    for each in ports:
        redis.Redis(port=each).config_set("rdb-key-save-delay", 1_500_000)
    match route:
        case "up" | "start":
            if route == "start":
                command_line.succeed("down")
            command_line.succeed("up", "--detach", f"--{policy}", "noeviction")
        case "config set":
            command_line.succeed("config", "set", policy, "noeviction")
        case "config unset":
            command_line.succeed("config", "unset", policy)
        case "restore":
            command_line.succeed("restore", folder, "--settings", "--missing")
        case "node port":
            redis.Redis(port=port).config_set(policy, "noeviction")
            ports = [port]
        case _:
            redis.Redis(port=own).config_set(policy, "noeviction")
    assert all(redis.Redis(port=each).info("persistence")["aof_base_size"] for each in ports)
    for each in ports:
        redis.Redis(port=each).config_set("rdb-key-save-delay", 0)


@pytest.mark.extended
def test_failed_first_aof_of_a_new_store_is_an_error(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    port = up("--cache", "64mb", "--cache-port", str(cache_port := free_port()), nodes=1)
    obstacle = command_line.path / "nodes" / str(port) / "appendonlydir" / "temp-appendonly.aof.base"
    (obstacle / "full").mkdir(parents=True)
    with pytest.raises(redis.ResponseError, match="append-only file is incomplete"):
        redis.Redis(port=port).config_set("maxmemory-policy", "noeviction")
    with pytest.raises(redis.ResponseError, match="could not rewrite its append-only file"):
        redis.Redis(port=cache_port).config_set("maxmemory-policy", "noeviction")
    shutil.rmtree(obstacle)


def test_upgraded_store_gets_an_aof_once_the_disk_has_space(
    ballast: Path, up: Callable[..., int], command_line: CommandLine
) -> None:
    port = up("--appendonly", "no", nodes=1)
    redis.Redis(port=port).set("job", "1")
    _stop_as_release_0_9(command_line)
    fill_disk(ballast)
    os.truncate(ballast, ballast.stat().st_size - (2 << 20))
    assert "loses the writes since the last snapshot" in command_line.succeed("up", "--detach")
    assert "the append-only file needs 4" in command_line.succeed("status")
    assert _persistence(port) == SNAPSHOTS
    command_line.succeed("down")
    ballast.unlink()
    command_line.succeed("up", "--detach")
    assert _persistence(port) == ("store", SAVE_POINTS_DEFAULT, "yes")
    assert redis.Redis(port=port).get("job") == b"1"


@pytest.mark.extended
def test_upgraded_cache_loads_its_snapshot_and_takes_no_more(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    port = up("--appendonly", "no", "--cache", "64mb", nodes=1)
    redis.Redis(port=port).set("page", "1")
    _stop_as_release_0_9(command_line)
    command_line.succeed("up", "--detach")
    assert (_persistence(port), redis.Redis(port=port).get("page")) == (CACHE, b"1")


@pytest.mark.extended
def test_cache_becomes_a_store_only_if_its_aof_fits(
    ballast: Path, up: Callable[..., int], command_line: CommandLine
) -> None:
    port = up("--cache", "64mb", nodes=1)
    fill_disk(ballast)
    os.truncate(ballast, ballast.stat().st_size - (1 << 20))
    for change in (("config", "set", "eviction-protect", "jobs:*"), ("up", "--detach", "--cache", "0")):
        assert "would become a store" in command_line.run(*change).stderr
    assert _persistence(port) == CACHE
    ballast.unlink()
    command_line.succeed("config", "set", "eviction-protect", "jobs:*")
    assert _persistence(port) == STORE


JOB_BYTES = 1 << 20
"""More than a new AOF has allocated ahead."""


def _store_that_cannot_save(ballast: Path, up: Callable[..., int]) -> redis.Redis:
    node = redis.Redis(port=(port := up(nodes=1)))
    fill_disk(ballast)
    with Wire(port) as writer:
        # The reply waits for disk space.
        writer.send_raw(encode([b"SET", b"job", bytes(JOB_BYTES)]))
        wait_until(lambda: node.info("persistence")["aof_last_write_status"] == "err", "a failed write")
    return node


def test_down_leaves_a_store_running_until_it_can_save(
    ballast: Path, up: Callable[..., int], command_line: CommandLine
) -> None:
    node = _store_that_cannot_save(ballast, up)
    refused = command_line.run("down")
    assert refused.returncode == 1
    assert "could not save its data: no space left" in refused.stderr.lower()
    assert node.strlen("job") == JOB_BYTES
    ballast.unlink()
    wait_until(lambda: command_line.run("down").returncode == 0, "a stop")
    command_line.succeed("up", "--detach")
    assert node.strlen("job") == JOB_BYTES


@pytest.mark.extended
@pytest.mark.parametrize("frees_space", [True, False])
def test_signalled_supervisor_waits_for_space_or_for_a_second_signal(
    ballast: Path, up: Callable[..., int], command_line: CommandLine, frees_space: bool
) -> None:
    node = _store_that_cannot_save(ballast, up)
    supervisor, bus, process = command_line.supervisor, command_line.bus, command_line.node_process(0)
    probes = node.info("commandstats")["cmdstat_cluster|nodes"]["calls"]
    supervisor.send_signal(signal.SIGTERM)
    wait_until(lambda: not bus.is_alive(), "the exit of the bus")
    wait_until(
        lambda: node.info("commandstats")["cmdstat_cluster|nodes"]["calls"] > probes + 3, "some probes"
    )
    if frees_space:
        ballast.unlink()
    else:
        supervisor.send_signal(signal.SIGTERM)
    wait_until(lambda: not (supervisor.is_alive() or process.is_alive()), "the stop")
    if frees_space:
        command_line.succeed("up", "--detach")
        assert node.strlen("job") == JOB_BYTES


@pytest.mark.extended
def test_store_whose_aof_was_deleted_saves_a_snapshot_when_it_stops(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    node = redis.Redis(port=(port := up(nodes=1)))
    node.set("job", "1")
    shutil.rmtree(command_line.path / "nodes" / str(port) / "appendonlydir")
    command_line.succeed("down")
    command_line.succeed("up", "--detach")
    assert node.get("job") == b"1"
