"""Simulates many processes on one cache: a single load, no stale read after a delete, and no deadlock."""

import random
import threading
from collections.abc import Callable
from typing import Any

import pytest
from support.tiers import RUN_ALL
from unit.client.patterns.simulated_cluster import KEYS, SERVERS, Event, LoaderError, Simulation, Task

from pycluster.client import Address, ConnectionFailedError
from pycluster.client.patterns.cache.loading import shared_reads
from pycluster.client.patterns.cache.loading.lookup import CacheRequest, ReadResult
from pycluster.client.patterns.cache.loading.single_flight import InFlightLoads, LoadOutcome
from pycluster.client.patterns.cache.policy import Policy
from pycluster.client.patterns.cache.tags import Tags, encode_variant
from pycluster.client.patterns.steps.steps import CallLoader, Sleep, Steps, WaitForEvent
from pycluster.client.patterns.values.envelope import pack_envelope
from pycluster.runtime import clock


def seeds(count: int) -> pytest.MarkDecorator:
    """Parametrize with `count` seeds for the server without grants, and a quarter as many for each other
    server. Without `--all`, a quarter of these run.
    """
    count = count if RUN_ALL else count // 4
    runs = [
        (seed, server) for server in SERVERS for seed in range(count if server == "valkey" else count // 4)
    ]
    return pytest.mark.parametrize(("seed", "server"), runs)


@seeds(30)
def test_concurrent_misses_cause_one_load(seed: int, server: str) -> None:
    world = Simulation(random.Random(seed), server=server, processes=4)
    for _ in range(50):
        world.call()
    world.finish()
    assert (world.loads, world.results) == (1, [0] * 51)


def test_a_thousand_concurrent_callers_share_a_few_reads() -> None:
    reads = shared_reads.SharedReads(Event)
    read_count = 0

    def read() -> Steps[int]:
        nonlocal read_count
        read_count += 1
        yield Sleep(0)
        return read_count

    calls = [reads.read("a", read) for _ in range(1_000)]
    steps = [next(call) for call in calls]
    assert read_count == shared_reads.UNSHARED_READS_MAX + 1
    assert sum(isinstance(step, WaitForEvent) for step in steps) == 1_000 - read_count


@pytest.mark.parametrize("tagged", [False, True], ids=["deleted", "invalidated"])
@seeds(100)
def test_read_after_an_invalidation_returns_the_new_value(
    seed: int, server: str, tagged: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    rng = random.Random(seed)
    monkeypatch.setattr(
        shared_reads, "UNSHARED_READS_MAX", rng.choice((0, 1, 16))
    )  # callers above this limit share their reads
    policy = Policy.of(0.1, stale=0.2, early=rng.choice((0, 1, 50)), load_timeout=1_000, background=True)
    world = Simulation(
        rng, server=server, policy=policy, tagged=tagged, cancel_probability=rng.choice((0, 0.02))
    )
    for _ in range(400):
        if len(world.tasks) < 12 and rng.random() < 0.4:
            (world.change if rng.random() < 0.2 else world.call)()
        if world.tasks:
            world.run_random_step()
    world.finish()
    assert world.results
    assert world.loads > 1


UNCACHED_RESULTS: dict[str, tuple[dict[str, Any], dict[str, Any]]] = {
    "not kept": ({"keep": lambda _: False}, {}),
    "sometimes kept": ({"keep": lambda version: version % 2 == 0}, {"untagged_probability": 0.3}),
    "failure": ({}, {"failure_probability": 0.7}),
    "cached absence": ({"absent_errors": LoaderError}, {"failure_probability": 0.7}),
    "uncached absence": ({"absent_errors": LoaderError, "absent_ttl": 0}, {"failure_probability": 0.7}),
    "outage": ({}, {"outage_probability": 0.05, "failure_probability": 0.2}),
}
"""The arguments of the policy and of the simulation, for each way in which a result bypasses the cache."""


@pytest.mark.parametrize("tagged", [False, True], ids=["deleted", "invalidated"])
@pytest.mark.parametrize("case", UNCACHED_RESULTS)
def test_no_caller_receives_a_result_that_predates_an_invalidation(case: str, tagged: bool) -> None:
    """The simulation checks the version of each value and exception."""
    policy_args, simulation_args = UNCACHED_RESULTS[case]
    policy = Policy.of(0.1, stale=0.2, load_timeout=1_000, background=True, **policy_args)
    for seed in range(300 if RUN_ALL else 15):
        rng = random.Random(seed)
        world = Simulation(rng, server=SERVERS[seed % 3], policy=policy, tagged=tagged, **simulation_args)
        events: list[Callable[[], object]] = [world.change, world.evict]
        events += [*[world.call] * 5, *[world.call_many] * (seed % 2) * 3]
        for _ in range(600):
            if len(world.tasks) < 10 and rng.random() < 0.3:
                rng.choice(events)()
            if rng.random() < 0.02:
                world.loads_end_ms = world.now_ms + 100
            if world.tasks:
                world.run_random_step()
        world.finish()
        assert world.loads > 1


@pytest.mark.parametrize("tagged", [False, True], ids=["plain", "tagged"])
@pytest.mark.parametrize("case", ["not kept", "failure"])
def test_waiters_share_an_uncached_result(case: str, tagged: bool) -> None:
    policy = Policy.of(10, **UNCACHED_RESULTS[case][0])
    world = Simulation(random.Random(0), policy=policy, tagged=tagged, loads_end_ms=1_005_000)
    world.failure_probability = case == "failure"
    for _ in range(50):
        world.call()
    while world.tasks:
        world.run_random_step()
    assert len(world.results) == 50
    # Another process cannot verify the tags of an exception, so it waits for a load that begins later.
    assert world.loads <= (2 if tagged and case == "failure" else 1)


def test_shared_read_that_outlasts_its_waiter_is_not_reused() -> None:
    reads = shared_reads.SharedReads(Event)

    def read() -> Steps[str]:
        yield Sleep(0)
        return "old"

    *_unshared, leader, late = calls = [
        reads.read("a", read) for _ in range(shared_reads.UNSHARED_READS_MAX + 2)
    ]
    for call in calls:
        next(call)
    assert isinstance(late.send(False), WaitForEvent)
    with pytest.raises(StopIteration):
        leader.send(None)
    assert isinstance(late.send(True), Sleep)


def test_refresh_does_not_overwrite_an_equal_value_that_was_set_meanwhile() -> None:
    world = Simulation(random.Random(0), policy=Policy.of(100, refresh_ahead=99), version=1)
    world.now_ms = clock.unix_ms()

    def set_value() -> None:
        task = world._start_task(Task(world.stores[1].set("key", 0, 60, ()), -1))
        while task in world.tasks:
            world.advance(task)

    set_value()
    world.loads_end_ms = 2**60
    world.call(0)
    while not world.loads:
        world.run_random_step()
    set_value()
    world.loads_end_ms = 0
    while world.tasks:
        world.run_random_step()
    assert world.cached() == 0


@seeds(100)
def test_batch_callers_see_invalidations_and_do_not_deadlock(seed: int, server: str) -> None:
    """Batch callers are mixed with single-key callers and cancellations."""
    rng = random.Random(seed)
    policy = Policy.of(0.1, stale=0.2, early=rng.choice((0, 1, 50)), load_timeout=1_000, background=True)
    world = Simulation(
        rng, server=server, policy=policy, tagged=rng.random() < 0.5, cancel_probability=rng.choice((0, 0.02))
    )
    for _ in range(400):
        if len(world.tasks) < 12 and rng.random() < 0.4:
            rng.choice((world.change, world.call, world.call_many, world.call_many, world.call_many))()
        if world.tasks:
            world.run_random_step()
    start_ms = world.now_ms
    world.finish()
    assert world.results
    assert world.now_ms - start_ms < 100_000  # a deadlock would last 2,000 s


@seeds(30)
def test_concurrent_batch_callers_load_each_key_once(seed: int, server: str) -> None:
    world = Simulation(random.Random(seed), server=server, policy=Policy.of(1_000), processes=2)
    for _ in range(30):
        world.call_many()
    world.finish()
    assert world.loads <= len(KEYS)


@seeds(30)
def test_cancelled_callers_do_not_block_the_remaining_callers(seed: int, server: str) -> None:
    world = Simulation(random.Random(seed), server=server, cancel_probability=0.05)
    for _ in range(30):
        world.call()
    while len(world.tasks) > 5:
        world.run_random_step()
    start_ms = world.now_ms
    world.finish()
    assert world.max_concurrent_loads == 1
    assert world.now_ms - start_ms < 100_000  # a leaked load lock would last 1,000 s


@pytest.mark.parametrize("tagged", [False, True], ids=["plain", "tagged"])
@seeds(100)
def test_concurrent_write_through_never_leaves_a_stale_value(seed: int, server: str, tagged: bool) -> None:
    rng = random.Random(seed)
    policy = Policy.of(0.1, stale=0.2, early=rng.choice((0, 50)), load_timeout=1_000, background=True)
    world = Simulation(
        rng, server=server, policy=policy, tagged=tagged, cancel_probability=rng.choice((0, 0.02))
    )
    cached_rounds = 0
    for round_ in range(1, 30):
        for number in range(rng.randrange(1, 4)):
            world.save(round_ * 10 + number)
            for _ in range(rng.randrange(8)):
                world.call()
                world.run_random_step()
        while world.tasks:
            world.run_random_step()
        found = world.cached()
        assert found in (None, world.version)
        cached_rounds += found is not None
    assert cached_rounds > 5


@pytest.mark.parametrize("is_many", [False, True], ids=["one", "many"])
@pytest.mark.parametrize("timeout_ms", [250, 1_100, 1_300])
def test_waiting_process_takes_over_after_twice_the_load_timeout(timeout_ms: int, is_many: bool) -> None:
    policy = Policy.of(10, load_timeout=timeout_ms / 1_000)
    world = Simulation(random.Random(0), policy=policy, loads_end_ms=2**60)
    world.call(0)
    while not world.loads:
        world.run_random_step()
    start_ms = world.now_ms
    if is_many:
        world.call_many(1, ["key"])
    else:
        world.call(1)
    while world.loads < 2:
        world.now_ms += 1
        for task in list(world.tasks):
            world.advance(task)
    assert 0 <= world.now_ms - start_ms - 2 * timeout_ms < 70


def test_refresh_that_cannot_reach_the_cluster_does_not_fail_a_waiting_caller() -> None:
    world = Simulation(random.Random(0))
    reader, request = world.readers[0], CacheRequest("key", world.tags, world.policy)
    outage = ConnectionFailedError(Address("127.0.0.1", 1), "Connection refused")
    refresh = reader._refresh(request, ReadResult(pack_envelope(b"0", code=ord("j"), fresh_until_ms=0)))
    next(refresh)
    caller = reader.fetch(request)
    next(caller)
    assert isinstance(caller.throw(outage), WaitForEvent)
    with pytest.raises(StopIteration):
        refresh.throw(outage)
    assert isinstance(caller.send(True), CallLoader)


def test_load_in_progress_is_not_shared_with_another_variant() -> None:
    flights, variant = InFlightLoads(threading.Event), encode_variant("tuple")
    started_at = flights.tick()
    flight, _ = flights.join("key", variant)
    flight.loaded_at, outcome = flights.tick(), LoadOutcome()
    flights.complete("key", flight, outcome)
    assert flight.outcome_for(started_at, Tags("", (), variant)) is outcome
    assert flight.outcome_for(started_at, Tags("", ())) is None
