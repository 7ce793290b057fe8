"""The procedure "Remove a lost host" of `docs/guides/hosts.md`, and the advice that leads to it."""

import re
import shutil
from itertools import batched

import pytest
from hosts.machines import Host, running_witness, wait_for_replicas, wait_for_voters
from hosts.runbook import CACHE_PORT, PORTS_AND_CACHE, REDIS_PORT, RUNBOOK_TIMEOUT_S, Runbook, value_of
from support.advice import (
    advised_commands,
    follow_advice,
    wait_for_clean_report,
    wait_for_report,
    wait_until_resolved,
)
from support.shell_blocks import guide_commands
from support.waiting import wait_until

from pycluster.cluster.map.lost_hosts import lost_shards
from pycluster.cluster.slots import key_slot, to_bitset
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.monitoring.connections import control

pytestmark = pytest.mark.timeout(RUNBOOK_TIMEOUT_S)

PLAIN_PORT = 6381
LIBRARY = "#!lua name=library\nredis.register_function('answer', function() return 42 end)"
UNREACHABLE = "unreachable from the other hosts"


def printed_restore(output: str) -> str:
    return str(re.findall(r"`([^`]* restore BACKUP [^`]*)`", output)[-1]).replace("BACKUP", "monday")


def lose(survivor: Host, *hosts: Host) -> int:
    """Cut the power of `hosts`, and return the bitmap of the slots that only they had."""
    shards = lost_shards(survivor.cluster_map, {host.host_id for host in hosts})
    assert REDIS_PORT in {shard.plain_port for shard in shards}
    for host in hosts:
        host.machine.kill_all()
    return to_bitset(slots for shard in shards for slots in shard.slots)


def restore_and_finish(runbook: Runbook, restore: str, lost_slots: int, *hosts: Host) -> None:
    restore_lost_data(runbook, restore, lost_slots, *hosts)
    runbook.finish(*hosts)


def restore_lost_data(runbook: Runbook, restore: str, lost_slots: int, *hosts: Host) -> None:
    """Add memory and restore the lost data, which must not undo newer changes."""
    lost = [key for key in runbook.keys[CACHE_PORT] if lost_slots >> key_slot(key.encode()) & 1]
    for host in hosts:
        runbook.run(host, "pycluster up --cache 300mb")
    with hosts[0].client(CACHE_PORT) as client:
        deleted, changed, *kept = {key.decode() for key in client.scan_iter(count=1_000)}
        client.delete(deleted)
        client.mset({changed: "newer", lost[0]: "newer"})
        runbook.run(hosts[0], restore)
        assert client.mget(deleted, changed, lost[0]) == [None, b"newer", b"newer"]
    runbook.keys[CACHE_PORT] = [*kept, *lost[1:]]


@pytest.mark.extended
@pytest.mark.parametrize("is_rerun", [True, pytest.param(False, marks=pytest.mark.extended)])
def test_recovery_resumes_after_the_hosts_were_removed(runbook: Runbook, *, is_rerun: bool) -> None:
    first, second, *_ = runbook.hosts
    ports = f"--redis-port {REDIS_PORT} --cache-port {CACHE_PORT} --plain-port {PLAIN_PORT}"
    first.up("--nodes", "1", "--replicas", "0", *ports.split())
    second.join(first, "--nodes", "1", "--primaries", "1")
    for port in (REDIS_PORT, CACHE_PORT, PLAIN_PORT):
        first.connect(port).set("key", port)
    runbook.run(first, f"pycluster backup {second.folder}/monday")
    lose(second, first)
    # This request is the first step of `recover`, and the only step in release 0.5.0.
    socket = ClusterDirectory(second.cli.path).control_socket
    control.request(socket, {"t": "Recover", "lost": [first.host_id]})
    assert " recover`" in runbook.run(second, "pycluster restore monday", status=1)
    if is_rerun:
        recover = f"pycluster recover --lost {first.machine.address}"
    else:
        runbook.run(second, "pycluster down")
        runbook.run(second, "pycluster up --detach --cluster-require-full-coverage yes")
        [recover] = advised_commands(second.cli, "not assigned to any shard", source="status")
        assert advised_commands(second.cli, "not assigned to any shard") == [recover]
    runbook.run(second, printed_restore(runbook.run(second, recover, stdin="y\n")))
    for port in (REDIS_PORT, CACHE_PORT, PLAIN_PORT):
        assert second.connect(port).get("key") == str(port)
    wait_for_clean_report(second.cli)
    assert "nothing to recover" in runbook.run(second, recover, status=2)


