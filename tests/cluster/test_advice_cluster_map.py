"""The advice of `doctor` for a bus or a node that disagrees about the cluster map resolves the problem."""

from collections.abc import Callable, Iterator

import attrs
import pytest
import redis
from support.advice import advised_commands, follow_advice, wait_for_clean_report, wait_for_report
from support.command_line import CommandLine
from support.processes import kill_process
from support.waiting import wait_until

from pycluster.cluster.consensus.persistent_state import initial_state
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.shared_state.state_file import load
from pycluster.shared_state.view_file import load_view, save_view, saved_map_version
from pycluster.supervisor.directory.bus_state import load_cluster_map, load_persistent_state

pytestmark = pytest.mark.extended("the unit tests check which remedy each fault gets")

KEY_IN_SLOT_0, KEY = "{3560}", "b"
"""Two keys of the first node."""


@pytest.fixture
def port(up: Callable[..., int]) -> int:
    """The first port of two primaries."""
    first = up(nodes=2)
    with redis.Redis(port=first) as node:
        for key in (KEY_IN_SLOT_0, KEY):
            node.set(key, "value")
    return first


@pytest.fixture
def moved(command_line: CommandLine) -> Iterator[CommandLine]:
    """A second path for the cluster directory."""
    with CommandLine(command_line.path.with_name("moved")) as cli:
        yield cli


def _start_unreachable_bus(cli: CommandLine, moved: CommandLine) -> None:
    """Start the supervisor and the bus at another path. The running nodes keep only their own files."""
    cli.path.rename(moved.path)
    cli.path.mkdir()
    (cli.path / "nodes").symlink_to(moved.path / "nodes")
    moved.succeed("up", "--detach")


def _check(cli: CommandLine) -> None:
    wait_for_clean_report(cli)
    assert "value" in cli.succeed("cli", "GET", KEY)


def test_outdated_node_with_keys_of_another_shard_is_restarted(
    command_line: CommandLine, port: int, moved: CommandLine
) -> None:
    command_line.succeed("cli", "--port", str(port), "CLUSTER", "DELSLOTS", "0")
    command_line.kill_supervisor()
    kill_process(command_line.bus)
    _start_unreachable_bus(command_line, moved)
    moved.succeed("restart", str(port + 1))
    moved.succeed("cli", "--port", str(port + 1), "CLUSTER", "ADDSLOTS", "0")
    for_stray_keys = advised_commands(moved, f"{port}: has keys in slot 0")
    assert [follow_advice(moved, f"{port}: has lost its bus")] == for_stray_keys
    _check(moved)


def test_nodes_with_other_slots_in_the_same_version_are_restarted(
    command_line: CommandLine, port: int, moved: CommandLine
) -> None:
    before = load_cluster_map(command_line.directory)
    command_line.succeed("cli", "--port", str(port), "CLUSTER", "DELSLOTS", "1")
    wait_for_report(command_line, "doctor", lambda output: "slot 1: not assigned" in output)
    command_line.kill_supervisor()
    kill_process(command_line.bus)
    state = load_persistent_state(command_line.directory)
    diverged = attrs.evolve(before, version=state.committed_map.version)
    file, _state = load(command_line.path / STATE_FILE_NAME)
    file.save(initial_state(diverged, state.host_id, incarnation=state.incarnation))
    _start_unreachable_bus(command_line, moved)
    assert f"restart {port} " in follow_advice(moved, f"{port}: its slot assignments")
    follow_advice(moved, f"{port + 1}: has lost its bus")
    _check(moved)


@pytest.mark.usefixtures("port")
def test_outdated_bus_gets_the_cluster_map_of_the_nodes(command_line: CommandLine) -> None:
    directory, config = command_line.directory, command_line.config
    folder = directory.node_directory(config.nodes[0])
    wait_until(
        lambda: saved_map_version(folder, config.cluster_id) == load_cluster_map(directory).version,
        "the node's saved view",
    )
    view = load_view(folder)
    assert view is not None
    save_view(folder, attrs.evolve(view, current_epoch=view.current_epoch + 10))
    assert "--rebuild-state" in follow_advice(command_line, "bus: its cluster map is outdated")
    assert load_cluster_map(directory).version >= view.current_epoch + 10
    _check(command_line)


@pytest.mark.usefixtures("port")
def test_advised_log_shows_why_the_bus_cannot_start(command_line: CommandLine, moved: CommandLine) -> None:
    command_line.path.rename(moved.path)
    kill_process(moved.bus)
    logs = advised_commands(moved, "keeps restarting bus")
    assert any(f"cannot start bus: {command_line.path}" in moved.shell(each) for each in logs)
    moved.path.rename(command_line.path)
    _check(command_line)
