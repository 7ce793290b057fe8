"""A stop kills a hung process, but not one that is saving, or waiting for a disk or a CPU."""

import signal
import time
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import cast
from unittest.mock import AsyncMock, Mock

import attrs
import pytest
import trio

from pycluster.runtime import clock
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import NoAnswerError
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.processes.metrics import MetricsManager
from pycluster.supervisor.processes.shutdown import host, nodes

CONFIG = UpOptions(nodes=1, replicas=0).new_config()
HOUR_S = 3_600
SAVING = {"rdb_bgsave_in_progress": "1"}


@attrs.define
class _Process:
    """A process in virtual time, which exits at `exit_s`. Without `info`, it does not reply."""

    info: Mapping[str, str] | None = None
    state: str = "S"
    exit_s: int = HOUR_S
    probe_s: int = 0
    now_s: int = 0
    killed_s: int | None = None
    pid: int = 0
    signals: list[signal.Signals] = attrs.Factory(list)

    def send_signal(self, signum: signal.Signals) -> bool:
        self.signals.append(signum)
        if signum == signal.SIGKILL:
            self.killed_s = self.now_s
        return True

    def is_alive(self) -> bool:
        return self.now_s < self.exit_s

    def sched_times_ms(self) -> tuple[int, int]:
        return 1, 1

    def context_switches(self) -> int:
        return 1

    def is_runnable(self) -> bool:
        return self.state == "R"

    def is_in_disk_wait(self) -> bool:
        return self.state == "D"

    def has_thread_in_disk_wait(self) -> bool:
        return self.state in ("D", "thread in D")


def _stop(process: _Process, monkeypatch: pytest.MonkeyPatch, *, is_forced: bool = False) -> list[str]:
    def wait_for_exit(identities: Iterable[ProcessIdentity], *, timeout_ms: int) -> list[ProcessIdentity]:
        process.now_s += timeout_ms // 1_000
        return [] if process.now_s >= process.exit_s else list(identities)

    def probe_nodes(_config: object, plans: Iterable[object]) -> list[NodeInfo | None]:
        process.now_s += process.probe_s
        return [None if process.info is None else NodeInfo(info=process.info) for _ in plans]

    monkeypatch.setattr(clock, "monotonic_ms", lambda: 1_000 * process.now_s)
    monkeypatch.setattr(nodes, "wait_for_exit", wait_for_exit)
    monkeypatch.setattr(nodes, "kill_all", lambda _identities: process.send_signal(signal.SIGKILL))
    monkeypatch.setattr(nodes, "probe_nodes", probe_nodes)
    running = {CONFIG.nodes[0].node_id: cast(ProcessIdentity, process)}
    return nodes.stop_nodes(CONFIG, running, is_forced=lambda: is_forced)


@pytest.mark.parametrize(
    ("info", "state"),
    [(SAVING, "S"), (None, "D"), (None, "thread in D"), ({}, "thread in D"), (None, "R")],
    ids=["saving", "page fault", "closing its AOF", "draining its AOF", "starved of CPU"],
)
def test_slow_node_is_not_killed(
    info: Mapping[str, str] | None, state: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    process = _Process(info, state)
    assert _stop(process, monkeypatch) == []
    assert (process.killed_s, process.now_s) == (None, HOUR_S)


@pytest.mark.parametrize(("info", "killed_s"), [(None, 15), ({}, 45)], ids=["silent", "responsive"])
def test_node_that_makes_no_progress_is_killed(
    info: Mapping[str, str] | None, killed_s: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    process = _Process(info)
    assert _stop(process, monkeypatch) == [f"{CONFIG.nodes[0].name} did not exit in time and was killed"]
    assert process.killed_s == killed_s


@pytest.mark.parametrize(
    ("probe_s", "exit_s"),
    [(24, 25), (24, 26), (4, 15)],
    ids=["after a stall", "still exiting", "at the deadline"],
)
def test_node_that_exits_around_a_slow_probe_is_not_killed(
    probe_s: int, exit_s: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    process = _Process(exit_s=exit_s, probe_s=probe_s)
    assert _stop(process, monkeypatch) == []
    assert process.killed_s is None


def test_forced_stop_does_not_wait_for_the_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    process = _Process(state="D")
    assert _stop(process, monkeypatch, is_forced=True)
    assert process.killed_s == 15


def test_forced_restart_kills_a_responsive_node_without_making_it_save(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    process, execute = _Process({}, "thread in D"), Mock(side_effect=TimeoutError)
    monkeypatch.setattr(nodes, "execute", execute)
    monkeypatch.setattr(nodes, "wait_for_exit", lambda identities, **_options: identities)
    monkeypatch.setattr(nodes, "kill_all", lambda found: [each.send_signal(signal.SIGKILL) for each in found])
    nodes.shut_down_or_kill(CONFIG, CONFIG.nodes[0], cast(ProcessIdentity, process))
    assert [each.args[1] for each in execute.call_args_list] == [[("SHUTDOWN", "NOSAVE", "FORCE")]]
    assert process.signals == [signal.SIGCONT, signal.SIGKILL]


def test_down_waits_for_a_supervisor_whose_disk_has_stalled(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    supervisor, attempts = _Process(state="D"), [NoAnswerError("silent"), NoAnswerError("silent")]

    def stop_supervisor(*_args: object) -> list[str]:
        if attempts:
            raise attempts.pop()
        return []

    (tmp_path / "supervisor.lock").touch()
    monkeypatch.setattr(adoption, "running_supervisor", lambda _directory: supervisor)
    monkeypatch.setattr(host, "_stop_supervisor", stop_supervisor)
    monkeypatch.setattr(time, "sleep", lambda _seconds: None)
    assert host.stop_cluster(ClusterDirectory(tmp_path), CONFIG) == []
    assert (supervisor.killed_s, attempts) == (None, [])
    assert f"the disk of {tmp_path} is slow or has stalled" in capsys.readouterr().err


def test_helper_is_not_restarted_after_a_second_signal(tmp_path: Path) -> None:
    forker = Mock(fork=AsyncMock(side_effect=AssertionError("restarted")))
    helper = MetricsManager(ClusterDirectory(tmp_path), forker)
    helper.apply_config(attrs.evolve(CONFIG, metrics_port=9121))
    helper.kill()
    trio.run(helper.run)
    assert not forker.fork.called