@pytest.mark.extended("test_loss_depends_on_the_remaining_replica")
def test_slots_of_a_replica_that_restarted_empty_are_restored(runbook: Runbook) -> None:
    first, second, *_ = runbook.hosts
    first.up("--nodes", "1", "--replicas", "0")
    second.join(first)
    wait_for_replicas(second, 1)
    first.set_once_writable("key", "value")
    runbook.run(first, f"pycluster backup {second.folder}/monday")
    for host in (first, second):
        host.power_cut()
    for folder in second.cli.path.glob("nodes/*/appendonlydir"):
        shutil.rmtree(folder)
    second.cli.run("up", "--detach")
    output = runbook.run(second, f"pycluster recover --lost {first.machine.address} --yes")
    assert "0-16383: the data is lost" in output
    runbook.run(second, printed_restore(output))
    assert second.get("key") == "value"


@pytest.mark.extended
def test_slots_of_an_empty_replica_that_a_quorum_promoted_are_restored(runbook: Runbook) -> None:
    first, second, witness, _fourth = runbook.hosts
    first.up("--nodes", "1", "--replicas", "0", "--maxmemory-policy", "allkeys-lru")
    second.join(first)
    with running_witness(witness, first):
        wait_for_voters(second, 3)
        wait_for_replicas(second, 1)
        first.set_once_writable("key", "value")
        runbook.run(first, f"pycluster backup {second.folder}/monday")
        for host in (second, first):
            host.power_cut()
        second.cli.run("up", "--detach")
        second.set_once_writable("newer", "value")
        wait_for_report(second.cli, "status", lambda text: "0-16383 has lost any keys that it had" in text)
        assert "no keys left" in second.cli.succeed("history")
        wait_until(lambda: any(each.is_fenced for each in second.cluster_map.hosts), "the fence")
        output = runbook.run(second, f"pycluster recover --lost {first.machine.address} --yes")
        assert "0-16383: the data is lost" in output
        runbook.run(second, printed_restore(output))
        assert (second.get("key"), second.get("newer")) == ("value", "value")


@pytest.mark.extended
def test_lost_shards_are_restored_without_a_quorum(runbook: Runbook) -> None:
    survivor, *lost = sorted(runbook.create(), key=lambda host: len(host.cli.config.nodes))
    wait_for_voters(survivor, 3)
    runbook.run(survivor, "pycluster backup monday")
    lost_slots = lose(survivor, *lost)
    [advised] = advised_commands(survivor.cli, "If all unreachable hosts", source="status")
    assert advised_commands(survivor.cli, "If all unreachable hosts") == [advised]
    [recover, *_] = guide_commands("hosts.md#remove-a-lost-host")
    recover = recover.replace("10.0.0.2", " --lost ".join(host.machine.address for host in lost))
    assert f"port {REDIS_PORT}: the data is lost" in runbook.run(
        survivor, recover, stdin="y\nn\n", status=130
    )
    assert len(survivor.cluster_map.hosts) == 3
    restore = printed_restore(runbook.run(survivor, advised, stdin="y\ny\n"))
    # A cache's replica that may have lagged restarts empty, without its old snapshot, and is then refilled.
    kept = [key for key in runbook.keys[CACHE_PORT] if not lost_slots >> key_slot(key.encode()) & 1]
    with survivor.client(CACHE_PORT) as client:
        for keys in batched(kept, 100, strict=False):
            client.mset({key: value_of(key) for key in keys})
    assert "the lost data does not fit" in runbook.run(survivor, restore, status=2)
    replacement = runbook.hosts[3]
    replacement.join(survivor)
    restore_and_finish(runbook, restore, lost_slots, survivor, replacement)


@pytest.mark.extended
def test_lost_shards_are_restored_with_a_quorum(runbook: Runbook) -> None:
    first, second, third = runbook.create(options="--nodes 1 --placement auto --replicas 0")
    wait_for_voters(second, 3)
    runbook.run(second, "pycluster backup monday")
    lost_slots = lose(second, first)
    output = runbook.run(second, advised_commands(second.cli, UNREACHABLE)[-1], stdin="y\ny\n")
    wait_until_resolved(second.cli, UNREACHABLE)
    restore_and_finish(runbook, printed_restore(output), lost_slots, second, third)


