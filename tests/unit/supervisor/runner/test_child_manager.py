"""When the supervisor restarts and probes a crashed node."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import attrs
import pytest
import trio

from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.directory.layout import ClusterDirectory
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
        return SimpleNamespace(pid=1, wait_for_exit=trio.sleep_forever if child.restarts else AsyncMock())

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
