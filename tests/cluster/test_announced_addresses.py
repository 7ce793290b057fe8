"""Local commands reach the nodes directly, whichever addresses those bind and announce."""

from pathlib import Path

import attrs
import pytest
import redis
from differential.server import oracle_binary
from support.command_line import CommandLine
from support.ports import free_port
from support.real_server import server
from support.waiting import wait_until

from pycluster.cluster.map.host_changes import ChangeHostAddress
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.bus_state import load_persistent_state, write_initial_state
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.transfer import endpoints
from pycluster.transfer.direct_addresses import direct_address


@pytest.mark.parametrize(("bind", "host"), [("*", "127.0.0.1"), ("::*", "::1")])
def test_primary_with_a_wildcard_address_is_reached_over_loopback_or_at_its_bus_address(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, bind: str, host: str
) -> None:
    config = ClusterConfig.new(host=bind, port=7000, nodes=1, replicas=0, settings={}, log_format="text")
    write_initial_state(ClusterDirectory(tmp_path), config)
    monkeypatch.setattr(endpoints, "open_cluster", lambda path: (ClusterDirectory(path), config))
    assert endpoints.current_primaries(tmp_path, 0) == [(host, 7000)]
    state = load_persistent_state(ClusterDirectory(tmp_path))
    moved = ChangeHostAddress(host_id=state.host_id, bus_host="10.0.0.2", bus_port=17000)
    member = moved.apply(state.committed_map).addressed_member(config.nodes[0].node_id)
    assert direct_address(config, member) == (host, 7000)
    assert direct_address(attrs.evolve(config, nodes=()), member) == ("10.0.0.2", 7000)


@pytest.mark.extended
def test_commands_work_if_the_announced_addresses_are_unreachable(
    command_line: CommandLine, tmp_path: Path
) -> None:
    port, redis_port = find_free_port_range(3), str(free_port())
    layout = ("--nodes", "2", "--replicas", "0", "--port", str(port), "--redis-port", redis_port)
    # The nodes listen only on 127.0.0.1.
    command_line.succeed("up", "--detach", *layout, "--cluster-announce-ip", "127.0.0.2")
    with redis.Redis(port=port) as first, redis.Redis(port=port + 1) as second:
        # Like the address of another host's node, this one is not in the local config.
        second.config_set("cluster-announce-ip", "127.0.0.3")
        wait_until(lambda: "127.0.0.3" in str(first.execute_command("CLUSTER NODES")), "the new address")
    with server(str(oracle_binary()), tmp_path) as source:
        source.mset({"a": 1, "b": 2})
        url = f"redis://127.0.0.1:{source.connection_pool.connection_kwargs['port']}"
        command_line.succeed("import", url)
        command_line.succeed("import", url, "--redis-port", redis_port)
    command_line.succeed("backup", str(tmp_path / "backup"))
    command_line.succeed("cli", "FLUSHALL")
    command_line.succeed("cli", "--port", redis_port, "FLUSHALL")
    command_line.succeed("restore", str(tmp_path / "backup"))
    command_line.succeed("move-slots", "0-99", "--to", str(port + 1))
    for measure in ("slots", "keys"):
        command_line.succeed("rebalance", "--by", measure)
    command_line.succeed("status")
    command_line.succeed("remove-node", str(port + 1), "--yes")
    assert [command_line.succeed("cli", "GET", key).strip() for key in "ab"] == ["1", "2"]


@pytest.mark.parametrize("nodes", ["2", "2 --placement auto --bus-port {}", "1 --redis-port {}"])
def test_one_announced_port_for_several_nodes_is_refused(command_line: CommandLine, nodes: str) -> None:
    port = find_free_port_range(3)
    layout = ("--nodes", *nodes.format(port).split(), "--replicas", "0", "--port", str(port + 1))
    done = command_line.run("up", "--detach", *layout, "--cluster-announce-port", str(free_port()))
    assert done.returncode == 2
    assert "2 nodes would announce the same port" in done.stderr
