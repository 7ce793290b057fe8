"""A restart leaves a node serving if a stalled disk would turn its stop into an outage."""

from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
import trio
import trio.testing

from pycluster.supervisor.errors import StartError
from pycluster.supervisor.runner import disk_probe, restarts


@pytest.mark.parametrize(
    ("is_forced", "has_other_quorum", "is_stopped"),
    [(False, False, False), (False, True, False), (True, False, False), (True, True, True)],
)
def test_only_a_forced_restart_that_can_fail_over_ignores_a_stalled_disk(
    monkeypatch: pytest.MonkeyPatch, is_forced: bool, has_other_quorum: bool, is_stopped: bool
) -> None:
    plan, state = Mock(), Mock(host_id="own")
    state.committed_map.hosts_by_id = {"own": None}
    state.committed_map.has_quorum.return_value = has_other_quorum
    tree = Mock(nodes=[Mock(plan=plan, restart_requested=False)], restart=AsyncMock())
    tree.config.find_node.return_value = plan
    monkeypatch.setattr(restarts, "is_stalled", AsyncMock(return_value=True))
    monkeypatch.setattr(restarts, "load_persistent_state", lambda _directory: state)
    monkeypatch.setattr(restarts, "collect_cluster_state", lambda _directory, _config: None)

    async def restart() -> None:
        await restarts.NodeRestarter(tree).restart("7000", is_forced=is_forced)

    if is_stopped:
        trio.run(restart)
    else:
        with pytest.raises(StartError, match="was not restarted, because the disk"):
            trio.run(restart)
    assert tree.restart.called == is_stopped


async def test_forced_restart_completes_a_restart_that_waits_for_the_disk(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    child, thawed = Mock(identity="old", restart_requested=True), trio.Event()

    async def is_stalled(_folder: Path, *, timeout_s: float) -> bool:
        if timeout_s == restarts.DISK_TIMEOUT_S:
            await thawed.wait()
        return not thawed.is_set()

    async def replace(_child: object, **_options: bool) -> None:
        child.identity = "new"
        thawed.set()

    tree = Mock(nodes=[child], restart=AsyncMock(side_effect=replace), wait_replaced=AsyncMock())
    tree.config.find_node.return_value = child.plan
    monkeypatch.setattr(restarts, "is_stalled", is_stalled)
    monkeypatch.setattr(restarts, "collect_cluster_state", lambda _directory, _config: None)
    monkeypatch.setattr(restarts, "query_status", lambda _directory: None)
    restarter = restarts.NodeRestarter(tree)
    async with trio.open_nursery() as tasks:
        tasks.start_soon(restarter.restart, "7000")
        await trio.testing.wait_all_tasks_blocked()
        await restarter.restart("7000", is_forced=True)
    tree.restart.assert_awaited_once_with(child, is_forced=True)
    tree.wait_replaced.assert_awaited_once_with(child, "old")


@pytest.mark.parametrize("name", ["", "missing"])
def test_working_or_failing_disk_has_not_stalled(tmp_path: Path, name: str) -> None:
    assert not trio.run(lambda: disk_probe.is_stalled(tmp_path / name, timeout_s=60))
    assert not list(tmp_path.iterdir())
