"""Both clients count a node's silence by one rule, which discounts a suspension."""

from collections.abc import Callable

import pytest

from pycluster.client.connections import async_timer, waiting
from pycluster.client.connections.async_timer import CallTimer
from pycluster.client.connections.silence import PoolSilence
from pycluster.client.connections.waiting import NodeWait, wait_briefly
from pycluster.client.time_limit import TimeLimit
from pycluster.runtime import clock

LIMIT_MS = 1_000

type Delay = Callable[[int], int]
"""Maps the number of a wait to the time by which it ends late."""


class SilentNode:
    """Runs one call against a node that never replies, in simulated time."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, is_async: bool) -> None:
        self.now_ms, self.pool = 0, PoolSilence()
        self._is_async, self._wait_count = is_async, 0
        self._delay: Delay = lambda _: 0
        monkeypatch.setattr(clock, "monotonic_ms", lambda: self.now_ms)
        monkeypatch.setattr(async_timer, "monotonic_ms", lambda: self.now_ms)
        monkeypatch.setattr(waiting, "wait_ready", lambda _, wait_ms: self._sleep(wait_ms))

    def times_out_locally(self, timeout_ms: int, delay: Delay, limit_ms: int = LIMIT_MS) -> bool:
        self._delay = delay
        if self._is_async:
            timer = CallTimer(0, timeout_ms, limit_ms)
            timer.pool_silence = self.pool
            while not timer.is_expired(start_ms := self.now_ms):
                self._sleep(step_ms := timer.step_ms(start_ms))
                timer.finish_step(start_ms, step_ms, has_progressed=False)
            return timer.is_local
        limit, wait = TimeLimit(0, limit_ms, timeout_ms), NodeWait({}, self.pool)
        while not wait.is_expired:
            wait_briefly([wait], limit)
        return limit.is_local(wait.silent_ms)

    def _sleep(self, wait_ms: int) -> list[tuple[int, int]]:
        if wait_ms > 0:
            self.now_ms += wait_ms + self._delay(self._wait_count)
            self._wait_count += 1
        return []


@pytest.fixture(params=["blocking", "async"])
def node(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> SilentNode:
    return SilentNode(monkeypatch, request.param == "async")


@pytest.mark.parametrize(("timeout_ms", "wait_count"), [(5_000, 5), (1_000, 5), (350, 4)])
def test_timeout_during_a_suspension_is_local_whichever_wait_it_interrupts(
    monkeypatch: pytest.MonkeyPatch, timeout_ms: int, wait_count: int
) -> None:
    for is_async in (False, True):
        for suspended in range(wait_count):
            delays = {suspended: 2 * timeout_ms}
            node = SilentNode(monkeypatch, is_async)
            assert node.times_out_locally(timeout_ms, lambda number: delays.get(number, 0))  # noqa: B023
            assert node.pool.total_ms <= 200 * suspended


def test_node_keeps_the_rest_of_its_limit_after_a_suspension(node: SilentNode) -> None:
    assert not node.times_out_locally(60_000, lambda number: 30_000 if number == 4 else 0)
    assert node.now_ms == 800 + 30_200 + 200


@pytest.mark.parametrize(("lag_ms", "detected_ms_max"), [(0, 1_000), (60, 1_060), (150, 1_500), (600, 2_400)])
def test_busy_process_detects_a_silent_node(node: SilentNode, lag_ms: int, detected_ms_max: int) -> None:
    assert not node.times_out_locally(5_000, lambda _: lag_ms)
    assert LIMIT_MS <= node.now_ms <= detected_ms_max


def test_silent_node_is_an_outage_although_the_deadline_comes_before_the_limit(node: SilentNode) -> None:
    assert not node.times_out_locally(350, lambda _: 0)


def test_second_stall_of_a_patient_call_does_not_use_up_the_limit_of_queued_calls(node: SilentNode) -> None:
    assert node.times_out_locally(60_000, lambda _: 30_000, limit_ms=60_000)
    assert node.pool.total_ms < LIMIT_MS
