"""A failover has exactly one history record, wherever in its commit the bus crashes."""

import random

import pytest
import trio
from unit.cluster.one_host import TIMEOUT_MS, HostHarness
from unit.cluster.plans import incarnation_of

from pycluster.bus.runner.runner import HostRunner
from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.host import Host
from pycluster.cluster.messages.incarnations import ReplicationState
from pycluster.cluster.rules import FailoverRules
from pycluster.runtime import clock
from pycluster.shared_state.history import HISTORY_FILE_NAME, HistoryFile, read_history
from pycluster.shared_state.state_file import StateFile, load


def runner_for(host, state_file):
    history = HistoryFile(state_file.path.with_name(HISTORY_FILE_NAME))
    return HostRunner(
        host, state_file, node_timeout_ms=TIMEOUT_MS, send_directive=lambda _directive: None, history=history
    )


@pytest.mark.parametrize(("crash", "count"), [("before the write", 0), ("in the fsync", 1), ("never", 1)])
async def test_committed_failover_is_recorded_once(tmp_path, monkeypatch, crash, count):
    world = HostHarness()
    world.start_all()
    world.host.take_primary_changes()
    version = world.shard().entry_version
    world.exit_node(0, offset=19)
    monkeypatch.setattr(clock, "boottime_ms", lambda: world.now_ms)
    state_file = StateFile(tmp_path / "bus.state")
    state_file.save(world.saved_state)
    runner = runner_for(world.host, state_file)
    async with trio.open_nursery() as tasks:
        await tasks.start(runner.run)
        with runner.handling_events() as host:
            state = ReplicationState(replication_id="first", fence_version=version, offset=12)
            host.nodes.update_replication_state(incarnation_of(3), state)
        if crash == "in the fsync":
            state_file.save(world.host.persistent_state())
        elif crash == "never":
            await runner.wait_until(lambda: world.shard().primary == incarnation_of(3))
        tasks.cancel_scope.cancel()
    for _restart in range(2):
        state_file, saved = load(state_file.path)
        assert isinstance(saved, PersistentState)
        rules = FailoverRules(ack_replicas=0, fsync_always=False, node_timeout_ms=TIMEOUT_MS)
        runner = runner_for(Host(saved, rules, random.Random(1), now_ms=world.now_ms), state_file)
        async with trio.open_nursery() as tasks:
            await tasks.start(runner.run)
            tasks.cancel_scope.cancel()
        records = read_history(tmp_path / HISTORY_FILE_NAME)
        assert [(each.before, each.after, each.lost_bytes) for each in records] == [
            ("node-0", "node-3", 7)
        ] * count
    assert not count or not (tmp_path / "history.proposed").exists()
