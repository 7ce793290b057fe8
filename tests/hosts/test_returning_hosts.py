"""Hosts restart with stale state, all at once, or alone. The most up-to-date node becomes the primary."""

import signal
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
import redis
from hosts.machines import Host, primary_host, wait_for_replicas, wait_for_voters
from support.waiting import wait_until

from pycluster.chaos.boot import record_holder
from pycluster.chaos.local_host import load_persistent_state
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.supervisor.directory import adoption

MANY_KEYS, BATCH_SIZE = 200_000, 20_000
"""Enough keys for loading to take noticeable time."""
FILL = "for i = ARGV[1], ARGV[2] do server.call('SET', KEYS[1] .. i, i) end"
VALUE_BYTES, VALUES = 1_000_000, 40
"""More data than the socket buffers hold for a replica that is not reading."""


@pytest.mark.extended("the simulated scenarios host_is_restored and coordinator_restarts_while_a_node_loads")
def test_cluster_survives_a_stale_host_rejoining_and_a_full_power_loss(
    hosts: tuple[Host, ...],
) -> None:
    first, second, third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--appendonly", "yes")
    second.join(first)
    third.join(first)
    wait_for_voters(first, 3)
    wait_for_replicas(first, 2)

    state = second.cli.path / STATE_FILE_NAME
    old = state.read_bytes()
    for _ in range(2):
        # Each bus start raises the sequence numbers of its reports, and the other hosts remember them.
        _kill_bus(second)
        second.cli.wait_until_healthy("the restarted bus to be accepted")
    second.power_cut()
    state.write_bytes(old)
    second.cli.succeed("up", "--detach")
    second.cli.wait_until_healthy()
    assert second.node().execute_command("CLUSTER", "FAILOVER")
    wait_until(lambda: second.set("key", "value") == "", "writes to be accepted")
    # The failover depends on this host's report, because no other host can see its node exit.
    second.cli.node_process(0).send_signal(signal.SIGKILL)
    wait_until(
        lambda: "" in [host.set("key", "other") for host in hosts if _node_process(host)], "a new primary"
    )

    # The first host saves the map that names the new primary in the background.
    wait_until(lambda: primary_host(hosts).set("key", "other") == "", "the first host's saved cluster map")
    new_primary = primary_host(hosts)
    wait_for_replicas(first, 2)
    for start in range(0, MANY_KEYS, BATCH_SIZE):
        wait_until(partial(_fills, new_primary, start), "a batch of keys")
    # Each call must end before the client's socket timeout.
    wait_until(lambda: new_primary.node().waitaof(1, 2, 1_000) == [1, 2], "the fsync on all hosts")
    count = new_primary.node().dbsize()
    for host in hosts:
        host.power_cut()
    loads = sum(map(_count_loads, hosts))
    with ThreadPoolExecutor() as threads:
        starts = [threads.submit(host.cli.succeed, "up", "--detach") for host in hosts]
        wait_until(lambda: sum(map(_count_loads, hosts)) > loads, "a node to start loading")
        coordinator = load_persistent_state(first.cli.path).acceptor_state.promised.host_id
        _kill_bus(next(host for host in hosts if host.host_id == coordinator))
        for started in starts:
            started.result()
    for host in hosts:
        wait_until(partial(_has_all, host, count), "all keys")


@pytest.mark.extended
def test_recover_command_promotes_the_most_up_to_date_surviving_replica(hosts: tuple[Host, ...]) -> None:
    first, second, _ = hosts
    # With the default timeout, a busy machine would replace the paused replica as hung, and it would resync.
    first.up("--nodes", "1", "--replicas", "0", "--cluster-node-timeout", "6000")
    second.join(first, "--nodes", "2")
    wait_for_replicas(first, 2)
    # Make the first node in the configuration lag.
    lagging = second.cli.config.nodes[0]
    running_nodes = adoption.running_nodes(second.cli.directory, second.cli.config)
    running_nodes[lagging.node_id].identity.send_signal(signal.SIGSTOP)
    node = first.node()
    for number in range(VALUES):
        node.set("large", bytes(VALUE_BYTES))
        node.set("key", number)
    assert node.wait(1, 0) == 1
    first.machine.kill_all()
    running_nodes[lagging.node_id].identity.send_signal(signal.SIGCONT)
    wait_until(lambda: "run `pycluster recover --lost" in second.set("key", "lost"), "the lease to expire")
    lagging_client = second.node()
    lagging_client.readonly()
    assert int(lagging_client.get("key") or 0) < VALUES - 1
    second.cli.succeed("recover", "--lost", first.machine.address, "--yes")
    wait_until(lambda: second.set("later", "value") == "", "writes to be accepted")
    # `get` reads from the first node, which may not have caught up yet.
    wait_until(lambda: second.get("key") == str(VALUES - 1), "the newest value")


def _kill_bus(host: Host) -> None:
    """Kill the host's bus and wait for the supervisor to restart it."""
    record = host.cli.directory.bus_pid_file
    wait_until(lambda: record_holder(record) is not None, "a running bus")
    bus = host.cli.bus
    bus.send_signal(signal.SIGKILL)
    wait_until(lambda: record_holder(record) not in (None, bus), "the restarted bus")


def _node_process(host: Host) -> ProcessIdentity | None:
    [plan] = host.cli.config.nodes
    return record_holder(host.cli.directory.node_record_file(plan))


def _fills(host: Host, start: int) -> bool:
    """Write a batch of keys. Return False if the host's lease has lapsed."""
    try:
        host.node().eval(FILL, 1, "{key}", start, start + BATCH_SIZE - 1)
    except redis.exceptions.ClusterDownError:
        return False
    return True


def _count_loads(host: Host) -> int:
    log = host.cli.directory.node_log(host.cli.config.nodes[0]).read_text()
    return log.count(" loading ")


def _has_all(host: Host, count: int) -> bool:
    return bool(host.node().dbsize() == count)
