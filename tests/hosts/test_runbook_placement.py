"""The procedures of `docs/guides/placement.md` and `docs/guides/zones.md`."""

import pytest
from hosts.machines import BUS_PORT, Host, wait_for_placement
from hosts.runbook import PORTS_AND_CACHE, RUNBOOK_TIMEOUT_S, Runbook
from support.advice import advised_commands, follow_advice, wait_for_report
from support.shell_blocks import guide_commands

pytestmark = pytest.mark.timeout(RUNBOOK_TIMEOUT_S)


def _hosts_per_shard(host: Host) -> list[int]:
    """Return the number of hosts that hold each shard, including the shard of the Redis port."""
    cluster_map = host.cluster_map
    return [
        len({member.host_id for member in cluster_map.members_by_shard[shard.shard_id]})
        for shard in cluster_map.shards
        if shard.holds_data
    ]


def _wait_for_status(host: Host, text: str) -> None:
    wait_for_report(host.cli, "status", lambda output: text in output)


@pytest.mark.extended
def test_running_cluster_is_converted_to_automatic_placement_and_back(runbook: Runbook) -> None:
    _first, second, third = hosts = runbook.create(3, "--nodes 2 --replicas 0")
    convert, preview, _status = guide_commands("placement.md")
    assert "to 3 shards" in runbook.run(second, convert)
    runbook.run(second, preview)
    _wait_for_status(second, "placement: automatic, 1 replica per shard")
    wait_for_placement(*hosts)
    runbook.run(third, "pycluster up --placement manual")
    runbook.finish(*hosts)
    assert not third.cluster_map.placement.is_auto
    assert [count >= 2 for count in _hosts_per_shard(third)] == [True] * 4


@pytest.mark.extended
def test_replicas_are_added_to_a_full_cache(runbook: Runbook) -> None:
    first, second, _third = hosts = runbook.create()
    runbook.run(second, guide_commands("placement.md")[0].replace("--replicas 1", "--replicas 2"))
    # A host that needs a replica of the Redis port refuses it first, unless its data fits the smaller shares.
    refusals = ("raise the memory limits", "raise the budget there with `pycluster up --cache SIZE`")
    wait_for_report(first.cli, "status", lambda output: any(one in output for one in refusals))
    runbook.check_data(first)
    for host in hosts:
        runbook.run(host, "pycluster up --cache 160mb")
    wait_for_placement(*hosts)
    runbook.run(first, "pycluster rebalance")
    runbook.finish(*hosts)
    assert _hosts_per_shard(first) == [3, 3, 3]


@pytest.mark.extended
def test_cluster_in_three_zones_survives_the_loss_of_one(runbook: Runbook) -> None:
    first, second, third = hosts = runbook.hosts[:3]
    create, join_second, join_third, _label = guide_commands("zones.md")
    runbook.found(first, f"{create} {PORTS_AND_CACHE} --cache 96mb")
    runbook.copy_secret(first)
    runbook.run(second, join_second)
    runbook.run(third, join_third)
    runbook.fill(*hosts)
    _wait_for_status(second, "can lose any one of the zones a, b, c")
    for line in guide_commands("zones.md#check-which-zone-you-can-lose"):
        assert "cannot lose" not in runbook.run(second, line)
    first.power_cut()
    _wait_for_status(second, "cannot lose zone b")
    runbook.check_data(second)
    runbook.start(first)
    _wait_for_status(second, "can lose any one of the zones a, b, c")
    runbook.finish(*hosts)


@pytest.mark.extended
def test_running_hosts_are_labelled_and_get_a_witness_in_a_third_zone(runbook: Runbook) -> None:
    first, second = runbook.create(2)
    witness = runbook.hosts[2]
    follow_advice(first.cli, "no host has a zone label", source="status", NAME="a")
    follow_advice(second.cli, "they count as one zone", source="status", NAME="wrong")
    label = guide_commands("zones.md")[-1]
    runbook.run(second, label.replace("NAME", '""'))
    _wait_for_status(first, "they count as one zone")
    runbook.run(second, label.replace("NAME", "b"))
    [command] = advised_commands(
        first.cli,
        "in a third zone",
        HOST="10.0.0.1",
        BUSPORT=str(BUS_PORT),
        FILE="secret",
        NAME="c",
        ADDRESS="10.0.0.3",
    )
    runbook.run_in_background(witness, command)
    _wait_for_status(first, "can lose any one of the zones a, b, c")
    runbook.finish(first, second, witness)
    _wait_for_status(first, "can lose any one of the zones a, b, c")
