"""A failover has exactly one line in the history file, wherever in its commit the bus crashes."""

import os
import random
from pathlib import Path
from unittest.mock import AsyncMock

import attrs
import pytest
import trio
from unit.cluster.one_host import TIMEOUT_MS, HostHarness
from unit.cluster.plans import HOST_ID, incarnation_of
from unit.supervisor.diagnostics.test_history_gaps import FIRST, SECOND

from pycluster.bus.requests.query_handler import HostQueryHandler
from pycluster.bus.runner.runner import HostRunner
from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.host import Host
from pycluster.cluster.map import failover_log
from pycluster.cluster.messages.host_requests import HistoryReply, HistoryRequest
from pycluster.cluster.messages.incarnations import ReplicationState
from pycluster.cluster.rules import FailoverRules
from pycluster.runtime import clock
from pycluster.shared_state.history import (
    HISTORY_FILE_NAME,
    HistoryFile,
    parse_failover_records,
    read_history,
)
from pycluster.shared_state.state_file import StateFile, load
from pycluster.supervisor.diagnostics.event_watcher import EventWatcher
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.metrics.cluster_samples import FailoverCounters


def runner_for(host, state_file):
    return HostRunner(host, state_file, node_timeout_ms=TIMEOUT_MS, send_directive=lambda _directive: None)


@pytest.fixture
def world(monkeypatch):
    """A host whose first two primaries have exited."""
    world = HostHarness()
    world.start_all()
    world.exit_node(0, offset=19)
    world.exit_node(1, offset=19)
    monkeypatch.setattr(clock, "boottime_ms", lambda: world.now_ms)
    return world


def report_offset(runner, world, index):
    state = ReplicationState(
        replication_id="first", fence_version=world.shard(index).entry_version, offset=12
    )
    with runner.handling_events() as host:
        host.nodes.update_replication_state(incarnation_of(index), state)


async def failovers_after_restart(folder):
    state_file, saved = load(folder / "bus.state")
    assert isinstance(saved, PersistentState)
    rules = FailoverRules(ack_replicas=0, fsync_always=False, node_timeout_ms=TIMEOUT_MS)
    runner = runner_for(Host(saved, rules, random.Random(1), now_ms=clock.boottime_ms()), state_file)
    async with trio.open_nursery() as tasks:
        await tasks.start(runner.run)
        await runner.history.wait_until_written()
        tasks.cancel_scope.cancel()
    records = read_history(folder / HISTORY_FILE_NAME)
    assert sorted(each.seq for each in records) == list(range(1, len(records) + 1))
    return [(each.before, each.after, each.lost_bytes) for each in records if each.before]


@pytest.mark.parametrize(("crash", "count"), [("before the write", 0), ("in the fsync", 1), ("never", 1)])
async def test_committed_failover_is_recorded_once(tmp_path, world, crash, count):
    state_file = StateFile(tmp_path / "bus.state")
    state_file.save(world.saved_state)
    runner = runner_for(world.host, state_file)
    async with trio.open_nursery() as tasks:
        await tasks.start(runner.run)
        report_offset(runner, world, 3)
        if crash == "in the fsync":
            state_file.save(world.host.persistent_state())
        elif crash == "never":
            await runner.wait_until(lambda: world.shard().primary == incarnation_of(3))
        tasks.cancel_scope.cancel()
    for _restart in range(2):
        assert await failovers_after_restart(tmp_path) == [("node-0", "node-3", 7)] * count


def keep_only_fsynced_bytes(monkeypatch, folder):
    """Return a function that simulates a power failure for the history files in `folder`."""
    durable, fdatasync = {}, os.fdatasync

    def record(descriptor):
        path = Path(f"/proc/self/fd/{descriptor}").resolve()
        durable[path] = path.read_bytes()
        fdatasync(descriptor)

    def cut_power():
        for path in folder.resolve().glob("history.*"):
            path.write_bytes(durable.get(path, b""))

    monkeypatch.setattr(os, "fdatasync", record)
    return cut_power


@pytest.mark.parametrize("is_log_full", [False, True])
async def test_committed_failovers_survive_a_power_failure(tmp_path, monkeypatch, world, is_log_full):
    cut_power = keep_only_fsynced_bytes(monkeypatch, tmp_path)
    if is_log_full:
        monkeypatch.setattr(failover_log, "LOG_BYTES_MAX", 0)
    runner = runner_for(world.host, StateFile(tmp_path / "bus.state"))
    async with trio.open_nursery() as tasks:
        await tasks.start(runner.run)
        report_offset(runner, world, 3)
        await runner.wait_until(lambda: world.shard(3).primary == incarnation_of(3))
        report_offset(runner, world, 4)
        await runner.wait_until(lambda: world.shard(4).primary == incarnation_of(4))
        tasks.cancel_scope.cancel()
    cut_power()
    # A failover fsyncs the history only if it drops a record from the map.
    assert bool(read_history(tmp_path / HISTORY_FILE_NAME)) is is_log_full
    assert await failovers_after_restart(tmp_path) == [("node-0", "node-3", 7), ("node-1", "node-4", 7)]


async def test_replicated_record_is_not_counted_or_reported_twice(tmp_path):
    history = HistoryFile(tmp_path / HISTORY_FILE_NAME)
    history.append(FIRST)
    history.append(replicated := attrs.evolve(SECOND, is_replicated=True))
    handler = HostQueryHandler(HOST_ID, tmp_path, trio.lowlevel.checkpoint, AsyncMock())
    for with_replicated, expected in ((False, [FIRST]), (True, [FIRST, replicated])):
        request = HistoryRequest(host_id=HOST_ID, bytes_max=100_000, with_replicated=with_replicated)
        reply = await handler.handle(request, None)
        assert isinstance(reply, HistoryReply)
        assert parse_failover_records(reply.lines) == expected
    directory = ClusterDirectory(tmp_path)
    assert FailoverCounters(directory)._counts["exited"] == 1
    watcher = EventWatcher(directory)
    assert [each.failover for each in await watcher.poll()] == [FIRST, replicated]
    history.append(SECOND)
    assert await watcher.poll() == []
