"""When the supervisor restarts and probes a crashed node."""

from itertools import count
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import attrs
import pytest
import trio

from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.monitoring.connections.exchange import ProbeError
from pycluster.supervisor.monitoring.connections.probe import PROBE_TIMEOUT_S
from pycluster.supervisor.runner import child_manager
from pycluster.supervisor.runner.child_manager import (
    FAILOVER_HEAD_START_MS,
    REJOIN_HEAD_START_MS,
    ChildManager,
)
from pycluster.supervisor.runner.children import Child

ACKNOWLEDGED = {"consistency": "acknowledged"}


@pytest.mark.parametrize(
    ("replicas", "settings", "is_requested", "fork_ms", "probe_ms"),
    [
        (1, {}, False, FAILOVER_HEAD_START_MS, FAILOVER_HEAD_START_MS),
        (2, ACKNOWLEDGED, False, FAILOVER_HEAD_START_MS, FAILOVER_HEAD_START_MS),
        (0, {}, False, 0, REJOIN_HEAD_START_MS),
        (1, ACKNOWLEDGED, False, 0, REJOIN_HEAD_START_MS),
        (2, {**ACKNOWLEDGED, "ack-replicas": "2"}, False, 0, REJOIN_HEAD_START_MS),
        (1, {}, True, 0, 0),
    ],
)
async def test_restart_waits_for_the_failover_unless_writes_need_the_node(
    replicas: int,
    settings: dict[str, str],
    is_requested: bool,
    fork_ms: int,
    probe_ms: int,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    autojump_clock: trio.abc.Clock,
) -> None:
    config = UpOptions(nodes=1 + replicas, replicas=replicas, port=7000).new_config()
    config = attrs.evolve(config, settings=settings)
    child = Child(name="7000", plan=config.nodes[0], restart_requested=is_requested)
    forks_s: list[float] = []
    probes_s: list[float] = []

    async def fork(*_args: Any, **_options: Any) -> SimpleNamespace:
        """Start a process. The first one exits immediately."""
        forks_s.append(trio.current_time())
        wait_for_exit = trio.sleep_forever if child.restarts else AsyncMock()
        return SimpleNamespace(pid=1, wait_for_exit=wait_for_exit, cpu_ticks=lambda: 0)

    async def probe_node(_target: object) -> None:
        probes_s.append(trio.current_time())
        await trio.sleep_forever()

    monkeypatch.setattr(child_manager, "probe_node", probe_node)
    forker = Mock(exit_status=AsyncMock(return_value=-9), fork=fork)
    manager = ChildManager(ClusterDirectory(tmp_path), config, forker, Mock(), Mock(), Mock(), AsyncMock())
    with trio.move_on_after(1):
        await manager.supervise(child)
    assert forks_s == pytest.approx([0, fork_ms / 1_000])
    assert probes_s == pytest.approx([probe_ms / 1_000])


@pytest.mark.parametrize(
    ("probe_s", "ticks_per_probe", "is_loading"),
    [
        pytest.param(PROBE_TIMEOUT_S, 100, True, id="slow command"),
        pytest.param(PROBE_TIMEOUT_S, 0, False, id="hung"),
        pytest.param(0, 1, False, id="not listening"),
    ],
)
async def test_silent_node_counts_as_loading_only_if_it_listens_and_uses_cpu_time(
    probe_s: float,
    ticks_per_probe: int,
    is_loading: bool,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    autojump_clock: trio.abc.Clock,
) -> None:
    config = UpOptions(nodes=1, replicas=0, port=7000).new_config()
    child = Child(name="7000", plan=config.nodes[0])
    process = Mock(pid=1, wait_for_exit=trio.sleep_forever, cpu_ticks=count(step=ticks_per_probe).__next__)

    async def probe_node(_target: object) -> None:
        await trio.sleep(probe_s)
        raise ProbeError("no reply")

    monkeypatch.setattr(child_manager, "probe_node", probe_node)
    forker = Mock(fork=AsyncMock(return_value=process))
    manager = ChildManager(ClusterDirectory(tmp_path), config, forker, Mock(), Mock(), Mock(), AsyncMock())
    with trio.move_on_after(3 * PROBE_TIMEOUT_S):
        await manager.supervise(child)
    assert child.is_loading == is_loading
