"""Turning persistence on, which writes all data before `up` returns, and turning it off."""

import shutil
from collections.abc import Callable
from typing import Any

import pytest
import redis
from support.command_line import CommandLine
from support.waiting import wait_until

from pycluster.chaos.signals import stop_processes
from pycluster.supervisor.directory import adoption

KEYS = 300
# Makes a save take more than a second, which is longer than any command needs to exit.
KEY_DELAY_US = 5_000
FILL = "for i = 1, ARGV[1] do redis.call('SET', '{a}' .. i, i) end"


@pytest.fixture
def full_port(up: Callable[..., int], command_line: CommandLine) -> int:
    """The port of a node whose data exists only in memory."""
    port = up(nodes=1)
    command_line.succeed("up", "--save", "")
    _node(port).eval(FILL, 0, KEYS)
    _node(port).config_set("rdb-key-save-delay", KEY_DELAY_US)
    return port


def _node(port: int) -> Any:
    return redis.Redis(port=port, decode_responses=True)


def _kill_all_processes(command_line: CommandLine) -> None:
    """Kill the supervisor and all nodes, as a power failure would."""
    running = adoption.running_nodes(command_line.directory, command_line.config)
    nodes = [node.identity for node in running.values()]
    command_line.kill_supervisor()
    assert stop_processes(*nodes, timeout_ms=60_000)


def test_aof_is_complete_when_up_returns(full_port: int, command_line: CommandLine) -> None:
    command_line.succeed("up", "--appendonly", "yes", "--appendfsync", "always")
    _node(full_port).set("late", "1")
    _kill_all_processes(command_line)
    command_line.succeed("up", "--detach")
    assert _node(full_port).dbsize() == KEYS + 1


@pytest.mark.extended
def test_failed_aof_rewrite_is_reported_by_up_status_and_doctor(
    full_port: int, command_line: CommandLine
) -> None:
    [plan] = command_line.config.nodes
    obstacle = command_line.directory.node_directory(plan) / "appendonlydir" / "temp-appendonly.aof.base"
    (obstacle / "full").mkdir(parents=True)
    done = command_line.run("up", "--appendonly", "yes")
    assert done.returncode == 1
    assert f"{full_port} could not rewrite its append-only file: see " in done.stderr
    for command in ("status", "doctor"):
        result = command_line.run(command)
        assert result.returncode == 1
        assert "could not rewrite its append-only file" in result.stdout
    # Repeating the command retries the rewrite, whether or not the obstacle has been removed.
    again = command_line.run("up", "--appendonly", "yes")
    assert (again.returncode, "could not rewrite its append-only file" in again.stderr) == (1, True)
    shutil.rmtree(obstacle)
    command_line.succeed("up", "--appendonly", "yes")
    assert command_line.complete_status()["state"] == "ok"
    assert "is already running" in command_line.run("up", "--appendonly", "yes").stderr


@pytest.mark.extended("test_failed_aof_rewrite_is_reported_by_up_status_and_doctor")
def test_failed_first_snapshot_is_retried_when_up_is_repeated(
    full_port: int, command_line: CommandLine
) -> None:
    [plan] = command_line.config.nodes
    dump = command_line.directory.node_directory(plan) / "dump.rdb"
    dump.unlink(missing_ok=True)
    (dump / "full").mkdir(parents=True)
    for _ in range(2):
        done = command_line.run("up", "--save", "3600 1")
        assert (done.returncode, "could not save its data" in done.stderr) == (1, True)
    shutil.rmtree(dump)
    command_line.succeed("up", "--save", "3600 1")
    assert dump.is_file()


@pytest.mark.extended
def test_snapshot_is_on_disk_when_up_enables_saving(full_port: int, command_line: CommandLine) -> None:
    # Loaded data does not count as changes, so no save point is ever reached.
    command_line.succeed("restart", str(full_port))
    _node(full_port).config_set("rdb-key-save-delay", KEY_DELAY_US)
    command_line.succeed("up", "--save", "3600 1")
    _kill_all_processes(command_line)
    command_line.succeed("up", "--detach")
    assert _node(full_port).dbsize() == KEYS


