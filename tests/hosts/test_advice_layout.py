"""The advice of `status` and `doctor` for replicas, slots and hosts resolves the reported problem."""

import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest
from hosts.checklist import PASSWORD
from hosts.machines import (
    BUS_PORT,
    PORT,
    Host,
    blocked_replication,
    wait_for_placement,
    wait_for_voters,
)
from hosts.runbook import RUNBOOK_TIMEOUT_S, Runbook
from support.advice import advised_commands, follow_advice, wait_for_report, wait_until_resolved
from support.programs import require_program
from support.waiting import wait_until

from pycluster.shared_state.initial_state import STATE_FILE_NAME

pytestmark = pytest.mark.timeout(RUNBOOK_TIMEOUT_S)


@pytest.mark.extended
def test_missing_replicas_are_added(runbook: Runbook, single_host: Host) -> None:
    cli = single_host.cli
    replicas = [node["name"] for node in cli.complete_status()["nodes"] if node["role"] == "replica"]
    for name, source in zip(replicas, ("status", "doctor"), strict=True):
        cli.succeed("remove-node", "--force", name)
        follow_advice(cli, "no replica", source=source, confirms=True)
    runbook.finish(single_host)


@pytest.mark.extended
def test_acknowledged_mode_gets_a_second_replica(runbook: Runbook) -> None:
    host, problem = runbook.hosts[0], "acknowledged by the only replica"
    host.up("--nodes", "2", "--replicas", "1", "--consistency", "acknowledged")
    runbook.run(host, advised_commands(host.cli, problem, source="status", PORT=str(PORT))[0])
    wait_until_resolved(host.cli, problem, source="status")


@pytest.mark.extended
def test_surplus_replicas_become_shards(runbook: Runbook) -> None:
    [first] = runbook.create(1, "--nodes 1 --replicas 0 --cache 32mb")
    second = runbook.hosts[1]
    second.join(first, "--nodes", "7", "--cache", "128mb")
    follow_advice(first.cli, "replicas add no capacity")
    runbook.finish(first, second)


@pytest.mark.extended
def test_half_migrated_slot_is_repaired(runbook: Runbook) -> None:
    require_program("redis-cli")
    [host] = runbook.create(1, "--nodes 2 --replicas 0")
    source_id, target_id = (plan.node_id for plan in host.cli.config.sharded_nodes)
    with host.client(PORT, is_admin=True) as source, host.client(PORT + 1, is_admin=True) as target:
        key = source.randomkey()
        slot = source.execute_command("CLUSTER KEYSLOT", key)
        target.execute_command("CLUSTER SETSLOT", slot, "IMPORTING", source_id)
        source.execute_command("CLUSTER SETSLOT", slot, "MIGRATING", target_id)
        assert "--cluster fix" in follow_advice(host.cli, "MIGRATING to", stdin=PASSWORD)
        assert target.exists(key)
    runbook.finish(host)


@pytest.mark.extended
def test_shard_on_one_host_gets_a_replica_on_another(runbook: Runbook) -> None:
    [first] = runbook.create(1, "--nodes 2 --replicas 1")
    second, problem = runbook.hosts[1], "all its replicas are on the same host"
    second.join(first, "--nodes", "1", "--primaries", "1")
    while problem in first.cli.run("doctor").stdout:
        [add_replica] = advised_commands(first.cli, problem)
        runbook.run(second, f"{add_replica} --yes")
    with second.client(PORT, is_admin=True) as node:
        node.execute_command("ACL SETUSER", "stray", "on", ">secret")
    [restart] = advised_commands(first.cli, "differ from those on most nodes")
    runbook.run(second, restart)
    runbook.check(first, second)


@pytest.mark.extended
def test_unreplicated_hosts_get_replicas(runbook: Runbook) -> None:
    first, second = hosts = runbook.create(2, "--nodes 1 --placement auto --replicas 0 --cache 32mb")
    # This leaves enough memory for a replica of the Redis port, but not for one of the cache.
    runbook.run(second, "pycluster up --cache 72mb")
    [add_replicas] = advised_commands(first.cli, "would have no node left", source="status")
    runbook.run(first, add_replicas)
    advised_commands(first.cli, "raise the memory limits", source="status")
    for host in hosts:
        runbook.run(host, "pycluster up --cache 160mb")
    wait_for_placement(*hosts)
    assert "rebalance" in follow_advice(first.cli, "would have no node left", source="status")
    runbook.finish(*hosts)


@pytest.mark.extended
def test_only_host_with_a_bus_port_rebuilds_its_state(runbook: Runbook) -> None:
    [host] = runbook.create(1, "--nodes 2 --replicas 1")
    runbook.power_cut()
    (host.cli.path / STATE_FILE_NAME).unlink()
    for line in advised_commands(host.cli, "bus.state: ")[-2:]:
        runbook.run(host, line)
    runbook.finish(host)


@pytest.mark.extended
def test_host_without_its_state_joins_again(runbook: Runbook) -> None:
    first, _second, third = hosts = runbook.create()
    wait_for_voters(first, 3)
    third.power_cut()
    (third.cli.path / STATE_FILE_NAME).unlink()
    down, recover, join, *_sole_host = advised_commands(
        third.cli, "bus.state: ", HOST="10.0.0.1", BUSPORT=str(BUS_PORT), FILE="secret"
    )
    runbook.run(third, down)
    shutil.rmtree(third.cli.path)
    wait_for_report(first.cli, "status", lambda output: "down without a drain" in output)
    runbook.run(first, recover, stdin="y\n")
    runbook.run(third, join)
    runbook.finish(*hosts)


@pytest.mark.extended("the same advice for a shard on one host")
def test_writes_are_acknowledged_in_another_zone(runbook: Runbook) -> None:
    first, second = runbook.hosts[:2]
    first.up("--zone", "a", "--nodes", "2", "--replicas", "1", "--consistency", "acknowledged")
    second.join(first, "--zone", "b", "--nodes", "1", "--primaries", "1")
    problem = "acknowledged within the primary's zone"
    [add_replica] = advised_commands(first.cli, problem)
    runbook.run(second, f"{add_replica} --yes")
    wait_until_resolved(first.cli, problem)


@pytest.mark.extended
def test_cancelled_drain_keeps_the_host_and_the_data(runbook: Runbook) -> None:
    first, second = hosts = runbook.hosts[:2]
    first.up("--nodes", "1", "--placement", "auto", "--replicas", "0")
    second.join(first)
    wait_for_placement(*hosts)
    second_key = next(key for key in "abcdef" if not second.set(key, "value"))
    cancel = "pycluster remove-host 10.0.0.2 --cancel"
    assert "none of these hosts is being drained" in runbook.run(first, cancel)
    assert "cannot be combined" in runbook.run(first, f"{cancel} --dry-run", status=2)
    with ThreadPoolExecutor(1) as pool, blocked_replication([first], second):
        drain = pool.submit(first.cli.run, "remove-host", second.machine.address, "--force")
        wait_until(lambda: bool(first.cluster_map.draining_hosts) or drain.done(), "the drain")
        assert "cancelled the drain" in runbook.run(first, cancel), drain.result()
        assert (drain.result().returncode, "cancelled" in drain.result().stderr) == (1, True), drain.result()
    wait_for_placement(*hosts)
    assert (len(first.cluster_map.hosts), len(first.cluster_map.draining_hosts)) == (2, 0)
    assert "value" in first.cli.succeed("cli", "GET", second_key)
