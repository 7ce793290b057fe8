"""The predicted effect of switching `value-compression` off, and its confirmation."""

import pytest

from pycluster.cli.slots.slot_costs import MemoryUsage
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.ports import Port
from pycluster.supervisor.confirmation import Impact, confirm_impact
from pycluster.supervisor.diagnostics.decompression import NodeGrowth, describe_growth, nodes_switching_off
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.monitoring.node_problems import find_problems

MIB = 1 << 20
CONFIG = UpOptions(nodes=2, replicas=0, port=7000, ports=(Port(6379, "plain"),)).new_config()


def growth(*, used: int, saved: int, limit: int, evicts: bool = True, available: int = 1_000) -> list[str]:
    nodes = [
        NodeGrowth(
            plan=plan, used_bytes=used * MIB, saved_bytes=saved * MIB, limit_bytes=limit * MIB, evicts=evicts
        )
        for plan in CONFIG.sharded_nodes
    ]
    return describe_growth(CONFIG, nodes, available * MIB)


def test_data_that_fits_or_does_not_grow_needs_no_confirmation():
    assert growth(used=10, saved=20, limit=30) == []
    assert growth(used=31, saved=0, limit=30, available=-1) == []


def test_nodes_above_their_limit_are_reported_together():
    assert growth(used=10, saved=21, limit=30) == [
        "ports 7000-7001: without value-compression a node needs 31.0 MiB, but maxmemory is 30.0 MiB, so "
        "keys will be evicted"
    ]


def test_nodes_without_a_limit_must_fit_the_host_together():
    assert growth(used=10, saved=20, limit=0, available=40) == []
    [loss] = growth(used=10, saved=20, limit=0, available=39)
    assert "another 40.0 MiB, but the host has only 39.0 MiB" in loss


@pytest.mark.parametrize(("evicts", "losses_count"), [(True, 1), (False, 2)])
def test_only_eviction_bounds_the_growth_of_a_process(evicts, losses_count):
    assert len(growth(used=10, saved=100, limit=20, evicts=evicts, available=50)) == losses_count


def test_change_at_a_port_affects_only_its_nodes():
    entry = "port 6379 value-compression"
    after = CONFIG.with_cluster_wide_change({"value-compression": "yes", entry: "no"})
    assert {plan.plain_port for plan in nodes_switching_off(after, [entry])} == {6379}
    assert nodes_switching_off(after, ["maxmemory"]) == []


def test_decompression_loss_needs_yes_without_a_terminal():
    confirm_impact(Impact(risks=["weaker"]).with_decompression([]), assume_yes=False)
    confirm_impact(Impact().with_decompression(["evicts"]), assume_yes=True)
    with pytest.raises(InputError, match="--yes"):
        confirm_impact(Impact().with_decompression(["evicts"]), assume_yes=False)


def test_memory_that_does_not_count_does_not_make_a_node_full():
    fields = {"role": "master", "maxmemory": "1000", "maxmemory_policy": "noeviction", "used_memory": "1050"}
    assert "OOM" in find_problems(fields).memory
    assert find_problems({**fields, "mem_not_counted_for_evict": "100"}).memory == ""


@pytest.mark.parametrize(("compresses", "stored"), [(True, 50), (False, 200)])
def test_migrated_values_grow_in_the_backlog_and_at_a_target_without_compression(compresses, stored):
    source = MemoryUsage(used=100, data=100, limit=0, evicts=False, compresses=True, saved=300)
    target = MemoryUsage(used=0, data=0, limit=100, evicts=False, compresses=compresses)
    assert source.transfer_size((), 0.5, target) == (stored, 200)
