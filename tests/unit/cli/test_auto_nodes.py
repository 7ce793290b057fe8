"""`up --nodes auto`, from the command line to the config of a new host."""

from pathlib import Path

import pytest
from unit.supervisor.planning import planned_config

from pycluster.cli.commands.up import up
from pycluster.cli.options.up_records import to_up_options
from pycluster.supervisor.changes.options import auto_nodes
from pycluster.supervisor.changes.options.auto_nodes import auto_nodes_notes, unused_cores_notes
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.procedure import plan_options
from pycluster.supervisor.configuration import memory
from pycluster.supervisor.configuration.node_count import HostResources, NodeCount, choose_node_count
from pycluster.supervisor.directory.layout import ClusterDirectory


@pytest.fixture
def machine(monkeypatch: pytest.MonkeyPatch):
    def resize(cores: int, gib: int = 64) -> None:
        monkeypatch.setattr(auto_nodes, "usable_cores_count", lambda: cores)
        for module in (auto_nodes, memory):
            monkeypatch.setattr(module, "total_memory_bytes", lambda _pid=None: gib << 30)

    return resize


def _options(line: str) -> UpOptions:
    with up.make_context("up", line.split()) as context:
        options = to_up_options(dict(context.params), {})
    # The command takes its other parameters before it builds the options.
    for name in options.settings.keys() - {"maxmemory"}:
        del options.settings[name]
    return options


@pytest.mark.parametrize(
    ("cores", "gib", "line", "count", "reason"),
    [
        (16, 64, "", 16, "another shard would exceed the 16 usable cores"),
        (1, 64, "", 2, "one shard is the minimum"),
        (7, 64, "--replicas 0", 7, "cores"),
        (16, 64, "--replicas 2", 15, "cores"),
        (16, 64, "--redis-port 6379 --cache-port 6380 --memcached-port 11211", 12, "the ports' 4 nodes"),
        (9, 64, "--redis-port 6379 --placement auto --replicas 1 --bus-port 17000", 8, "the ports' 1 node"),
        (16, 64, "--cache 256mb", 4, "the 256 MiB of --cache"),
        (16, 64, "--cache 1gb --redis-port 6379,maxmemory=256mb", 8, "--cache"),
        (16, 64, "--cache 90%", 16, "cores"),
        (16, 64, "--maxmemory 8gb", 6, "safe size"),
        (16, 64, "--maxmemory 8gb --redis-port 6379", 4, "safe size"),
        (16, 1, "--maxmemory 8gb", 2, "one shard is the minimum"),
        (64, 1, "", 8, "safe size"),
        (64, 1, "--cache 80%", 8, "safe size"),
        (64, 4, "--cache 3gb", 16, "safe size"),
    ],
)
def test_new_cluster_fits_the_machine(machine, tmp_path: Path, cores, gib, line, count, reason) -> None:
    machine(cores, gib)
    config = plan_options(
        ClusterDirectory(tmp_path), _options(f"--nodes auto {line}"), is_running=False
    ).config
    assert len(config.sharded_nodes) == count
    [note] = auto_nodes_notes(ClusterDirectory(tmp_path), config, is_new=True)
    assert note.startswith(f"--nodes auto chose {count} nodes: ")
    assert reason in note


def test_nodes_of_other_hosts_count_towards_the_node_limit() -> None:
    host = HostResources(cores_count=64, memory_bytes=1 << 40, shard_size=2, remote_nodes_count=989)
    reason = "another shard would exceed the cluster's limit of 1000 nodes"
    assert choose_node_count(host) == NodeCount(10, reason)


@pytest.mark.parametrize(("cores", "command"), [(4, "remove-node"), (16, "add-node")])
def test_existing_host_keeps_its_nodes_with_other_cores(machine, tmp_path: Path, cores, command) -> None:
    (tmp_path / "up.conf").write_text("nodes auto\n")
    options, directory = _options(f"--config {tmp_path}/up.conf"), ClusterDirectory(tmp_path)
    machine(8)
    config = plan_options(directory, options, is_running=False).config
    assert auto_nodes_notes(directory, config, is_new=False) == []
    machine(cores)
    assert planned_config(options, config) == config
    choice, advice = auto_nodes_notes(directory, config, is_new=False)
    assert f"would now choose {cores} nodes" in choice
    assert "keeps its 8 nodes" in advice
    assert command in advice


@pytest.mark.parametrize(
    ("cores", "line", "is_suggested"), [(11, "", False), (12, "", True), (12, "--redis-port 6379", False)]
)
def test_auto_is_suggested_if_half_of_the_cores_are_unused(machine, cores, line, is_suggested) -> None:
    machine(cores)
    config = _options(line).new_config()
    assert len(config.sharded_nodes) == 6
    assert bool(unused_cores_notes(config)) == is_suggested
