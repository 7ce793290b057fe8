"""The cost of a call does not grow with the number of other loads or locks."""

import contextlib
import contextvars
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import pytest

from pycluster.client.patterns.django.lock import _CallersLocks
from pycluster.client.patterns.freshness.loads import Load, may_work_for_other_thread
from pycluster.client.patterns.locks.locking import FOREVER_MS, Held


def count_lines(function: Callable[[], object]) -> int:
    """Return how many lines of Python code a call executes."""
    trace, previous = Mock(), sys.gettrace()
    trace.return_value = trace
    sys.settrace(trace)
    try:
        function()
    finally:
        sys.settrace(previous)
    return sum(call.args[1] == "line" for call in trace.call_args_list)


def test_call_does_not_visit_the_loads_of_other_tasks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(sys.modules, "gevent", raising=False)
    counts, declared = [], [Mock()]
    with ThreadPoolExecutor(1) as pool:
        with contextlib.ExitStack() as stack:
            for _ in range(50):
                stack.enter_context(Load(declared=declared))
                counts.append(contextvars.Context().run(count_lines, may_work_for_other_thread))
            assert not contextvars.Context().run(may_work_for_other_thread)
            assert pool.submit(contextvars.Context().run, may_work_for_other_thread).result()
            assert not pool.submit(contextvars.copy_context().run, may_work_for_other_thread).result()
        assert not pool.submit(contextvars.Context().run, may_work_for_other_thread).result()
    assert counts[0] == counts[-1]


def test_acquisition_rarely_visits_the_held_locks_but_lost_locks_are_dropped() -> None:
    held, lost = _CallersLocks(), _CallersLocks()

    def acquire() -> None:
        for _ in range(50):
            held.keep(Held("held", 1, "owner", FOREVER_MS))

    assert count_lines(acquire) < 50 * 20
    for _ in range(50):
        lost.keep(Held("lost", 1, "owner", 0))
    assert (len(held), len(lost)) == (50, 1)
