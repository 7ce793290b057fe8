"""Killing processes of the supervision tree: each is restarted without disrupting the others."""

import os
import resource
import signal
from collections.abc import Callable
from pathlib import Path

import pytest
import redis
from support.cluster_state import complete_report
from support.command_line import COMMAND_TIMEOUT_S, CommandLine
from support.processes import kill_process, live_process, suspended
from support.waiting import wait_until

from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.processes.process import wait_for_exit
from pycluster.supervisor.testing.local_cluster import LocalCluster

Up = Callable[..., int]


def _fork_server_of(supervisor: ProcessIdentity) -> ProcessIdentity:
    """Return the fork server, which is the supervisor's only child."""
    children = Path(f"/proc/{supervisor.pid}/task/{supervisor.pid}/children").read_text()
    (pid,) = map(int, children.split())
    return live_process(pid)


def _wait_serving(command_line: CommandLine, *killed_pids: int) -> None:
    control.request(command_line.directory.control_socket, {"t": "Wait", "without_pids": list(killed_pids)})


def test_killed_node_is_restarted(cluster: LocalCluster) -> None:
    restarts = cluster.status().nodes[0].restarts
    killed = cluster.kill(0)
    cluster.wait_serving()
    node = cluster.status().nodes[0]
    assert node.pid not in (None, killed)
    assert node.restarts == restarts + 1
    assert complete_report(cluster.directory).state == "ok"


def test_core_dumps_are_disabled_so_crashed_nodes_exit_quickly(cluster: LocalCluster) -> None:
    pid = cluster.status().nodes[0].pid
    assert pid is not None
    soft, _hard = resource.prlimit(pid, resource.RLIMIT_CORE)
    assert soft <= 1


@pytest.mark.extended("test_killed_node_is_restarted")
def test_all_nodes_are_restarted_after_being_killed_at_once(cluster: LocalCluster) -> None:
    for index in range(len(cluster.addresses)):
        cluster.kill(index)
    cluster.wait_serving()
    assert complete_report(cluster.directory).state == "ok"
    with redis.RedisCluster(*cluster.address) as client:
        assert client.set("key", "value")


def test_supervisor_crash_does_not_affect_clients_and_nodes_are_adopted(
    up: Up, command_line: CommandLine
) -> None:
    port = up("--save", "")
    before = command_line.pids()
    bus = adoption.running_bus(command_line.directory)
    with redis.RedisCluster(host="127.0.0.1", port=port) as client:
        client.set("key", "value")
        command_line.kill_supervisor()
        assert client.get("key") == b"value"
        assert client.set("key", "other")
        command_line.succeed("up", "--detach")
        assert client.get("key") == b"other"
    assert command_line.pids() == before
    assert adoption.running_bus(command_line.directory) == bus
    assert command_line.complete_status()["state"] == "ok"


@pytest.mark.extended
def test_primary_that_shuts_down_without_a_bus_is_preferred_to_a_lagging_replica(
    up: Up, command_line: CommandLine
) -> None:
    port = up(nodes=2, replicas=1)
    bus, primary, replica = command_line.bus, command_line.node_process(0), command_line.node_process(1)
    command_line.kill_supervisor()
    kill_process(bus)
    with suspended(replica):
        with redis.Redis(port=port) as client:
            # More than the socket buffers between the two nodes can hold.
            for number in range(30):
                client.set(f"key:{number}", bytes(1_000_000))
            client.shutdown(now=True)
        assert wait_for_exit([primary], timeout_ms=1_000 * COMMAND_TIMEOUT_S) == []
    command_line.succeed("up", "--detach")
    with redis.RedisCluster(host="127.0.0.1", port=port) as cluster:
        assert cluster.dbsize(target_nodes=cluster.PRIMARIES) == 30


@pytest.mark.extended(
    "test_supervisor_crash_does_not_affect_clients_and_nodes_are_adopted and "
    "test_killed_fork_server_is_replaced_without_affecting_nodes"
)
def test_an_adopted_node_is_restarted_when_it_dies(up: Up, command_line: CommandLine) -> None:
    port = up()
    command_line.kill_supervisor()
    command_line.succeed("up", "--detach")
    victim = command_line.pids()[str(port)]
    os.kill(victim, signal.SIGKILL)
    _wait_serving(command_line, victim)
    assert command_line.pids()[str(port)] != victim
    assert command_line.complete_status()["state"] == "ok"


@pytest.mark.extended(
    "test_supervisor_crash_does_not_affect_clients_and_nodes_are_adopted and "
    "test_doctor_remedies_work_without_a_supervisor"
)
def test_new_supervisor_starts_only_missing_nodes(up: Up, command_line: CommandLine) -> None:
    port = up()
    before = command_line.pids()
    command_line.kill_supervisor()
    kill_process(before[str(port)])
    command_line.succeed("up", "--detach")
    after = command_line.pids()
    assert after[str(port)] != before[str(port)]
    assert after[str(port + 1)] == before[str(port + 1)]


@pytest.mark.extended("waits for the startup timeout")
def test_new_supervisor_starts_despite_a_hung_replica(up: Up, command_line: CommandLine) -> None:
    # The bus must not kill the replica during the start.
    port = up("--cluster-node-timeout", "60000", nodes=2, replicas=1)
    replica = command_line.node_process(1)
    command_line.kill_supervisor()
    replica.send_signal(signal.SIGSTOP)
    output = command_line.succeed("up", "--detach")
    assert "1 node is serving" in output
    assert f"{port + 1} is not serving after 30 s" in output
    kill_process(replica)
    command_line.wait_until_healthy("the restart of the replica")


@pytest.mark.extended
def test_status_and_down_work_without_a_supervisor(up: Up, command_line: CommandLine) -> None:
    up()
    before = command_line.pids()
    command_line.kill_supervisor()
    assert command_line.pids() == before
    # All nodes are serving, but nothing would restart one after a crash.
    status, doctor = command_line.run("status"), command_line.run("doctor")
    assert (status.returncode, doctor.returncode) == (1, 1)
    assert "no supervisor" in status.stdout
    assert "supervisor: not running" in doctor.stdout
    assert "stopped" in command_line.succeed("down")
    assert adoption.running_nodes(command_line.directory, command_line.config) == {}
    assert adoption.running_bus(command_line.directory) is None


def test_killed_bus_is_restarted_while_nodes_keep_serving(up: Up, command_line: CommandLine) -> None:
    port = up("--save", "")
    before = command_line.pids()
    bus = command_line.bus
    with redis.RedisCluster(host="127.0.0.1", port=port) as client:
        kill_process(bus)
        assert client.set("key", "value")
        wait_until(lambda: adoption.running_bus(command_line.directory) is not None, "the bus's restart")
        _wait_serving(command_line, bus.pid)
    assert command_line.pids() == before
    new_bus = command_line.bus
    assert new_bus != bus
    assert new_bus.send_signal(signal.SIGSTOP)
    assert wait_for_exit([new_bus], timeout_ms=1_000 * COMMAND_TIMEOUT_S) == []


@pytest.mark.extended
def test_killed_fork_server_is_replaced_without_affecting_nodes(up: Up, command_line: CommandLine) -> None:
    port = up()
    before = command_line.pids()
    kill_process(_fork_server_of(command_line.supervisor))
    assert command_line.pids() == before
    os.kill(before[str(port)], signal.SIGKILL)
    _wait_serving(command_line, before[str(port)])
    after = command_line.pids()
    assert after[str(port)] != before[str(port)]
    assert after[str(port + 1)] == before[str(port + 1)]
