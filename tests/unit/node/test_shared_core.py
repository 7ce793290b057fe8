"""A port shares a core with its local primaries while the load is light, and always releases them."""

import json
import os
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pycluster.node.proxy import cpu_times
from pycluster.node.proxy.affinity import LocalNode, release_abandoned_node
from pycluster.node.proxy.core_policy import RETRY_DELAY_MAX_S, CorePolicy, Load
from pycluster.node.proxy.load_monitor import LoadMonitor
from pycluster.runtime.lifecycle.processes import ProcessIdentity

CORES = os.sched_getaffinity(0)
NODE_PROGRAM = """
import sys, threading
for _ in sys.stdin:
    thread = threading.Thread(target=threading.Event().wait, daemon=True)
    thread.start()
    print(thread.native_id, flush=True)
"""
needs_two_cores = pytest.mark.skipif(len(CORES) < 2, reason="an affinity cannot change on a single core")


def load_of(busy_cores: float, *idle: float, requests_per_s: float = 10_000) -> Load:
    return Load(busy_cores=busy_cores, idle_shares=dict(enumerate(idle)), requests_per_s=requests_per_s)


LIGHT = load_of(0.3, 0.5, 0.9)


def test_light_load_takes_the_idlest_core_and_keeps_it() -> None:
    policy = CorePolicy()
    assert policy.choose(LIGHT, now_s=0) == 1
    assert policy.choose(load_of(0.3, 1.0, 0.6), now_s=0.1) == 1


@pytest.mark.parametrize(
    "load",
    [
        pytest.param(load_of(1.1, 0.4, 0.5), id="the load needs two cores"),
        pytest.param(load_of(0.1, 0.0, 0.0), id="other processes are busy"),
        pytest.param(load_of(0.1), id="no core is usable"),
        pytest.param(load_of(0.5, 0.7, 0.7, requests_per_s=500), id="the requests are long"),
        pytest.param(None, id="the port is unused"),
    ],
)
def test_core_is_neither_taken_nor_kept(load: Load | None) -> None:
    assert CorePolicy().choose(load, now_s=0) is None
    policy = CorePolicy()
    assert (policy.choose(LIGHT, now_s=0), policy.choose(load, now_s=0.1)) == (1, None)


def test_load_that_overloads_only_a_shared_core_is_rarely_tried_on_it() -> None:
    policy, core, shared_s = CorePolicy(), None, []
    for tenths in range(1_200):
        load = LIGHT if core is None else load_of(0.7, 1.0, 0.0)
        if (core := policy.choose(load, now_s=tenths / 10)) is not None:
            shared_s.append(tenths / 10)
    assert len(shared_s) < 24
    assert RETRY_DELAY_MAX_S <= shared_s[-1] - shared_s[-2] < RETRY_DELAY_MAX_S + 1


