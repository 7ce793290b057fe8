"""The procedures of `docs/guides/rejoin.md`, and the advice for a host that is too full for a replica."""

import shutil
from concurrent.futures import ThreadPoolExecutor

import attrs
import pytest
import redis
from hosts.checklist import Setup
from hosts.machines import (
    BUS_PORT,
    Host,
    running_witness,
    wait_for_placement,
    wait_for_replicas,
    wait_for_voters,
)
from hosts.runbook import AUTO_PLACEMENT, PORTS_AND_CACHE, REDIS_PORT, RUNBOOK_TIMEOUT_S, Runbook
from support.advice import advised_commands, follow_advice, wait_for_report, wait_until_resolved
from support.shell_blocks import guide_commands
from support.waiting import wait_until

from pycluster.chaos.hosts import power_cut
from pycluster.chaos.namespaces import Lan, run_ip_commands

pytestmark = pytest.mark.timeout(RUNBOOK_TIMEOUT_S)

METRICS_PORT = 9121
FOUNDED, REPLACED = "has founded a second cluster", "a second cluster is running at that address; "
MOVED = "do not respond at their known addresses"


@pytest.mark.extended
def test_all_hosts_restart_with_new_or_swapped_addresses(runbook: Runbook) -> None:
    runbook.create()
    runbook.power_cut()
    first, second, third, fourth = runbook.hosts
    for source, target in ((third, fourth), (first, third), (second, first), (third, second)):
        source.cli.path.rename(target.cli.path)
    seed, swapped, moved = guide_commands("rejoin.md#change-the-addresses-of-all-hosts")
    with ThreadPoolExecutor() as pool:
        for output in pool.map(runbook.run, (second, first), (seed, swapped.partition(" --join")[0])):
            assert "start this one with --join" in output
    assert advised_commands(first.cli, MOVED, source="status") == advised_commands(first.cli, MOVED)
    follow_advice(first.cli, MOVED, HOST=second.machine.address, BUSPORT=str(BUS_PORT))
    runbook.run(fourth, moved)
    runbook.check(first, second, fourth)
    runbook.finish(first, second, fourth)


@pytest.mark.extended
@pytest.mark.parametrize("case", ["joins", "is the seed", "announces"])
def test_witness_and_hosts_with_wildcard_addresses_are_renumbered(
    tmp_path_factory: pytest.TempPathFactory, lan: Lan, case: str
) -> None:
    tmp_path = tmp_path_factory.mktemp("renumbered")
    # The fixture only skips the test without namespaces, because other tests need its addresses.
    with Lan(4) as network:
        setup = Setup(network.machines[-1])
        first, second, witness = hosts = [
            Host(each, tmp_path / each.hub_port, setup) for each in network.machines[:3]
        ]
        try:
            first.up("--nodes", "1", "--replicas", "0", "--bind", "0.0.0.0")
            announce = ("--announce-host", second.machine.address) if case == "announces" else ()
            second.join(first, "--bind", "0.0.0.0", *announce)
            with running_witness(witness, first):
                wait_for_voters(first, 3)
                wait_for_replicas(first, 1)
                power_cut(*hosts)
            for host in hosts:
                _renumber(host)
            seed, joiner = (second, first) if case == "is the seed" else (first, second)
            with running_witness(witness, seed):
                seed.cli.succeed("up", "--detach")
                joiner.cli.succeed("up", "--detach", "--join", f"{witness.machine.address}:{BUS_PORT}")
                if announce:
                    problem = "not an address of this machine"
                    follow_advice(second.cli, problem, ADDRESS=second.machine.address)
                expected = {host.machine.address for host in hosts}
                wait_until(lambda: {each.bus_host for each in first.cluster_map.hosts} == expected, "the map")
                second.cli.wait_until_healthy()
                wait_for_replicas(first, 1)
        finally:
            for machine in network.machines:
                machine.kill_all()


