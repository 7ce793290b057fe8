"""Simulates calls with database dependencies, while the follower lags and callers hold transactions."""

import itertools
import random
import types
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

import pytest
from support.tiers import RUN_ALL
from unit.client.patterns.simulated_cluster import PENDING, LoaderError, Simulation, Task

from pycluster.client.patterns.cache.loading import shared_reads
from pycluster.client.patterns.cache.loading.lookup import CacheRequest
from pycluster.client.patterns.cache.policy import Policy
from pycluster.client.patterns.freshness import commits, tracker
from pycluster.client.patterns.freshness.rows import Dependency, Selection
from pycluster.client.patterns.freshness.subscription import (
    CLOCK_EXPIRY_MS,
    DatabaseKeys,
    FollowedTable,
    Subscription,
)
from pycluster.client.patterns.freshness.tracker import FreshnessTracker, TransactionState
from pycluster.client.patterns.steps.steps import CallLoader, Sleep, Steps

ORDERS = FollowedTable("public.orders", {}, ("orders",))
SUBSCRIPTION = Subscription(DatabaseKeys("shop"), "source", 1, (ORDERS,), partitions=1)
MAX_LAG_MS = 300
UNCOMMITTED = -1
"""The result of a loader in a transaction. It is older than any version that a checked call may return."""

_transaction = ContextVar("_transaction", default=TransactionState.CURRENT)


class World:
    """A simulation with a database, a follower, and one tracker and one set of requests per process."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, seed: int, **settings: Any) -> None:
        self.sim = sim = Simulation(random.Random(seed), **{"processes": 2, **settings})
        ticks = itertools.count()

        def now_ns() -> int:
            return sim.now_ms * 1_000_000 + next(ticks)

        monkeypatch.setattr(tracker, "time", types.SimpleNamespace(monotonic_ns=now_ns, time_ns=now_ns))
        # The commits of earlier tests have real times, which lie in the future of the simulated clock.
        for table in [*commits.table_times_ns]:
            monkeypatch.delitem(commits.table_times_ns, table)
        self.trackers = [FreshnessTracker(SUBSCRIPTION.database, MAX_LAG_MS) for _ in sim.readers]
        for one in self.trackers:
            one.transaction_checks.append(_transaction.get)
        self.commits_ms: list[int] = []
        self.own_versions = [0] * sim.processes
        self._requests: dict[tuple[int, str, str], CacheRequest] = {}
        self._applied_version = 0
        sim.keys.data[SUBSCRIPTION.database.subscription] = SUBSCRIPTION.encoded, CLOCK_EXPIRY_MS
        self.beat()

    def beat(self) -> None:
        """Apply all commits, and renew the lease."""
        data: dict[Any, Any] = self.sim.keys.data
        if self._applied_version != self.sim.version:
            data.pop(SUBSCRIPTION.prefixes[0] + ORDERS.tag, None)
        self._applied_version = self.sim.version
        data[SUBSCRIPTION.lease_key(0)] = SUBSCRIPTION.stamp + b"g" * 16 + b"%d" % self.sim.now_ms, 2**60

    def commit(self, process: int | None = None) -> None:
        """Commit a change, in one of the simulated processes or elsewhere."""
        self.sim.version += 1
        self.commits_ms.append(self.sim.now_ms)
        if process is not None:
            self.trackers[process].record_commit()
            self.own_versions[process] = self.sim.version

    def fetch(self, process: int, key: str = "key", table: str = "orders") -> Steps[Any]:
        """Return the steps of a call. An empty ``table`` gives a call without dependencies."""
        request = CacheRequest(key, self.sim.tags, self.sim.policy)
        if table:
            request.depend_on((Dependency(self.trackers[process], Selection(table), ()),))
        return self.sim.readers[process].fetch(self._requests.setdefault((process, key, table), request))

    def call(self, process: int, steps: Steps[Any] | None = None) -> None:
        """Start a call whose result must be within ``max_lag``, and reflect its process's commits."""
        due = sum(at_ms < self.sim.now_ms - MAX_LAG_MS for at_ms in self.commits_ms)
        self.sim._start_task(Task(steps or self.fetch(process), max(due, self.own_versions[process])))

    def call_nested(self, process: int, inner_table: str) -> None:
        """Start a call whose loader returns the result of another cached call."""
        outer = self.fetch(process, "outer")
        self.call(process, with_loader(outer, lambda: self.fetch(process, table=inner_table)))

    def call_in_transaction(self, process: int, state: TransactionState, table: str, fails: bool) -> None:
        """Start a call whose loader leaves uncommitted writes. ``state`` is the state before the call."""

        def write() -> Steps[int]:
            _transaction.set(TransactionState.WRITING)
            yield Sleep(5)
            if fails:
                raise LoaderError(UNCOMMITTED)
            return UNCOMMITTED

        task = Task(with_loader(self.fetch(process, table=table), write), -1)
        task.context.run(_transaction.set, state)
        self.sim._start_task(task)

    def run(self, each_step: Callable[[], object] = lambda: None) -> None:
        """Run all tasks to completion."""
        for _ in range(100_000):
            if not self.sim.tasks:
                break
            self.sim.run_random_step()
            each_step()
        assert not self.sim.tasks
        assert not any(len(one.flights) or len(one.grants) for one in self.sim.readers)


