"""State that persists across a cluster restart, and settings changed by a later `up`."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from threading import Event, Thread
from typing import Any

import attrs
import pytest
import redis
from support.command_line import CommandLine
from support.waiting import wait_until

from pycluster.bus.spec import spec_fields_from_settings
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.records import read_record

Up = Callable[..., int]


def _node(port: int, **options: Any) -> Any:
    return redis.Redis(port=port, decode_responses=True, **options)


def test_data_survives_node_and_cluster_restarts(up: Up, command_line: CommandLine) -> None:
    port = up(nodes=1)
    _node(port).set("key", "value")
    command_line.succeed("restart", str(port))
    assert _node(port).get("key") == "value"
    done = command_line.run("down")
    assert "persistence is off" not in done.stderr
    command_line.succeed("up", "--detach")
    assert _node(port).get("key") == "value"


@pytest.mark.extended
def test_bind_address_can_change_only_while_the_cluster_is_down(up: Up, command_line: CommandLine) -> None:
    port = up(nodes=1)
    refused = command_line.run("up", "--bind", "127.0.0.2")
    assert (refused.returncode, "cannot change the bind address" in refused.stderr) == (2, True)
    command_line.succeed("down")
    moved = command_line.run("up", "--detach", "--bind", "127.0.0.2")
    assert moved.stderr == "bind is now 127.0.0.2 (was 127.0.0.1)\n"
    [line] = _node(port, host="127.0.0.2").cluster("nodes")
    assert line.startswith(f"127.0.0.2:{port}")
    command_line.succeed("up", "--announce-host", "127.0.0.3")
    [line] = _node(port, host="127.0.0.2").cluster("nodes")
    assert line.startswith(f"127.0.0.3:{port}")


def test_lost_state_is_rebuilt_from_the_nodes_files(up: Up, command_line: CommandLine) -> None:
    port = up(nodes=2, replicas=1)
    _node(port).set("key", "value")
    command_line.succeed("down")
    (command_line.path / STATE_FILE_NAME).unlink()
    refused = command_line.run("up", "--detach")
    assert (refused.returncode, refused.stderr.count("\n")) == (2, 1)
    assert "--rebuild-state" in refused.stderr
    assert "from cluster map version" in command_line.run("up", "--detach", "--rebuild-state").stderr
    with redis.RedisCluster(host="127.0.0.1", port=port, decode_responses=True) as client:
        assert client.get("key") == "value"


@pytest.mark.extended
def test_cluster_without_save_points_warns_until_saving_is_enabled(command_line: CommandLine) -> None:
    port = find_free_port_range(1)
    # Earlier releases created clusters without save points by default.
    config = attrs.evolve(UpOptions(nodes=1, replicas=0, port=port).new_config(), settings={}, defaulted=())
    command_line.directory.make_directory()
    command_line.directory.create_cluster_files(config)
    assert "persistence is off" in command_line.run("up", "--detach").stderr
    assert _node(port).config_get("save") == {"save": ""}
    _node(port).set("old", "value")
    assert "saved at this shutdown" in command_line.run("down").stderr
    changed = command_line.run("up", "--detach", "--save", "3600 1")
    assert changed.stderr == "save is now 3600 1\n"
    assert _node(port).get("old") == "value"
    _node(port).set("key", "value")
    command_line.succeed("down")
    command_line.succeed("up", "--detach")
    assert _node(port).get("key") == "value"


@pytest.mark.extended
def test_up_applies_settings_to_a_running_cluster(up: Up, command_line: CommandLine) -> None:
    port = up()
    before = command_line.pids()
    changed = command_line.run("up", "--appendonly", "yes", "--maxmemory", "50mb", "--requirepass", "secret")
    assert (changed.returncode, changed.stdout) == (0, "")
    *lines, capacity = changed.stderr.splitlines()
    assert capacity.startswith(f"capacity  ports {port}-{port + 1}: 100 MiB in 2 shards, ")
    assert lines == [
        "requirepass has changed",
        "maxmemory is now 50mb",
        "appendonly is now yes",
        f"memory    ports {port}-{port + 1}: 50 MiB per node, noeviction (writes fail when full)",
    ]
    assert command_line.pids() == before
    for node_port in (port, port + 1):
        settings = _node(node_port, password="secret").config_get("*")
        assert (settings["appendonly"], settings["maxmemory"]) == ("yes", str(50 * 2**20))
    # The bus uses some settings too, and only reads them at startup.
    bus = adoption.running_bus(command_line.directory)
    command_line.succeed("up", "--cluster-node-timeout", "1500")
    assert adoption.running_bus(command_line.directory) not in (None, bus)
    assert spec_fields_from_settings(command_line.config.settings)["node_timeout_ms"] == 1_500
    assert adoption.bus_has_current_settings(command_line.directory, command_line.config)
    # A setting that nodes only read at startup.
    result = command_line.run("up", "--tcp-backlog", "100")
    assert (result.returncode, "clients must reconnect" in result.stderr) == (0, True)
    after = command_line.pids()
    assert not set(after.values()) & set(before.values())
    assert _node(port, password="secret").config_get("tcp-backlog") == {"tcp-backlog": "100"}


@pytest.mark.extended
def test_start_keeps_config_rewrite_values(up: Up, command_line: CommandLine) -> None:
    port = up(nodes=1)
    options = ("--maxmemory", "20mb", "--maxmemory-policy", "allkeys-lru", "--appendonly", "no")
    command_line.succeed("down")
    command_line.succeed("up", "--detach", *options)
    live = {"maxmemory": str(100 * 2**20), "maxmemory-policy": "noeviction", "appendonly": "yes"}
    for name, value in live.items():
        _node(port).config_set(name, value)
    _node(port).config_rewrite()
    command_line.succeed("down")
    for mode in ("--dry-run", "--detach"):
        done = command_line.run("up", mode, *options)
        assert (done.stdout + done.stderr).count(f"keeps its value from CONFIG REWRITE on {port}") == 3
    assert _node(port).config_get(*live) == live


def test_config_rewrite_saves_a_return_to_the_startup_value(up: Up, command_line: CommandLine) -> None:
    node = _node(port := up(nodes=1))
    command_line.succeed("up", "--maxmemory-policy", "allkeys-lru")
    node.config_set("maxmemory-policy", "noeviction")
    node.config_rewrite()
    command_line.succeed("restart", str(port))
    assert node.config_get("maxmemory-policy") == {"maxmemory-policy": "noeviction"}


@pytest.mark.extended
def test_config_rewrite_value_persists_until_up_changes_the_setting(
    up: Up, command_line: CommandLine
) -> None:
    port = up(nodes=2, replicas=0)
    node, other = _node(port), _node(port + 1)
    node.config_set("maxmemory", "70mb", "cluster-announce-hostname", "one.example")
    node.config_rewrite()
    command_line.succeed("restart", str(port))
    assert node.config_get("maxmemory") == {"maxmemory": str(70 * 2**20)}
    assert other.config_get("maxmemory") == {"maxmemory": "0"}
    # The announced hostname propagates to all nodes.
    while "one.example" not in str(other.execute_command("CLUSTER SHARDS")):
        pass
    other.config_set("cluster-preferred-endpoint-type", "hostname")
    with pytest.raises(redis.ResponseError, match=f"^0 one.example:{port}$"):
        other.execute_command("GET", "{3560}")
    changed = command_line.run("up", "--maxmemory", "0")
    assert changed.stderr.splitlines()[-2:] == [
        f"removed the per-node override of maxmemory on {port}",
        f"memory    ports {port}-{port + 1}: unlimited, noeviction",
    ]
    assert node.config_get("maxmemory") == {"maxmemory": "0"}
    command_line.succeed("restart", str(port))
    assert node.config_get("maxmemory", "cluster-announce-hostname") == {
        "maxmemory": "0",
        "cluster-announce-hostname": "one.example",
    }


@pytest.mark.extended("test_next_supervisor_applies_a_change_that_was_only_stored")
def test_up_applies_settings_to_adopted_nodes(up: Up, command_line: CommandLine) -> None:
    port = up()
    before = command_line.pids()
    command_line.kill_supervisor()
    command_line.succeed("up", "--detach", "--maxmemory", "50mb", "--requirepass", "secret")
    assert command_line.pids() == before
    assert _node(port, password="secret").config_get("maxmemory") == {"maxmemory": str(50 * 2**20)}


@contextmanager
def _watch_ack_replicas(command_line: CommandLine, ports: list[int]) -> Iterator[None]:
    """Check that the bus, which chooses the next primary, never assumes more acks than the nodes wait for."""
    directory, stop = command_line.directory, Event()
    nodes = [_node(port) for port in ports]
    seen: set[tuple[int, int]] = set()

    def min_required_acks() -> int:
        settings = [node.config_get("consistency", "ack-replicas") for node in nodes]
        required_acks: list[int] = [
            int(each["ack-replicas"]) * (each["consistency"] == "acknowledged") for each in settings
        ]
        return min(required_acks)

    def watch() -> None:
        while not stop.is_set():
            before = min_required_acks()
            assumed = read_record(directory.bus_pid_file).get("rules", {}).get("ack_replicas", 0)
            is_bus_running = adoption.running_bus(directory) is not None
            # The nodes may have had either value at the moment when the bus's record was read.
            seen.add((assumed if is_bus_running else 0, max(before, min_required_acks())))

    thread = Thread(target=watch)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
    assert len(seen) > 1
    assert all(assumed <= required for assumed, required in seen), seen


@pytest.mark.extended
@pytest.mark.parametrize("is_supervised", [True, False], ids=["live", "without a supervisor"])
def test_bus_never_overestimates_required_acks_during_reconfiguration(
    up: Up, command_line: CommandLine, is_supervised: bool
) -> None:
    port = up(nodes=3, replicas=2)
    command_line.succeed("up", "--consistency", "acknowledged")
    with _watch_ack_replicas(command_line, [port, port + 1, port + 2]):
        for count in (2, 1):
            if not is_supervised:
                command_line.kill_supervisor()
            command_line.succeed("up", "--ack-replicas", str(count), *([] if is_supervised else ["--detach"]))
            wait_until(
                lambda: adoption.bus_has_current_settings(command_line.directory, command_line.config),
                "the bus's settings update",
            )
