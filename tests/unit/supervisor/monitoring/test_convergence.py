"""The waits after a change end when it is complete, and skip nodes that cannot complete it."""

from contextlib import closing
from unittest.mock import AsyncMock, Mock

import attrs
import pytest
import trio
import trio.testing
from unit.cluster.one_host import HostHarness

from pycluster.cluster.controller.view_builder import build_view
from pycluster.cluster.messages.local import BusStatus, NodeReport
from pycluster.cluster.view import Health, Role
from pycluster.runtime import clock
from pycluster.shared_state.lease_page import PAGE_FILE_NAME, LeasePage
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.last_start import LastStart
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.monitoring import convergence
from pycluster.supervisor.runner import announcement, run

CONFIG = UpOptions(nodes=1, replicas=0, port=7000).new_config()


@pytest.fixture
def shard():
    """A primary, and a replica before its first sync."""
    host = HostHarness().host
    nodes = build_view(host.cluster_map, {}, version=1).nodes
    primary = next(each for each in nodes if each.role is Role.PRIMARY)
    replica = next(each for each in nodes if each.shard_id == primary.shard_id and each is not primary)
    return [attrs.evolve(each, health=Health.ONLINE) for each in (primary, replica)]


@pytest.mark.parametrize(
    ("primary_fields", "replica_fields", "ack_replicas", "is_awaited"),
    [
        ({}, {}, 0, True),
        ({}, {}, 1, True),
        ({}, {}, 2, False),
        ({}, {"is_in_sync": True}, 0, False),
        ({}, {"health": Health.FAIL}, 0, False),
        ({"health": Health.PFAIL}, {}, 0, False),
    ],
)
def test_only_a_replica_that_can_sync_is_awaited(
    shard, primary_fields, replica_fields, ack_replicas, is_awaited
):
    primary, replica = attrs.evolve(shard[0], **primary_fields), attrs.evolve(shard[1], **replica_fields)
    syncing = convergence.syncing_replicas([primary, replica], {replica.node_id}, ack_replicas)
    assert syncing == [replica] * is_awaited


def test_replica_of_a_shard_without_a_primary_is_not_awaited(shard):
    assert convergence.syncing_replicas(shard[1:], {shard[1].node_id}, 1) == []


@pytest.mark.parametrize(
    ("versions", "timeout_s", "warns"), [([4, 4, 5], 600, False), ([4, None], 600, False), ([4], 0, True)]
)
def test_view_wait_polls_a_lagging_node_until_it_catches_up_or_stops_responding(
    shard, tmp_path, monkeypatch, capsys, versions, timeout_s, warns
):
    nodes = (NodeReport(record=shard[0]),)
    status = BusStatus(cluster_id="a" * 40, pid=1, view_version=1, current_epoch=5, nodes=nodes)
    remaining = [*versions]
    monkeypatch.setattr(convergence, "VIEW_TIMEOUT_S", timeout_s)
    monkeypatch.setattr(convergence, "try_query_bus", lambda *_args, **_options: status)
    monkeypatch.setattr(
        convergence, "query_nodes", lambda nodes, _query: [attrs.evolve(nodes[0], reply=remaining.pop(0))]
    )
    convergence.wait_for_view(ClusterDirectory(tmp_path), CONFIG)
    assert remaining == []
    assert ("not yet applied" in capsys.readouterr().err) is warns


async def test_settings_are_applied_while_startup_waits_for_the_replicas(monkeypatch):
    monkeypatch.setattr(announcement, "exposure_warnings", lambda *_args: [])
    is_waiting = trio.Event()

    async def wait_for_replicas():
        is_waiting.set()
        await trio.sleep_forever()

    startup = Mock(awaited_hosts="", wait_for_replicas=wait_for_replicas)
    host = Mock(
        may_sync_settings=trio.Event(),
        settings_sync=AsyncMock(),
        startup=startup,
        record=Mock(value=LastStart()),
    )
    supervisor = Mock(_claimed=Mock(initial_files={}), _keep_on_failure=False, _host=host)
    async with trio.open_nursery() as tasks:
        tasks.start_soon(run.SupervisorRun._sync_settings, supervisor)
        await trio.testing.wait_all_tasks_blocked()
        host.settings_sync.run.assert_not_awaited()
        tasks.start_soon(run.SupervisorRun._announce_startup, supervisor, "")
        await is_waiting.wait()
        await trio.testing.wait_all_tasks_blocked()
        host.settings_sync.run.assert_awaited_once()
        tasks.cancel_scope.cancel()


@pytest.mark.parametrize("inherited_ms", [-1_000, 600_000])
async def test_lease_wait_ends_only_with_a_renewal(tmp_path, autojump_clock, inherited_ms):
    async def renew():
        await trio.sleep(1)
        page.write(clock.boottime_ms() + 900_000)

    with closing(LeasePage(tmp_path / PAGE_FILE_NAME)) as page:
        page.write(clock.boottime_ms() + inherited_ms)
        async with trio.open_nursery() as tasks:
            tasks.start_soon(renew)
            await convergence.wait_for_lease_renewal(ClusterDirectory(tmp_path))
            assert 1 <= trio.current_time() < convergence.LEASE_TIMEOUT_S
