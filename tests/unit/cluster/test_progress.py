"""The rule that distinguishes a slow node from a hung one, and the measurement of delays."""

import attrs
import pytest

from pycluster.cluster.controller.delays import CPU_WINDOW_MS, RECENT_WRITE_MS, CpuDelayMeter, StateWriteTimer
from pycluster.cluster.controller.progress import (
    BACKGROUND_STEP_MS_MAX,
    Activity,
    ProcessSample,
    ProgressMonitor,
)
from pycluster.cluster.messages.delays import round_delay

BUSY = ProcessSample(loop_counter=5, is_idle=False)


@pytest.mark.parametrize(
    ("change", "activity"),
    [
        ({}, Activity.NONE),
        ({"is_idle": True}, Activity.PROGRESS),
        ({"cpu_ticks": 1}, Activity.PROGRESS),
        ({"is_in_disk_wait": True}, Activity.DISK_WAIT),
        ({"is_suspended": True}, Activity.NONE),
        ({"is_suspended": True, "is_in_disk_wait": True}, Activity.NONE),
        ({"is_suspended": True, "loop_counter": 7}, Activity.PROGRESS),
        ({"is_suspended": True, "context_switches": 1}, Activity.PROGRESS),
    ],
)
def test_activity_between_two_samples(change, activity):
    monitor = ProgressMonitor()
    monitor.observe(BUSY, now_ms=0)
    assert monitor.observe(attrs.evolve(BUSY, **change), now_ms=200) is activity


@pytest.mark.parametrize(
    ("sample", "activity"),
    [
        (BUSY, Activity.NONE),
        (attrs.evolve(BUSY, is_in_command=True), Activity.PROGRESS),
        (attrs.evolve(BUSY, is_in_disk_wait=True), Activity.PROGRESS),
    ],
    ids=["background work", "command", "disk"],
)
def test_only_background_work_that_needs_no_disk_has_a_time_limit(sample, activity):
    monitor = ProgressMonitor()
    monitor.observe(sample, now_ms=0)
    assert monitor.observe(attrs.evolve(sample, cpu_ticks=1), now_ms=BACKGROUND_STEP_MS_MAX) is activity


def test_delays_are_rounded_down():
    assert [round_delay(each) for each in (0, 499, 1_700, 12_900, 345_678)] == [0, 0, 1_500, 12_000, 340_000]


def test_state_write_is_reported_while_it_runs_and_briefly_afterwards():
    timer = StateWriteTimer()
    timer.start(now_ms=1_000)
    assert timer.delay_ms(now_ms=2_600) == 1_500
    timer.finish(now_ms=3_000)
    assert [timer.delay_ms(now_ms=3_000 + each) for each in (100, RECENT_WRITE_MS)] == [2_000, 0]


@pytest.mark.parametrize(
    ("waited_ms", "is_suspended", "has_run", "delay_ms"),
    [(2_000, False, True, 0), (4_600, False, True, 900), (0, True, True, 1_000), (0, True, False, 0)],
    ids=["busy machine", "quota", "throttled by signals", "suspended"],
)
def test_cpu_delay(waited_ms, is_suspended, has_run, delay_ms):
    meter = CpuDelayMeter()
    meter.start_window(700, now_ms=0)
    for _ in range(25):
        meter.record(is_suspended=is_suspended, has_run=has_run)
    meter.start_window(700 + waited_ms, now_ms=CPU_WINDOW_MS)
    assert meter.delay_ms == delay_ms
