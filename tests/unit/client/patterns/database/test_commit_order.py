"""A call waits for the latest commit of its process, however threads and the clock's ticks interleave."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from pycluster.client.patterns.database import transactions
from pycluster.client.patterns.freshness import commits
from pycluster.client.patterns.freshness.subscription import DatabaseKeys
from pycluster.client.patterns.freshness.tracker import FreshnessTracker
from pycluster.client.patterns.steps.steps import Sleep

RECORDERS = {
    "table": lambda _tracker: commits.record_table_commit(["orders"]),
    "database": FreshnessTracker.record_commit,
    "process": lambda _tracker: transactions.record_commit(),
}


@pytest.fixture
def tracker(monkeypatch):
    monkeypatch.setattr(commits, "table_times_ns", {})
    monkeypatch.setattr(transactions, "_last_commit_ns", 0)
    transactions.register(created := FreshnessTracker(DatabaseKeys("shop"), 1_000))
    return created


@pytest.mark.parametrize("name", RECORDERS)
def test_no_thread_can_record_a_commit_while_another_reads_the_clock_for_one(tracker, monkeypatch, name):
    monotonic_ns, overtaken = time.monotonic_ns, []

    def can_lock():
        if is_free := commits.lock().acquire(blocking=False):
            commits.lock().release()
        return is_free

    def read_clock():
        overtaken.append(pool.submit(can_lock).result())
        return monotonic_ns()

    with ThreadPoolExecutor(1) as pool, monkeypatch.context() as patch:
        patch.setattr(time, "monotonic_ns", read_clock)
        RECORDERS[name](tracker)
    assert set(overtaken) == {False}


@pytest.mark.parametrize("name", RECORDERS)
def test_concurrent_commits_never_move_the_barrier_back(tracker, name):
    def commit(record):
        for _ in range(2_000):
            before_ns = time.monotonic_ns()
            record(tracker)
            assert tracker.latest_commit(["users", "orders"]).at_ns >= before_ns

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(commit, [RECORDERS[name], RECORDERS["table"]] * 2))


def test_heartbeat_is_not_requested_while_a_later_commit_can_get_the_same_time(tracker, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(time, "monotonic_ns", lambda: 1)
        assert isinstance(next(tracker.wait_for(tracker.record_commit(), None, 100)), Sleep)