@pytest.mark.extended
@pytest.mark.timeout(900)
@pytest.mark.parametrize("is_replaced_first", [False, True])
def test_lost_shards_are_restored_with_manual_placement(runbook: Runbook, *, is_replaced_first: bool) -> None:
    first, second, third, fourth = runbook.hosts
    first.up(*f"--nodes 1 --replicas 0 {PORTS_AND_CACHE} --requirepass-file {first.folder}/password".split())
    for host in (second, third):
        host.join(first, "--nodes", "1", "--primaries", "1")
    with first.client(CACHE_PORT) as client:
        client.function_load(LIBRARY)
    runbook.run(first, "pycluster rebalance")
    runbook.fill(first, second, third)
    wait_for_voters(second, 3)
    runbook.run(second, "pycluster backup monday")
    lost_slots = lose(second, first)
    recover = advised_commands(second.cli, UNREACHABLE)[-1]
    hosts = (second, third, fourth) if is_replaced_first else (second, third)
    if is_replaced_first:
        # The new host has replicas of the lost shards, which never receive data.
        fourth.join(second, "--cache", "300mb")
    restore = printed_restore(runbook.run(second, recover, stdin="y\ny\n"))
    runbook.run(second, "pycluster up --cache 300mb")
    for line in second.cli.run("doctor").stdout.splitlines():
        if "has no replica" in line:
            follow_advice(second.cli, line)
    restore_lost_data(runbook, restore, lost_slots, *hosts)
    # The final power cut empties a cache, including its functions.
    with second.client(CACHE_PORT) as client:
        assert client.fcall("answer", 1, runbook.keys[CACHE_PORT][-1]) == 42
    runbook.finish(*hosts)


@pytest.mark.extended
def test_host_with_the_only_acknowledging_replica_is_removed(runbook: Runbook) -> None:
    first, second, *_ = runbook.hosts
    first.up("--nodes", "1", "--replicas", "0", "--consistency", "acknowledged")
    second.join(first)
    wait_for_replicas(first, 1)
    first.set_once_writable("key", "value")
    runbook.run(first, "pycluster backup monday")
    second.machine.kill_all()
    follow_advice(first.cli, UNREACHABLE, stdin="y\n")
    refusal = runbook.run(first, "pycluster restore monday --replace", status=1)
    runbook.run(first, "pycluster add-node --replica-of 7000")
    first.set_once_writable("other", "value")
    assert first.get("key") == "value"
    assert "does not accept writes" in refusal


@pytest.mark.extended
def test_host_without_sharded_nodes_recreates_shards_that_acknowledge_writes(runbook: Runbook) -> None:
    first, second, *_ = runbook.hosts
    ports = f"--redis-port {REDIS_PORT} --cache-port {CACHE_PORT} --plain-port {PLAIN_PORT}"
    first.up("--nodes", "2", "--replicas", "1", "--consistency", "acknowledged", *ports.split())
    second.join(first, "--nodes", "1", "--primaries", "1")
    primary = next(plan for plan in first.cli.config.nodes if plan.plain_port == PLAIN_PORT)
    runbook.run(second, f"pycluster add-node --replica-of {first.machine.address}:{primary.port}")
    runbook.run(second, "pycluster remove-node 7000")
    for port in (REDIS_PORT, CACHE_PORT):
        first.connect(port).set("key", port)
    runbook.run(first, f"pycluster backup {second.folder}/monday")
    lose(second, first)
    output = runbook.run(second, f"pycluster recover --lost {first.machine.address} --yes")
    runbook.run(second, printed_restore(output))
    for port in (REDIS_PORT, CACHE_PORT):
        assert second.connect(port).get("key") == str(port)


@pytest.mark.extended("test_replica_with_only_its_files_is_not_promoted_without_its_primary")
@pytest.mark.parametrize("is_lost", [False, pytest.param(True, marks=pytest.mark.extended)])
def test_replica_with_only_its_files_waits_for_the_host_of_its_primary(
    runbook: Runbook, *, is_lost: bool
) -> None:
    first, second, witness, _fourth = runbook.hosts
    first.up("--nodes", "1", "--replicas", "0")
    first.set_once_writable("key", "older")
    second.join(first)
    with running_witness(witness, first):
        wait_for_voters(second, 3)
        wait_for_replicas(second, 1)
        runbook.run(second, "pycluster down")
        first.set_once_writable("key", "newer")
        first.node().save()
        first.power_cut()
        second.cli.run("up", "--detach")
        recover = advised_commands(second.cli, UNREACHABLE)[-1]
        wait_until(lambda: any(each.is_fenced for each in second.cluster_map.hosts), "the fence")
        assert second.set("other", "value") != ""
        if is_lost:
            assert "part of the data may be lost" in runbook.run(second, recover, stdin="y\ny\n")
            second.set_once_writable("other", "value")
            assert second.get("key") == "older"
        else:
            runbook.run(first, "pycluster up --detach")
            first.set_once_writable("other", "value")
            assert first.get("key") == "newer"
