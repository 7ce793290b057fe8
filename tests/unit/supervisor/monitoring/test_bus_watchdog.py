"""A hung bus or helper is restarted, but not a CPU-starved one or one whose supervisor was suspended."""

import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import cast

import attrs
import pytest
import trio
import trio.testing
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.cluster.messages.local import encode
from pycluster.cluster.messages.settings import AwaitSettings, SettingsReply
from pycluster.runtime import clock
from pycluster.runtime.frames import FrameStream
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.directory.layout import BUS_PID_NAME, ClusterDirectory
from pycluster.supervisor.directory.records import FileLock
from pycluster.supervisor.monitoring.connections import bus_watchdog, hang_detection
from pycluster.supervisor.monitoring.connections.bus_watchdog import (
    SUSPENDED_MS_MAX,
    UNRESPONSIVE_MS_MAX,
    BusUnresponsiveError,
    query_bus,
    watch_bus,
)
from pycluster.supervisor.monitoring.connections.hang_detection import (
    CHECK_INTERVAL_MS,
    STARTING_MS_MAX,
    HangDetector,
    HealthChecker,
    StarvationMeter,
)


def _bus_detector() -> HangDetector:
    return HangDetector(suspended_ms_max=SUSPENDED_MS_MAX, unresponsive_ms_max=UNRESPONSIVE_MS_MAX, now_ms=0)


def _first_problem(detector: HangDetector, *, is_stopped: bool, begin_ms: int) -> tuple[int, str]:
    """Return how many ms it takes to declare an unresponsive bus hung, and the reason."""
    now_ms = begin_ms
    while True:
        now_ms += CHECK_INTERVAL_MS
        if problem := detector.check(is_responsive=False, is_stopped=is_stopped, now_ms=now_ms):
            return now_ms - begin_ms, problem


def test_unresponsive_or_stopped_bus_is_declared_hung_after_its_timeout() -> None:
    detector = _bus_detector()
    assert _first_problem(detector, is_stopped=False, begin_ms=0) == (STARTING_MS_MAX, "is not responding")
    detector = _bus_detector()
    assert detector.check(is_responsive=True, is_stopped=False, now_ms=10) == ""
    assert _first_problem(detector, is_stopped=False, begin_ms=10) == (
        UNRESPONSIVE_MS_MAX,
        "is not responding",
    )
    detector = _bus_detector()
    assert _first_problem(detector, is_stopped=True, begin_ms=0) == (SUSPENDED_MS_MAX, "is suspended")


def test_supervisor_suspension_does_not_count_as_bus_hang() -> None:
    detector = _bus_detector()
    assert detector.check(is_responsive=True, is_stopped=False, now_ms=CHECK_INTERVAL_MS) == ""
    assert detector.check(is_responsive=False, is_stopped=False, now_ms=3_600_000) == ""


def test_cpu_starved_bus_is_not_declared_hung() -> None:
    detector = _bus_detector()
    for now_ms in range(CHECK_INTERVAL_MS, 10 * STARTING_MS_MAX, CHECK_INTERVAL_MS):
        assert (
            detector.check(is_responsive=False, is_stopped=False, now_ms=now_ms, starved_ms=CHECK_INTERVAL_MS)
            == ""
        )


@attrs.define
class _FakeProcess:
    """Fake scheduler statistics of a process."""

    sched_times: tuple[int, int] = (50, 10)
    state: str = "S"
    switches: int = 0

    def context_switches(self) -> int:
        return self.switches

    def sched_times_ms(self) -> tuple[int, int]:
        return self.sched_times

    def is_runnable(self) -> bool:
        return self.state == "R"

    def is_in_disk_wait(self) -> bool:
        return self.state == "D"

    def has_thread_in_disk_wait(self) -> bool:
        return self.state in ("D", "thread in D")

    def is_suspended(self) -> bool:
        return self.state == "T"

    def is_idle(self) -> bool:
        return False


