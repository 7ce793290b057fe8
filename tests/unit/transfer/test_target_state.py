"""Capacity and data-loss checks on the target of a restore."""

import math

import attrs
import pytest

from pycluster.transfer.backup.manifest import DataSet, Part
from pycluster.transfer.backup.target_state import (
    PrimaryDataset,
    TargetState,
    check_capacity,
    describe_uncompressed_shortage,
)
from pycluster.transfer.errors import TargetError

MIB = 1 << 20
DATA = DataSet(parts=(Part(file="server.rdb", keys=12_000, memory_bytes=12 * MIB, size_bytes=12 * MIB),))


def state(
    *, keys: int = 0, free: int | None = None, backlog: int = 0, **datasets: PrimaryDataset
) -> TargetState:
    free_bytes = None if free is None else free * MIB
    return TargetState(
        keys=keys,
        free_bytes=free_bytes,
        backlog_bytes=backlog * MIB,
        datasets=datasets,
    )


def all_alive(_unix_ms: float) -> float:
    return 1.0


def test_data_from_a_server_at_maxmemory_fits_an_equally_sized_target():
    assert check_capacity(DATA, state(free=12), all_alive) == ""


def test_expired_keys_need_no_memory():
    assert check_capacity(DATA, state(free=4), lambda _unix_ms: 0.25) == ""


@pytest.mark.parametrize(
    ("policies", "persistent_share", "is_accepted"),
    [
        ({"allkeys-lru"}, 1.0, True),
        ({"volatile-lru"}, 0.25, True),
        ({"volatile-lru"}, 0.5, False),
        ({"noeviction"}, 0.0, False),
        ({"allkeys-lru", "noeviction"}, 0.0, False),
    ],
)
def test_small_target_is_accepted_only_if_it_can_evict_enough(policies, persistent_share, is_accepted):
    def share_alive(unix_ms: float) -> float:
        return persistent_share if unix_ms == math.inf else 1.0

    target = attrs.evolve(state(free=4), policies=frozenset(policies))
    if is_accepted:
        assert "will evict" in check_capacity(DATA, target, share_alive)
    else:
        with pytest.raises(TargetError, match="too small"):
            check_capacity(DATA, target, share_alive)


def test_capacity_check_includes_replication_backlog():
    check_capacity(DATA, state(free=13), all_alive)
    check_capacity(DATA, state(backlog=20), all_alive)
    check_capacity(DATA, state(free=26, backlog=20), all_alive)
    with pytest.raises(TargetError, match=r"12\.1 MiB and up to 10\.0 MiB of replication backlog"):
        check_capacity(DATA, state(free=20, backlog=10), all_alive)


def test_keys_already_on_target_reduce_required_memory():
    check_capacity(DATA, state(free=4, keys=9_000), all_alive)
    with pytest.raises(TargetError):
        check_capacity(DATA, state(free=4, keys=6_000), all_alive)


def test_slots_are_marked_lost_when_their_primarys_dataset_is_replaced():
    before = state(a=PrimaryDataset(0b0011), b=PrimaryDataset(0b1100))
    assert state(a=PrimaryDataset(0b0111), b=PrimaryDataset(0b1000)).lost_slots(before) == 0
    assert state(a=PrimaryDataset(0b0011), c=PrimaryDataset(0b1100)).lost_slots(before) == 0b1100


def test_evictions_are_counted_since_restore_start_or_server_restart():
    before = state(a=PrimaryDataset(1, evicted=5), b=PrimaryDataset(2, evicted=7))
    assert state(a=PrimaryDataset(1, evicted=6), c=PrimaryDataset(2, evicted=3)).evicted_since(before) == 4


def test_compressed_source_fits_only_a_target_that_compresses():
    data = DataSet(parts=(attrs.evolve(DATA.parts[0], saved_bytes=36 * MIB),))
    assert check_capacity(data, attrs.evolve(state(free=12), compresses=True), all_alive) == ""
    with pytest.raises(TargetError, match=r"needs about 48\.1 MiB"):
        check_capacity(data, state(free=12), all_alive)
    with pytest.raises(TargetError, match="too small"):
        check_capacity(data, attrs.evolve(state(free=6), compresses=True), all_alive)


def test_small_keys_in_the_target_do_not_hide_the_shortage_without_compression():
    data = DataSet(parts=(attrs.evolve(DATA.parts[0], saved_bytes=36 * MIB),))
    target = attrs.evolve(state(free=12, keys=12_000), data_bytes=MIB)
    assert "needs about 48.1 MiB" in describe_uncompressed_shortage(data, target, all_alive)
    assert not describe_uncompressed_shortage(data, attrs.evolve(target, data_bytes=48 * MIB), all_alive)


def test_backup_without_compressed_values_never_lacks_compression():
    assert not describe_uncompressed_shortage(DATA, state(free=4), all_alive)


def test_uncompressed_source_is_not_rejected_by_a_target_that_compresses():
    target = attrs.evolve(state(free=4), compresses=True)
    assert "only if it compresses well" in check_capacity(DATA, target, all_alive)