@pytest.mark.extended
def test_adopted_nodes_save_their_data_when_up_enables_saving(
    full_port: int, command_line: CommandLine
) -> None:
    [plan] = command_line.config.nodes
    obstacle = command_line.directory.node_directory(plan) / "dump.rdb"
    obstacle.unlink(missing_ok=True)
    command_line.kill_supervisor()
    command_line.succeed("up", "--detach", "--save", "")
    (obstacle / "full").mkdir(parents=True)
    command_line.kill_supervisor()
    failed = command_line.run("up", "--detach", "--save", "3600 1")
    assert (failed.returncode, "could not save its data" in failed.stdout) == (1, True)
    shutil.rmtree(obstacle)
    for points in ("", "3600 1"):
        command_line.kill_supervisor()
        command_line.succeed("up", "--detach", "--save", points)
    _kill_all_processes(command_line)
    command_line.succeed("up", "--detach")
    assert _node(full_port).dbsize() == KEYS


@pytest.mark.extended
@pytest.mark.parametrize("is_running", [True, False], ids=["during-a-save", "at-startup"])
def test_leftover_snapshot_is_not_served_after_persistence_is_turned_off(
    up: Callable[..., int], command_line: CommandLine, *, is_running: bool
) -> None:
    port = up(nodes=1)
    _node(port).eval(FILL, 0, KEYS)
    if is_running:
        _node(port).config_set("rdb-key-save-delay", KEY_DELAY_US)
        _node(port).bgsave()
    else:
        command_line.succeed("down")
    command_line.succeed("up", "--detach", "--save", "")
    wait_until(lambda: not _node(port).info()["rdb_bgsave_in_progress"], "the end of the save")
    assert _node(port).delete("{a}1")
    if is_running:
        assert "the data is not saved" in command_line.run("down").stderr
    else:
        command_line.succeed("restart", str(port))
        assert _node(port).dbsize() == KEYS - 1
        _kill_all_processes(command_line)
    command_line.succeed("up", "--detach")
    assert _node(port).dbsize() == 0


def _obsolete_names(command_line: CommandLine) -> set[str]:
    return {path.stem for path in command_line.path.glob("nodes/*/*.obsolete-*")}


@pytest.mark.extended
def test_files_become_obsolete_only_without_any_persistence(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    def change_and_record(*options: str) -> None:
        """Change the running node, and then the start command, so that the next start may differ."""
        command_line.succeed("up", *options)
        command_line.kill_supervisor()
        command_line.succeed("up", "--detach", *options)

    port = up(nodes=1)
    _node(port).save()
    snapshots, aof = ("--appendonly", "no", "--save", "3600 1"), ("--save", "", "--appendonly", "yes")
    for number, (running, starting) in enumerate(((aof, snapshots), (snapshots, aof))):
        command_line.succeed("up", *starting)
        change_and_record(*running)
        _node(port).set("key", number)
        command_line.succeed("down")
        assert "ignoring" not in command_line.run("up", "--detach", *starting).stderr
        assert (_node(port).get("key"), _obsolete_names(command_line)) == (str(number), set())
    change_and_record("--appendonly", "no")
    command_line.succeed("down")
    assert _obsolete_names(command_line) == {"dump.rdb", "appendonlydir"}
    command_line.succeed("up", "--detach", "--appendonly", "yes", "--save", "3600 1")
    assert _node(port).dbsize() == 0


@pytest.mark.extended
def test_explicit_save_without_persistence_survives_every_start(
    full_port: int, command_line: CommandLine
) -> None:
    _node(full_port).config_set("rdb-key-save-delay", 0)
    _node(full_port).save()
    for _ in range(2):
        _kill_all_processes(command_line)
        command_line.succeed("up", "--detach")
        assert _node(full_port).dbsize() == KEYS