def test_starvation_counts_only_time_waiting_for_cpu_or_disk() -> None:
    process = _FakeProcess()
    starvation = StarvationMeter(cast(ProcessIdentity, process), now_ms=0)
    assert starvation.measure(now_ms=500) == 0, "a sleeping process is not starved"
    process.state = "R"
    assert starvation.measure(now_ms=1_000) == 500, (
        "a runnable process that got no CPU is starved for the entire interval"
    )
    process.sched_times = (150, 410)
    assert starvation.measure(now_ms=1_500) == 400, "only the time spent in the run queue counts"
    process.sched_times = (650, 410)
    assert starvation.measure(now_ms=2_000) == 0, "a running process is not starved"
    process.state = "D"
    assert starvation.measure(now_ms=2_500) == 500


@pytest.mark.parametrize(
    ("state", "cpu_ms_per_check", "problem"),
    [("T", 5, ""), ("thread in D", 0, ""), ("T", 0, "is suspended")],
    ids=["throttled", "waiting for the disk", "suspended"],
)
async def test_silent_process_is_hung_only_if_it_is_neither_throttled_nor_waiting_for_the_disk(
    state: str, cpu_ms_per_check: int, problem: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    process, now_ms = _FakeProcess(state=state), 0
    monkeypatch.setattr(clock, "monotonic_ms", lambda: now_ms)
    monkeypatch.setattr(ProcessIdentity, "current", _FakeProcess)

    async def probe() -> bool:
        nonlocal now_ms
        now_ms += CHECK_INTERVAL_MS
        process.sched_times = (process.sched_times[0] + cpu_ms_per_check, 10)
        return False

    checker, detector, found = HealthChecker(cast(ProcessIdentity, process), probe), _bus_detector(), ""
    while not found and now_ms < 2 * STARTING_MS_MAX:
        found = detector.check(**attrs.asdict(await checker.check()), now_ms=now_ms)
    assert found == problem


@pytest.fixture
def sleeping() -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(["sleep", "600"]) as process:
        yield process
        process.kill()


@pytest.fixture
def stopped(sleeping: subprocess.Popen[bytes]) -> subprocess.Popen[bytes]:
    sleeping.send_signal(signal.SIGSTOP)
    return sleeping


@pytest.fixture
def idle() -> Iterator[ProcessIdentity]:
    """A process that waits in epoll until it receives SIGUSR1, and then blocks elsewhere."""
    code = (
        "import select, signal, time\n"
        "signal.signal(signal.SIGUSR1, lambda *_: time.sleep(600))\n"
        "select.epoll().poll()"
    )
    with subprocess.Popen([sys.executable, "-c", code]) as process:
        try:
            identity = ProcessIdentity.from_pid(process.pid)
            assert identity is not None
            if not Path(f"/proc/{process.pid}/wchan").exists():
                pytest.skip("the kernel does not report where a process waits")
            wait_until(identity.is_idle, "the process to wait for events")
            yield identity
        finally:
            process.kill()


@pytest.mark.parametrize("signum", [signal.SIGUSR1, signal.SIGSTOP])
async def test_process_is_probed_again_only_when_it_stops_waiting_for_events(
    idle: ProcessIdentity, signum: signal.Signals, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hang_detection, "IDLE_PROBE_INTERVAL_MS", 10**9)
    replies = [False, True, False, False]

    async def probe() -> bool:
        return replies.pop(0)

    checker = HealthChecker(idle, probe)
    assert [(await checker.check()).is_responsive for _ in range(5)] == [False, True, True, True, True]
    assert len(replies) == 2
    idle.send_signal(signum)
    wait_until(lambda: not idle.is_idle(), "the signal to arrive")
    assert [(await checker.check()).is_responsive for _ in range(2)] == [False, False]


async def test_bus_survives_its_directory_being_moved(
    sleeping: subprocess.Popen[bytes], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hang_detection, "CHECK_INTERVAL_MS", 5)
    monkeypatch.setattr(bus_watchdog, "UNRESPONSIVE_MS_MAX", 10)
    identity = ProcessIdentity.from_pid(sleeping.pid)
    assert identity is not None
    replies = iter([True, *[False] * 20])

    async def ping(_socket: Path) -> None:
        is_responsive = next(replies, None)
        if is_responsive is None:
            scope.cancel()
        if not is_responsive:
            raise bus_watchdog.BusUnresponsiveError("no such file")

    monkeypatch.setattr(bus_watchdog, "ping_bus", ping)
    with trio.fail_after(WAIT_TIMEOUT_S), trio.CancelScope() as scope:
        await watch_bus(identity, tmp_path / "bus.sock")
    assert scope.cancelled_caught
    assert identity.is_alive()


async def test_bus_is_killed_if_only_its_socket_was_deleted(
    sleeping: subprocess.Popen[bytes], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hang_detection, "CHECK_INTERVAL_MS", 5)
    monkeypatch.setattr(bus_watchdog, "UNRESPONSIVE_MS_MAX", 10)
    (tmp_path / BUS_PID_NAME).touch()
    identity = ProcessIdentity.from_pid(sleeping.pid)
    assert identity is not None
    replies = iter([True])

    async def ping(_socket: Path) -> None:
        if not next(replies, False):
            raise bus_watchdog.BusUnresponsiveError("no such file")

    monkeypatch.setattr(bus_watchdog, "ping_bus", ping)
    with trio.fail_after(20):
        await watch_bus(identity, tmp_path / "bus.sock")
    assert sleeping.wait() == -signal.SIGKILL


async def test_a_stopped_bus_is_killed(
    stopped: subprocess.Popen[bytes], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hang_detection, "CHECK_INTERVAL_MS", 5)
    monkeypatch.setattr(bus_watchdog, "SUSPENDED_MS_MAX", 10)
    identity = ProcessIdentity.from_pid(stopped.pid)
    assert identity is not None
    with trio.fail_after(WAIT_TIMEOUT_S):
        await watch_bus(identity, tmp_path / "bus.sock")
    assert stopped.wait() == -signal.SIGKILL


async def test_unresponsive_helper_is_killed(
    sleeping: subprocess.Popen[bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hang_detection, "CHECK_INTERVAL_MS", 5)
    monkeypatch.setattr(hang_detection, "STARTING_MS_MAX", 10)
    identity = ProcessIdentity.from_pid(sleeping.pid)
    assert identity is not None

    async def probe() -> bool:
        return False

    with trio.fail_after(WAIT_TIMEOUT_S):
        await hang_detection.watch_process(
            "proxy", identity, probe, suspended_ms_max=10, unresponsive_ms_max=10, resumes=True
        )
    assert sleeping.wait() == -signal.SIGKILL


async def test_settings_query_is_retried_across_bus_restart(tmp_path: Path) -> None:
    message, expected = AwaitSettings(host_id="a" * 40, base_version=1), SettingsReply()
    directory = ClusterDirectory(tmp_path)
    replies: list[object] = []

    async def query_once() -> None:
        replies.append(
            await query_bus(directory.bus_socket, message, type(expected), timeout_s=WAIT_TIMEOUT_S)
        )

    with pytest.raises(BusUnresponsiveError, match="No such file"):
        await query_once()
    supervisor = FileLock(directory.supervisor_lock_path)
    assert supervisor.acquire()
    async with trio.open_nursery() as tasks:
        tasks.start_soon(query_once)
        await trio.testing.wait_all_tasks_blocked()
        for reply in (None, expected):
            with trio.socket.socket(trio.socket.AF_UNIX) as listening:
                await listening.bind(str(directory.bus_socket))
                listening.listen()
                connection, _address = await listening.accept()
                directory.bus_socket.unlink()
            async with FrameStream(trio.SocketStream(connection)) as frames:
                await frames.receive()
                if reply is not None:
                    await frames.send(encode(reply))
    supervisor.release()
    assert replies == [expected]


@pytest.mark.parametrize("state_at_reply", ["T", "S"])
async def test_throttled_process_that_uses_little_cpu_is_not_hung(
    state_at_reply: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    process, now_ms = _FakeProcess(state="T"), 0
    monkeypatch.setattr(clock, "monotonic_ms", lambda: now_ms)
    monkeypatch.setattr(ProcessIdentity, "current", _FakeProcess)

    async def probe() -> bool:
        nonlocal now_ms
        now_ms += CHECK_INTERVAL_MS
        process.switches, process.state = process.switches + 1, state_at_reply
        return False

    checker, detector = HealthChecker(cast(ProcessIdentity, process), probe), _bus_detector()
    while now_ms < 2 * STARTING_MS_MAX:
        assert detector.check(**attrs.asdict(await checker.check()), now_ms=now_ms) == ""
        process.state = "T"
