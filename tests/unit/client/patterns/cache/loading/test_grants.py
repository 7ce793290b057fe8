"""A read that misses is granted the load lock, and an unused grant blocks other callers only briefly."""

import random

import pytest
from unit.client.patterns.simulated_cluster import Simulation, Task

from pycluster.client.errors import DeadlineExceededError, NoPermissionError
from pycluster.client.patterns.cache.loading import shared_reads
from pycluster.client.patterns.cache.loading.grants import UNRENEWED_GRANT_TIMEOUT_MS
from pycluster.client.patterns.cache.loading.load_locks import FIRST_RENEWAL_DELAY_MS, HOLDER_TIMEOUT_MS
from pycluster.client.patterns.cache.policy import Policy
from pycluster.client.patterns.steps.steps import CallLoader

seeds = pytest.mark.parametrize("seed", range(10))
NO_WAIT_MS = 200
"""An upper bound on the simulated time that a few dozen steps take."""


def _run_until_idle(world: Simulation) -> int:
    """Run until all tasks have finished, and return the simulated time taken in milliseconds."""
    start_ms = world.now_ms
    while world.tasks:
        world.run_random_step()
        assert world.now_ms - start_ms < 60_000
    assert not any(len(reader.grants) for reader in world.readers)
    return world.now_ms - start_ms


def _start_granted_call(world: Simulation, process: int = 0) -> Task:
    """Start a caller whose read has stored its lock, but who has not received the reply yet."""
    task = world.call(process)
    world.advance(task)
    assert world.keys.get("key") is not None
    return task


def _advance_to_load(world: Simulation, task: Task) -> list[str]:
    """Advance only this task until it calls its loader, and return the commands that it sent."""
    world.keys.commands.clear()
    for _ in range(20):
        if isinstance(task.step, CallLoader):
            return world.keys.commands
        world.advance(task)
    raise AssertionError(f"the task did not reach its loader; it is blocked at {task.step}")


def test_cache_lookup_takes_one_command_on_hit_or_miss() -> None:
    world = Simulation(random.Random(0), policy=Policy.of(1_000, early=0))
    assert _advance_to_load(world, world.call()) == ["GETORLOCK"]
    _run_until_idle(world)
    world.keys.commands.clear()
    world.call()
    _run_until_idle(world)
    assert (world.keys.commands, world.loads) == (["GETORLOCK"], 1)


@pytest.mark.parametrize("tagged", [False, True], ids=["plain", "tagged"])
def test_getorlock_is_tried_only_once_on_a_server_that_lacks_it(tagged: bool) -> None:
    world = Simulation(random.Random(0), server="valkey", processes=1, tagged=tagged)
    for _ in range(3):
        world.call()
        _run_until_idle(world)
    assert (world.keys.commands.count("GETORLOCK"), world.results) == (1, [0] * 3)


def test_noperm_for_a_key_does_not_disable_getorlock() -> None:
    world = Simulation(random.Random(0), processes=1)
    task = world.call()
    task.steps.throw(NoPermissionError("NOPERM No permissions to access a key"))
    with pytest.raises(NoPermissionError):
        task.steps.throw(NoPermissionError("NOPERM No permissions to access a key"))
    assert _advance_to_load(world, world.call()) == ["GETORLOCK"]


@seeds
@pytest.mark.parametrize("many", [False, True], ids=["one", "many"])
@pytest.mark.parametrize("is_cancelled", [False, True], ids=["no reply", "cancelled"])
def test_lock_whose_reply_was_lost_is_taken_over_within_a_second(
    seed: int, is_cancelled: bool, many: bool
) -> None:
    world = Simulation(random.Random(seed))
    task = _start_granted_call(world)
    if is_cancelled:
        world.cancel(task)
    else:
        task.executed = DeadlineExceededError("GETORLOCK", None, maybe_executed=True)
    _run_until_idle(world)
    assert world.keys.commands == ["GETORLOCK"]  # the read may have been a hit, which must not write or wait
    loads = world.loads
    for process in (1, 2):
        world.call_many(process, ["key"]) if many else world.call(process)
    assert (
        _run_until_idle(world) < UNRENEWED_GRANT_TIMEOUT_MS + (3 if many else 1) * NO_WAIT_MS
    )  # batch callers poll less often
    assert (world.loads - loads, world.cached()) == (1, 0)


def test_retried_read_recognizes_its_own_lock() -> None:
    world = Simulation(random.Random(0))
    task = _start_granted_call(world)
    task.executed = world.keys.execute(task.step.request.args)
    assert _advance_to_load(world, task) == []
    _run_until_idle(world)
    assert world.cached() == 0


@seeds
@pytest.mark.parametrize("many", [False, True], ids=["one", "many"])
def test_lock_is_handed_to_the_single_flight_leader(seed: int, many: bool) -> None:
    world = Simulation(random.Random(seed))
    reader = _start_granted_call(world)
    leader = world.call_many(0, ["key"]) if many else world.call(0)
    world.advance(leader)
    world.advance(leader)
    world.advance(reader)
    assert _run_until_idle(world) < NO_WAIT_MS
    assert (world.loads, world.cached()) == (1, 0)


@seeds
def test_lock_from_a_coalesced_read_is_used_by_exactly_one_caller(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shared_reads, "UNSHARED_READS_MAX", 0)
    world = Simulation(random.Random(seed), processes=1)
    for _ in range(5):
        world.call()
    assert _run_until_idle(world) < NO_WAIT_MS
    assert (world.loads, world.results) == (1, [0] * 5)


def test_caller_waiting_for_an_in_flight_load_does_not_take_the_lock() -> None:
    world = Simulation(random.Random(0))
    _advance_to_load(world, world.call(0))
    del world.keys.data["key"]
    world.advance(world.call(0))
    assert _advance_to_load(world, world.call(1)) == ["GETORLOCK"]


@seeds
def test_lock_stuck_behind_a_hung_load_expires_within_a_second(
    seed: int,
) -> None:
    world = Simulation(random.Random(seed))
    reader, older = world.call(0), world.call(0)
    _advance_to_load(world, older)
    world.tasks.remove(older)  # this load never finishes
    del world.keys.data["key"]
    world.advance(reader)
    world.advance(reader)
    start_ms, other = world.now_ms, world.call(1)
    while other in world.tasks:
        world.run_random_step()
    assert world.now_ms - start_ms < UNRENEWED_GRANT_TIMEOUT_MS + NO_WAIT_MS


def test_delayed_lock_is_revalidated_before_loading() -> None:
    world = Simulation(random.Random(0))
    task = _start_granted_call(world)
    world.now_ms += FIRST_RENEWAL_DELAY_MS + 1
    assert _advance_to_load(world, task) == ["SET"]


@seeds
def test_lock_taken_over_by_another_process_is_not_used(seed: int) -> None:
    world = Simulation(random.Random(seed))
    _start_granted_call(world)
    world.now_ms += UNRENEWED_GRANT_TIMEOUT_MS + 1
    _advance_to_load(world, world.call(1))
    _run_until_idle(world)
    assert (world.loads, world.results) == (1, [0, 0])


@seeds
def test_slow_load_keeps_its_lock(seed: int) -> None:
    world = Simulation(random.Random(seed))
    world.loads_end_ms = world.now_ms + 2 * HOLDER_TIMEOUT_MS
    for process in range(3):
        world.call(process)
    _run_until_idle(world)
    assert (world.loads, world.results) == (1, [0] * 3)
