"""The queue of threads that wait for a pool entry."""

import itertools
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from support.waiting import wait_until

from pycluster.client.connections import fair_entries
from pycluster.client.connections.fair_entries import FairEntries
from pycluster.runtime import clock


def acquire(entries: FairEntries[Any], borrowed: list[Any]) -> bool:
    return entries.acquire(borrowed, clock.monotonic_ms() + 60_000, lambda: False)


def test_waiter_that_gives_up_leaves_the_entry_to_the_next_caller():
    entries, held = FairEntries[Any](1), list[Any]()
    assert acquire(entries, held)
    assert not entries.acquire([], 0, lambda: False)
    assert not entries.acquire([], 2**62, lambda: True)
    entries.release(held)
    assert entries.try_acquire(held)


def test_waiter_is_served_although_the_handoff_is_interrupted_at_any_line(monkeypatch):
    def trace(frame, event, _):
        if event == "line" and frame.f_code.co_filename == fair_entries.__file__ and next(lines) == step:
            raise KeyboardInterrupt
        return trace

    monkeypatch.setattr(fair_entries, "RECHECK_MS", 20)
    entries, held = FairEntries[Any](1), list[Any]()
    assert acquire(entries, held)
    for step in range(12):  # noqa: B007 - `trace` reads it
        lines, served = itertools.count(), list[Any]()
        waiter = threading.Thread(target=acquire, args=(entries, served))
        waiter.start()
        wait_until(lambda: bool(entries.waiters), "the waiter")
        sys.settrace(trace)
        try:
            entries.release(held)
        except KeyboardInterrupt:
            assert not held
        finally:
            sys.settrace(None)
        waiter.join()
        assert (len(served), len(entries.waiters), entries.has_free()) == (1, 0, False)
        held = served


def test_sleeping_waiter_gives_up_after_the_newest_one_has_left(monkeypatch):
    monkeypatch.setattr(fair_entries, "RECHECK_MS", 2)
    entries, held, is_down = FairEntries[Any](1), list[Any](), threading.Event()
    assert acquire(entries, held)
    with ThreadPoolExecutor(2) as threads:
        oldest = threads.submit(entries.acquire, [], clock.monotonic_ms() + 60_000, is_down.is_set)
        wait_until(lambda: len(entries.waiters) == 1, "the oldest waiter")
        patient = threads.submit(entries.acquire, [], clock.monotonic_ms() + 60_000, None)
        wait_until(lambda: len(entries.waiters) == 2, "the patient waiter")
        queued = list(entries.waiters)
        assert not entries.acquire([], 2**62, lambda: not any(waiter.is_polling for waiter in queued))
        is_down.set()
        assert not oldest.result(30)
        entries.close()
        assert not patient.result(30)