class Port:
    """A real thread and a real process with simulated CPU times."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, thread_id: int, process: Any) -> None:
        self.process, self.thread_id = process, thread_id
        identity = ProcessIdentity.from_pid(process.pid)
        assert identity is not None
        self.node = LocalNode(identity, frozenset(CORES))
        self.proxy: Any = SimpleNamespace(thread_ids=[thread_id], requests=0)
        self.monitor = LoadMonitor(cast(Any, self.proxy))
        self.now_s = self.thread_s = 0.0
        monkeypatch.setattr(cpu_times, "thread_cpu_s", lambda _thread_id: self.thread_s)
        monkeypatch.setattr(cpu_times, "idle_s_by_core", lambda: dict.fromkeys(CORES, self.now_s))
        real = cpu_times.process_cpu_s
        monkeypatch.setattr(cpu_times, "process_cpu_s", lambda pid: 0 * real(pid))

    def run(self, intervals: int, *, requests: int = 1_000, busy: float = 0.1) -> None:
        for _ in range(intervals):
            self.now_s += 0.1
            self.thread_s += 0.1 * busy
            self.proxy.requests += requests
            self.monitor.update([self.node], now_s=self.now_s)

    def affinities(self) -> list[set[int]]:
        return [os.sched_getaffinity(each) for each in (self.thread_id, self.process.pid)]

    def start_node_thread(self) -> int:
        print(file=self.process.stdin, flush=True)
        return int(self.process.stdout.readline())


@pytest.fixture
def port(monkeypatch: pytest.MonkeyPatch) -> Iterator[Port]:
    is_done = threading.Event()
    thread = threading.Thread(target=is_done.wait)
    thread.start()
    assert thread.native_id is not None
    pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    try:
        with subprocess.Popen([sys.executable, "-Sc", NODE_PROGRAM], text=True, **pipes) as process:
            yield Port(monkeypatch, thread.native_id, process)
    finally:
        is_done.set()
        thread.join()


@needs_two_cores
@pytest.mark.parametrize("later", [{"busy": 1.0}, {"requests": 0}], ids=["heavy", "unused"])
def test_all_threads_are_released_when_the_load_changes(port: Port, later: dict[str, Any]) -> None:
    port.run(3)
    shared = {port.monitor.shared_core}
    inheriting = port.start_node_thread()
    assert [*port.affinities(), os.sched_getaffinity(inheriting)] == [shared] * 3
    port.run(1, **later)
    assert [*port.affinities(), os.sched_getaffinity(inheriting)] == [CORES] * 3


@needs_two_cores
def test_port_moves_to_the_core_that_its_primary_has_claimed(port: Port) -> None:
    claimed = {max(CORES)}
    os.sched_setaffinity(port.process.pid, claimed)
    port.node = LocalNode(port.node.process, frozenset(claimed))
    port.run(3)
    assert port.affinities() == [claimed, claimed]
    port.monitor.release()
    assert port.affinities() == [CORES, claimed]


@needs_two_cores
@pytest.mark.parametrize("earlier_intervals", [0, 3])
def test_affinity_that_an_operator_has_set_is_kept(port: Port, earlier_intervals: int) -> None:
    port.run(earlier_intervals)
    chosen = {max(CORES - {port.monitor.shared_core})}
    os.sched_setaffinity(port.process.pid, chosen)
    port.run(10)
    assert port.affinities() == [CORES, chosen]


@needs_two_cores
def test_port_is_released_when_its_primary_exits(port: Port) -> None:
    port.run(3)
    port.process.kill()
    port.process.wait()
    port.run(1)
    assert (port.monitor.shared_core, os.sched_getaffinity(port.thread_id)) == (None, CORES)


@needs_two_cores
def test_pin_of_a_crashed_proxy_is_undone(port: Port) -> None:
    port.run(3)
    assert os.sched_getaffinity(port.process.pid) != CORES
    release_abandoned_node(port.node)
    assert os.sched_getaffinity(port.process.pid) == CORES


def test_utilization_follows_the_busiest_thread_and_ignores_a_short_burst(port: Port) -> None:
    port.run(5, busy=1.0)
    assert port.monitor.utilization < 0.3
    port.run(60, busy=1.0)
    assert port.monitor.utilization > 0.9
    port.run(100, requests=0, busy=0.0)
    assert port.monitor.utilization < 0.01


def test_node_that_has_not_recorded_its_cores_is_never_moved(tmp_path: Path) -> None:
    record = tmp_path / "nodes" / "7000" / "node.json"
    record.parent.mkdir(parents=True)
    fields = ProcessIdentity.current().to_record()
    record.write_text(json.dumps(fields))
    assert LocalNode.find(tmp_path, 7000) is None
    record.write_text(json.dumps({**fields, "cores": [3]}))
    assert LocalNode.find(tmp_path, 7000) == LocalNode(ProcessIdentity.current(), frozenset({3}))


def test_cpu_times_agree_with_the_standard_clocks() -> None:
    before = time.thread_time(), time.process_time()
    measured = cpu_times.thread_cpu_s(threading.get_native_id()), cpu_times.process_cpu_s(os.getpid())
    after = time.thread_time(), time.process_time()
    assert all(low <= value <= high for low, value, high in zip(before, measured, after, strict=True))
    assert cpu_times.idle_s_by_core().keys() >= CORES
