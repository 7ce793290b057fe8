"""How long a change waits for a host that reports a failure."""

from functools import partial
from math import inf
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio
from trio.testing import MockClock

from pycluster.cluster.messages.settings import SettingsReply
from pycluster.supervisor.changes import cluster_wide_change
from pycluster.supervisor.changes.cluster_wide_change import FAILURE_GRACE_S, wait_for_hosts
from pycluster.supervisor.directory.layout import ClusterDirectory

RESTART_S = 3 * FAILURE_GRACE_S


@pytest.mark.parametrize(("failure_s", "expected"), [(FAILURE_GRACE_S / 2, []), (inf, ["warning: no shard"])])
def test_grace_period_starts_at_the_first_failure_of_a_host(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, failure_s: float, expected: list[str]
) -> None:
    async def query_bus(*_args: object, **_options: object) -> SettingsReply:
        await trio.sleep_until(RESTART_S)
        is_failure = trio.current_time() < RESTART_S + failure_s
        return SettingsReply(problem="no shard" if is_failure else "", is_failure=is_failure)

    host = SimpleNamespace(host_id="a" * 40, is_fenced=False, display_name="a")
    monkeypatch.setattr(cluster_wide_change, "load_cluster_map", lambda _: SimpleNamespace(hosts=[host]))
    monkeypatch.setattr(cluster_wide_change, "query_bus", query_bus)
    clock = MockClock(autojump_threshold=0)
    wait = partial(wait_for_hosts, ClusterDirectory(tmp_path), 0, timeout_s=10 * RESTART_S)
    assert trio.run(wait, clock=clock) == expected
    assert clock.current_time() < 2 * RESTART_S
