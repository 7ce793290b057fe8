"""Each invariant of the chaos matrix rejects a bad history, and accepts what an error leaves open."""

from contextlib import AbstractContextManager, suppress

import pytest

from pycluster.chaos.matrix.invariants import (
    AgingWrites,
    AtMostOnce,
    CachedRow,
    CounterBounds,
    ExclusiveGrants,
    GrowingSet,
    JobQueue,
    Register,
    ViolationError,
    check_cursor,
)
from pycluster.chaos.matrix.workloads.scans import Scan
from pycluster.client import ClusterError


def acknowledge(write: AbstractContextManager[None]) -> None:
    with write:
        pass


def fail(write: AbstractContextManager[None]) -> None:
    with suppress(ClusterError), write:
        raise ClusterError("the connection was lost")


def test_listing_needs_every_acknowledged_element_and_no_foreign_one():
    documents = GrowingSet("documents")
    acknowledge(documents.adding("a", "b"))
    fail(documents.adding("c"))
    documents.check("ab")
    documents.check("abcc")
    with pytest.raises(ViolationError, match="1 of 2 documents are missing, such as b"):
        documents.check("ac")
    with pytest.raises(ViolationError, match="never written, such as d"):
        documents.check("abd")


@pytest.mark.parametrize(
    ("sent_s", "acknowledged_s", "is_durable"),
    [(7.8, 7.9, True), (7.9, 8.1, False), (10.5, 10.6, False), (10.9, 15, False), (11.1, 11.2, True)],
)
def test_crash_may_undo_only_the_writes_of_its_last_two_seconds(sent_s, acknowledged_s, is_durable):
    writes = AgingWrites()
    writes.record("job", sent_s=sent_s, acknowledged_s=acknowledged_s)
    assert writes.durable() == ["job"]
    writes.record_crash(10, 11)
    writes.record_crash(30, 31)
    assert writes.durable() == (["job"] if is_durable else [])


def test_scan_that_ends_without_an_element_is_rejected():
    scan = Scan(GrowingSet("keys", set("abc"), set("abc")), iter("aab"))
    scan.advance(2)
    assert not scan.is_over
    with pytest.raises(ViolationError, match="missing, such as c"):
        scan.advance(2)


def test_scan_that_raises_an_error_is_over_without_a_violation():
    def interrupted():
        yield "a"
        raise ClusterError("the node is gone")

    scan = Scan(GrowingSet("keys", set("ab"), set("ab")), interrupted())
    with pytest.raises(ClusterError):
        scan.advance()
    assert scan.is_over


@pytest.mark.parametrize(("value", "problem"), [(1, "instead of at least 2"), (4, "after only 3 increments")])
def test_counter_rejects_lost_and_repeated_increments(value, problem):
    counter = CounterBounds()
    acknowledge(counter.incrementing())
    fail(counter.incrementing())
    acknowledge(counter.incrementing())
    with pytest.raises(ViolationError, match=problem):
        counter.check(value)


def test_failed_increment_may_take_effect_late_but_is_never_undone():
    counter = CounterBounds()
    fail(counter.incrementing())
    counter.check(0)
    counter.check(1)
    with pytest.raises(ViolationError):
        counter.check(0)


def queue_of_three_jobs(**history) -> JobQueue:
    queue = JobQueue(delivered=["a"], **history)
    acknowledge(queue.jobs.adding("a", "b", "c"))
    return queue


@pytest.mark.parametrize(
    ("queued", "problem"),
    [("b", "neither delivered nor queued"), ("abc", "duplicated"), ("bcd", "never written")],
)
def test_queue_rejects_lost_duplicated_and_foreign_jobs(queued, problem):
    queue = queue_of_three_jobs()
    queue.check("bc", is_planned=False)
    with pytest.raises(ViolationError, match=problem):
        queue.check(queued, is_planned=False)


def test_each_failed_pop_excuses_one_lost_job():
    queue = queue_of_three_jobs(failed_pops=1)
    queue.check("b", is_planned=True)
    with pytest.raises(ViolationError, match="2 jobs"):
        queue.check("", is_planned=True)


def test_disconnected_pop_excuses_a_lost_job_only_in_an_unplanned_event():
    queue = queue_of_three_jobs(disconnected_pops=1)
    queue.check("b", is_planned=False)
    with pytest.raises(ViolationError, match="1 pops were disconnected"):
        queue.check("b", is_planned=True)


def test_lock_with_two_holders_is_rejected():
    locks = ExclusiveGrants("lock")
    locks.record("a", is_granted=True)
    locks.record("a", is_granted=False)
    locks.record("b", is_granted=True)
    with pytest.raises(ViolationError, match="lock a was granted twice"):
        locks.record("a", is_granted=True)


@pytest.mark.parametrize("value", ["overwritten", "foreign", None])
def test_register_holds_the_last_acknowledged_value_or_an_indeterminate_one(value):
    item = Register("item")
    item.check(None)
    fail(item.writing("late"))
    acknowledge(item.writing("overwritten"))
    acknowledge(item.writing("last"))
    item.check("last")
    item.check("late")
    with pytest.raises(ViolationError, match="instead of last"):
        item.check(value)


def test_cache_may_be_stale_only_after_a_failed_invalidation():
    row = CachedRow()
    acknowledge(row.updating())
    fail(row.updating())
    row.check(1)
    row.check(2)
    with pytest.raises(ViolationError, match="returned version 0"):
        row.check(0)


@pytest.mark.parametrize(("message", "problem"), [("b", "delivered twice"), ("c", "never published")])
def test_channel_may_drop_a_message_but_not_repeat_or_invent_one(message, problem):
    channel = AtMostOnce(published={"a", "b"})
    channel.receive("b")
    with pytest.raises(ViolationError, match=problem):
        channel.receive(message)


def test_cursor_must_be_exact_as_a_double():
    check_cursor("SCAN", 2**53 - 1)
    with pytest.raises(ViolationError, match="SCAN returned the cursor"):
        check_cursor("SCAN", 2**53)


def test_reported_gap_excuses_only_earlier_messages() -> None:
    channel = AtMostOnce(published={"a"}, confirmed={"a"})
    channel.report_gap()
    channel.check_no_silent_loss()
    channel.published.add("b")
    channel.confirmed.add("b")
    with pytest.raises(ViolationError, match="a connected subscriber missed 1 messages, such as b"):
        channel.check_no_silent_loss()


def test_only_confirmed_messages_must_arrive() -> None:
    channel = AtMostOnce(published={"a", "b"}, confirmed={"a"})
    with pytest.raises(ViolationError, match="lost 1 messages"):
        channel.check_complete()
    channel.receive("a")
    channel.check_complete()
