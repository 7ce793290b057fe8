"""Planning slot migrations and switchovers, and checking that the target has enough memory."""

import attrs
import pytest

from pycluster.cli.commands.move_slots import plan_transfers
from pycluster.cli.commands.rebalance import plan_switchovers
from pycluster.cli.slots.slot_costs import (
    MemoryUsage,
    TransferSize,
    costs_by_key_count,
    fits_with_margin,
    incoming_sizes,
    memory_excess,
)
from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.slots import SLOT_COUNT, SlotRange, compress_to_ranges
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.diagnostics.shards import Shard, ShardNode, shard_of
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.monitoring.connections.probe import Target

A, B, C = (letter * 40 for letter in "abc")


def shard(shard_id: str, port: int, *slots: SlotRange, hosts: str = "xx") -> Shard:
    """Return a shard with its primary on `port` and a replica on the next port."""
    nodes = tuple(
        ShardNode(
            node_id=f"{shard_id[:39]}{number}",
            name=str(port + number),
            host=host,
            is_up=True,
            target=Target("127.0.0.1", port + number),
        )
        for number, host in enumerate(hosts)
    )
    return Shard(shard_id=shard_id, slots=slots, nodes=nodes)


SHARDS = (
    shard(A, 7000, SlotRange(0, 99)),
    shard(B, 7002, SlotRange(100, SLOT_COUNT - 2)),
    shard(C, 7004),
)


def test_slot_plan_moves_only_slots_not_already_on_the_target() -> None:
    transfers = plan_transfers((SlotRange(90, 109),), SHARDS[2], SHARDS)
    assert {(each.source, str(*each.slots)) for each in transfers} == {(A, "90-99"), (B, "100-109")}
    assert plan_transfers((SlotRange(0, 9),), SHARDS[0], SHARDS) == ()


def test_unassigned_slot_cannot_be_moved() -> None:
    with pytest.raises(InputError, match="slot 16383 belongs to no shard"):
        plan_transfers((SlotRange(16_000, 16_383),), SHARDS[0], SHARDS)


def test_shard_is_found_by_any_of_its_nodes() -> None:
    assert shard_of("7003", SHARDS) is SHARDS[1]
    assert shard_of("b" * 39 + "1", SHARDS) is SHARDS[1]
    assert shard_of("c" * 12, SHARDS) is SHARDS[2]
    with pytest.raises(
        InputError, match="'7' is not a node that can own slots; the primaries are 7000, 7002, 7004"
    ):
        shard_of("7", SHARDS)


def test_shard_is_parsed_from_cluster_shards_reply() -> None:
    config = ClusterConfig.new(
        host="127.0.0.1", port=7000, nodes=2, replicas=1, settings={}, log_format="text"
    )
    nodes = [
        ["id", plan.node_id, "port", plan.port, "endpoint", "127.0.0.1", "role", role, "health", "online"]
        for plan, role in zip(config.nodes, ("replica", "master"), strict=True)
    ]
    found = Shard.from_reply({"slots": [0, 5, 7, 7], "nodes": nodes, "id": A}, config, {})
    assert (found.primary, found.slots) == ("7001", compress_to_ranges([*range(6), 7]))
    assert [(node.name, node.target.port) for node in found.nodes] == [("7001", 7001), ("7000", 7000)]
    for name in ("7000", "127.0.0.1:7000", "127.0.0.1:7001"):
        assert shard_of(name, [found]) is found
    with pytest.raises(InputError, match="is not a node"):
        shard_of("127.0.0.2:7000", [found])


def test_migrated_data_must_fit_below_maxmemory() -> None:
    keys = [1] * SLOT_COUNT
    target_usage = MemoryUsage(used=1_000, data=0, limit=10_000, evicts=False)
    memory = {
        A: MemoryUsage(used=9_000, data=100 * 100, limit=0, evicts=False),
        B: target_usage,
        C: target_usage,
    }
    half = Transfer(source=A, target=C, slots=(SlotRange(0, 49),))
    assert memory_excess([half], SHARDS, memory, keys) == {}
    full = attrs.evolve(half, slots=(SlotRange(0, 99),))
    assert memory_excess([full], SHARDS, memory, keys) == {C: 1_000}
    assert memory_excess([full], SHARDS, {**memory, C: attrs.evolve(target_usage, limit=0)}, keys) == {}


def test_memory_estimate_includes_backlog_growth() -> None:
    target_usage = MemoryUsage(used=1_000, data=0, limit=8_000, evicts=False, backlog=500, backlog_max=3_500)
    memory = {
        A: MemoryUsage(used=9_000, data=100 * 100, limit=0, evicts=False),
        B: target_usage,
        C: target_usage,
    }
    half = Transfer(source=A, target=C, slots=(SlotRange(0, 49),))
    assert memory_excess([half], SHARDS, memory, [1] * SLOT_COUNT) == {C: 1_000}


def test_incoming_size_ignores_slots_that_the_target_gives_away() -> None:
    usage = MemoryUsage(used=10_000, data=10_000, limit=10_000, evicts=True, compresses=True, saved=30_000)
    memory, keys = dict.fromkeys((A, B, C), usage), [1] * SLOT_COUNT
    transfers = [
        Transfer(source=A, target=B, slots=(SlotRange(0, 9),)),
        Transfer(source=B, target=C, slots=SHARDS[1].slots),
    ]
    assert B not in memory_excess(transfers, SHARDS, memory, keys)
    assert incoming_sizes(transfers, SHARDS, memory, keys)[B] == TransferSize(stored=1_000, replicated=4_000)


@pytest.mark.parametrize(("stored", "fits"), [(7_000, True), (7_500, False)])
def test_compressing_target_needs_a_margin_in_addition_to_its_backlog(stored: int, fits: bool) -> None:
    target = MemoryUsage(used=1_000, data=0, limit=10_000, evicts=True, backlog_max=1_000, compresses=True)
    assert fits_with_margin(TransferSize(stored=stored, replicated=30_000), target) == fits


def test_empty_slot_has_nonzero_cost() -> None:
    assert costs_by_key_count([0, 5]) == [1, 6]


def test_switchovers_balance_primaries_across_hosts() -> None:
    shards = [shard(A, 7000, hosts="xy"), shard(B, 7002, hosts="xy"), shard(C, 7004, hosts="yx")]
    assert plan_switchovers(shards) == []
    ((node, before),) = plan_switchovers([*shards[:2], shard(C, 7004, hosts="xy")])
    assert (before.host, node.host) == ("x", "y")
    assert plan_switchovers([shard(A, 7000), shard(B, 7002)]) == []
    ((other, _before),) = plan_switchovers([*shards[:2], shard(C, 7004, hosts="xy")], {node.node_id})
    assert (other.host, other.node_id == node.node_id) == ("y", False)
