"""A change of the settings survives a change of the coordinator, or reports that its outcome is unknown."""

from itertools import chain, repeat
from types import SimpleNamespace

import pytest
import trio
from trio.testing import MockClock

from pycluster.cluster.map.cluster_settings import ClusterSetting, ClusterSettings
from pycluster.cluster.map.setting_changes import SETTINGS_CONFLICT_ERROR, ChangeSettings
from pycluster.cluster.messages.failures import Failure
from pycluster.cluster.messages.requests import RequestDone
from pycluster.supervisor.changes import cluster_wide_change
from pycluster.supervisor.changes.cluster_wide_change import ELECTION_WAIT_S, PartiallyAppliedError
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import ConflictError
from pycluster.supervisor.monitoring.connections.bus_watchdog import BusUnresponsiveError

CHANGE = ChangeSettings(since=1, given={"maxclients": "50"}, taken_back=("timeout",))
CHANGED = Failure.COORDINATOR_CHANGED.value
BUS_EXITED = BusUnresponsiveError("the bus closed the connection")
INTERRUPTIONS = (
    CHANGED,
    Failure.COORDINATOR_CLOSED.value,
    f"{Failure.COORDINATOR_UNREACHABLE.value}: reset",
    BUS_EXITED,
)


class Bus:
    """Replies with a sequence of problems, and repeats the last one."""

    def __init__(self, monkeypatch, path):
        self._directory = ClusterDirectory(path)
        self.changes, self.clock = [], MockClock(autojump_threshold=0)
        self.store(1, {"timeout": ("9", 1)})
        monkeypatch.setattr(cluster_wide_change, "query_bus", self._request)
        monkeypatch.setattr(cluster_wide_change, "load_cluster_map", lambda _: self._map)

    def store(self, version, values):
        entries = {
            name: ClusterSetting(name=name, value=value, version=written)
            for name, (value, written) in values.items()
        }
        self._map = SimpleNamespace(settings=ClusterSettings.of(entries, version))

    def commit(self, *problems):
        self._problems = chain(problems, repeat(problems[-1]))
        trio.run(cluster_wide_change._commit, self._directory, CHANGE, clock=self.clock)

    async def _request(self, _socket, request, _kind, **_options):
        self.changes.append(request.change)
        if isinstance(problem := next(self._problems), Exception):
            raise problem
        return RequestDone(request_id=0, problem=problem)


@pytest.fixture
def bus(monkeypatch, tmp_path):
    return Bus(monkeypatch, tmp_path)


@pytest.mark.parametrize("interruption", INTERRUPTIONS)
def test_interrupted_change_is_sent_to_the_next_coordinator(bus, interruption):
    bus.commit(interruption, interruption, "")
    assert bus.changes == [CHANGE] * 3


@pytest.mark.parametrize("interruption", [CHANGED, BUS_EXITED])
def test_conflict_with_the_interrupted_attempt_is_a_success(bus, interruption):
    bus.store(2, {"maxclients": ("50", 2)})
    bus.commit(interruption, SETTINGS_CONFLICT_ERROR)
    assert bus.changes == [CHANGE] * 2


@pytest.mark.parametrize(
    "values",
    [{"maxclients": ("60", 2)}, {"maxclients": ("50", 1)}, {"maxclients": ("50", 2), "timeout": ("9", 1)}],
)
def test_conflict_with_another_change_remains_a_conflict(bus, values):
    bus.store(2, values)
    with pytest.raises(ConflictError):
        bus.commit(CHANGED, SETTINGS_CONFLICT_ERROR)


@pytest.mark.parametrize("last", [*INTERRUPTIONS, SETTINGS_CONFLICT_ERROR])
def test_unknown_outcome_is_reported_in_bounded_time(bus, last):
    with pytest.raises(PartiallyAppliedError, match="may still be committed"):
        bus.commit(CHANGED, last)
    assert bus.clock.current_time() < 2 * ELECTION_WAIT_S


def test_change_without_a_quorum_is_not_sent_again(bus):
    with pytest.raises(PartiallyAppliedError, match="may still be committed"):
        bus.commit(Failure.NOT_COMMITTED.value)
    assert bus.changes == [CHANGE]