def with_loader(steps: Steps[Any], loader: Callable[[], Steps[Any]]) -> Steps[Any]:
    """Run ``steps`` with the steps of ``loader`` in place of the simulation's loader."""
    try:
        step = next(steps)
        while True:
            try:
                reply = (yield from loader()) if isinstance(step, CallLoader) else (yield step)
            except GeneratorExit:
                raise
            except BaseException as exc:
                step = steps.throw(exc)
            else:
                step = steps.send(reply)
    except StopIteration as stop:
        return stop.value


@pytest.mark.parametrize("seed", range(200 if RUN_ALL else 30))
def test_no_call_gets_a_stale_or_uncommitted_result(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    rng = random.Random(seed)
    monkeypatch.setattr(shared_reads, "UNSHARED_READS_MAX", rng.choice((0, 1, 16)))
    policy = rng.choice(
        [
            Policy.of(100, load_timeout=1_000),
            Policy.of(0.05, stale=100, load_timeout=1_000),
            Policy.of(100, keep=lambda _: False, load_timeout=1_000),
        ]
    )
    world = World(
        monkeypatch,
        seed,
        policy=policy,
        failure_probability=rng.choice((0, 0.2)),
        cancel_probability=rng.choice((0, 0.01)),
        outage_probability=rng.choice((0, 0, 0.01)),
    )
    for _ in range(8):
        beat_probability, commit_probability = rng.choice((0, 0.02, 0.3)), rng.choice((0, 0.02))
        for _ in range(250):
            process, dice = rng.randrange(2), rng.random()
            if rng.random() < beat_probability:
                world.beat()
            if rng.random() < commit_probability:
                world.commit(rng.choice((None, process)))
            if dice < 0.04 or not world.sim.tasks:
                world.call(process)
            elif dice < 0.05:
                world.call_nested(process, "orders")
            elif dice < 0.065:
                state, table = rng.choice(list(TransactionState)), rng.choice(("orders", "orders", ""))
                world.call_in_transaction(process, state, table, fails=rng.random() < 0.5)
            world.sim.run_random_step()
    world.run()
    assert world.sim.results


def test_load_does_not_share_a_bypassing_call_whose_inner_value_is_stale(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world = World(monkeypatch, 0)
    world.call(0)
    world.run()
    world.beat()
    world.commit()

    def middle() -> Steps[Any]:
        return with_loader(world.fetch(0, "middle", "unfollowed"), lambda: world.fetch(0))

    def advance_until(is_done: Callable[[], bool], task: Task) -> None:
        while not is_done():
            world.sim.advance(task)

    # The outer load's call starts first, but the direct call becomes the leader while the first one polls.
    flights = world.sim.readers[0].flights
    outer = world.sim._start_task(Task(with_loader(world.fetch(0, "outer"), _poll_then(world, middle)), 1))
    advance_until(lambda: "PTTL" in str(outer.step) and outer.executed is PENDING, outer)
    direct = world.sim._start_task(Task(middle(), 0))
    advance_until(lambda: "middle" in flights, direct)
    advance_until(lambda: hasattr(outer.step, "event"), outer)
    advance_until(lambda: direct not in world.sim.tasks, direct)
    world.run(world.beat)
    assert world.sim.results == [0, 0, 1]


def _poll_then(world: World, steps: Callable[[], Steps[Any]]) -> Callable[[], Steps[Any]]:
    def make_poll_due() -> Steps[Any]:
        world.trackers[0]._poll_due_ns = 0
        return steps()

    return make_poll_due


@pytest.mark.parametrize("seed", range(5))
def test_concurrent_calls_share_loads_while_the_follower_is_down(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    world = World(monkeypatch, seed)
    world.sim.now_ms += 2 * MAX_LAG_MS
    world.sim.loads_end_ms = world.sim.now_ms + 2_000
    for _ in range(50):
        world.call(0)
    world.run()
    assert (len(world.sim.results), world.sim.loads) == (50, 1)


@pytest.mark.parametrize("seed", range(5))
def test_process_that_commits_continuously_keeps_hitting(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    world = World(monkeypatch, seed)

    def commit_to_another_table() -> None:
        world.trackers[0].record_commit()
        world.beat()

    for _ in range(10):
        for _ in range(4):
            world.call(0)
        world.run(commit_to_another_table)
    assert world.sim.loads == 1


def test_stalled_follower_delays_only_the_first_call_after_a_commit(monkeypatch: pytest.MonkeyPatch) -> None:
    world = World(monkeypatch, 0)
    world.trackers[0].max_lag_ms = 60_000
    for _ in range(3):
        world.commit(0)
        world.call(0)
        world.run()
    assert world.sim.keys.commands.count("XADD") == 1