@pytest.mark.extended
def test_first_host_with_an_empty_disk_refuses_writes_and_rejoins(runbook: Runbook) -> None:
    first, second, _third = hosts = runbook.create()
    runbook.run(second, f"pycluster up --metrics-port {METRICS_PORT}")
    lost_id = first.host_id
    _lose_disk(first)
    options = f"{PORTS_AND_CACHE} {AUTO_PLACEMENT} --requirepass-file password --metrics-port {METRICS_PORT}"
    assert FOUNDED in runbook.found(
        first, f"pycluster up --detach --bind 10.0.0.1 --bus-port 17000 {options}"
    )
    for port in runbook.keys:
        with first.client(port) as client, pytest.raises(redis.ResponseError, match=FOUNDED):
            client.set("key", "lost")
    for host, status in ((first, 503), (second, 200)):
        _wait_for_ready_reply(host, status, "a second cluster")
        assert "a second cluster" in runbook.run(host, "pycluster status", status=1)
        assert "a second cluster" in host.cli.directory.bus_log.read_text()
    assert FOUNDED in runbook.run(first, "pycluster doctor", status=1)
    assert f"recover --lost {lost_id:.8}" in advised_commands(second.cli, REPLACED)[-1]
    down, delete, recover, join = guide_commands("rejoin.md#replace-the-disk-of-the-first-host")
    assert FOUNDED in runbook.run(first, join, status=2)
    runbook.run(first, down)
    runbook.run(first, delete)
    runbook.run(second, recover, stdin="y\n")
    runbook.run(first, join)
    wait_for_placement(*hosts)
    wait_for_replicas(second, 1)
    runbook.accept_evictions(second)
    runbook.save(*hosts)
    runbook.finish(*hosts)


@pytest.mark.extended
def test_new_cluster_with_tls_is_confirmed_at_a_reused_address(hosts: tuple[Host, ...]) -> None:
    first, second, _third = hosts
    options = ("--nodes", "1", "--replicas", "0")
    first.up(*options)
    second.join(first)
    wait_for_replicas(second, 1)
    _lose_disk(first)
    first.up(*options)
    (confirm,) = guide_commands("rejoin.md#reuse-an-address-for-a-new-cluster")
    assert confirm.removeprefix("pycluster") in follow_advice(first.cli, FOUNDED)
    wait_for_report(first.cli, "status", lambda text: " is ok" in text and "the wrong cluster" in text)
    follow_advice(second.cli, REPLACED, stdin="y\n")
    wait_until_resolved(first.cli, "the wrong cluster")
    wait_for_report(second.cli, "status", lambda text: " is ok" in text)


@pytest.mark.extended
@pytest.mark.parametrize("remedy", ["join", pytest.param("raise", marks=pytest.mark.extended)])
def test_port_replica_that_a_full_host_refuses_is_started_after_the_advice(
    runbook: Runbook, remedy: str
) -> None:
    hosts = runbook.create()
    cluster_map = hosts[0].cluster_map
    shard = next(each for each in cluster_map.shards if each.plain_port == REDIS_PORT)
    holders = {member.host_id for member in cluster_map.members_by_shard[shard.shard_id]}
    (full,) = (host for host in hosts if host.host_id not in holders)
    kept, lost = (host for host in hosts if host is not full)
    # This budget holds the data of its two nodes, but has no room for a third.
    runbook.run(full, "pycluster up --cache 44mb --yes")
    _lose_disk(lost)
    wait_until(lambda: any(each.is_fenced for each in kept.cluster_map.hosts), "the fence")
    runbook.run(kept, f"pycluster recover --yes --lost {lost.machine.address}")
    problem = f"cannot start a replica of port {REDIS_PORT} on {full.machine.address}"
    raise_cache = advised_commands(kept.cli, problem, SIZE="96mb")[-1]
    if remedy == "raise":
        runbook.run(full, raise_cache)
        wait_until(lambda: any(plan.plain_port for plan in full.cli.config.nodes), "the replica")
    empty = runbook.hosts[3]
    empty.join(kept)
    wait_for_placement(kept, full, empty)
    assert any(plan.plain_port for host in (full, empty) for plan in host.cli.config.nodes)
    # The port's replica reduces its host's shares, so a full shard may have shrunk for its new replica.
    runbook.accept_evictions(kept)
    runbook.save(kept, full, empty)
    runbook.finish(kept, full, empty)


def _lose_disk(host: Host) -> None:
    host.power_cut()
    shutil.rmtree(host.cli.path)


def _renumber(host: Host) -> None:
    old = host.machine.address
    run_ip_commands(host.machine, f"address del {old}/24 dev eth0", f"address add {old}0/24 dev eth0")
    host.machine = attrs.evolve(host.machine, address=f"{old}0")


def _wait_for_ready_reply(host: Host, status: int, text: str) -> None:
    def is_expected() -> bool:
        found, body = host.fetch(METRICS_PORT, "/ready", is_local=True)
        return found == status and text in body

    wait_until(is_expected, f"{status} and {text!r} from /ready")
