"""A failover has exactly one history record, wherever in its commit the bus crashes."""

import os
import random
from pathlib import Path

import attrs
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
from pycluster.shared_state.history import HISTORY_FILE_NAME, FailoverRecord, HistoryFile, read_history
from pycluster.shared_state.history_text import describe_failover
from pycluster.shared_state.proposed_history import ProposedHistory
from pycluster.shared_state.state_file import StateFile, load
from pycluster.supervisor.diagnostics.history import without_refuted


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


@pytest.mark.parametrize("is_checkpointed", [False, True])
async def test_committed_failover_survives_a_power_failure(tmp_path, monkeypatch, is_checkpointed):
    cut_power = keep_only_fsynced_bytes(monkeypatch, tmp_path)
    world = HostHarness()
    world.start_all()
    world.host.take_primary_changes()
    version = world.shard().entry_version
    world.exit_node(0, offset=19)
    monkeypatch.setattr(clock, "boottime_ms", lambda: world.now_ms)
    if not is_checkpointed:
        monkeypatch.setattr(HostRunner, "_request_checkpoint", lambda _runner: None)
    state_file = StateFile(tmp_path / "bus.state")
    state_file.save(world.saved_state)
    runner = runner_for(world.host, state_file)
    async with trio.open_nursery() as tasks:
        await tasks.start(runner.run)
        with runner.handling_events() as host:
            state = ReplicationState(replication_id="first", fence_version=version, offset=12)
            host.nodes.update_replication_state(incarnation_of(3), state)
        await runner.wait_until(lambda: world.shard().primary == incarnation_of(3))
        while is_checkpointed and (tmp_path / "history.proposed").exists():  # noqa: ASYNC110
            await trio.sleep(0.01)
        tasks.cancel_scope.cancel()
    cut_power()
    state_file, saved = load(state_file.path)
    assert isinstance(saved, PersistentState)
    rules = FailoverRules(ack_replicas=0, fsync_always=False, node_timeout_ms=TIMEOUT_MS)
    runner = runner_for(Host(saved, rules, random.Random(1), now_ms=world.now_ms), state_file)
    async with trio.open_nursery() as tasks:
        await tasks.start(runner.run)
        await runner.wait_until(lambda: runner.host.cluster_map.version >= world.host.cluster_map.version)
        tasks.cancel_scope.cancel()
    [record] = read_history(tmp_path / HISTORY_FILE_NAME)
    assert (record.after, record.lost_bytes, record.is_unconfirmed) == ("node-3", 7, False)


RECORD = FailoverRecord(
    unix_ms=1, slots="0", reason="exited", before="a", after="b", offsets={}, decided_ms=1, counted_ms=2
)


@pytest.mark.parametrize(
    ("later_versions", "primary", "epoch_step", "expected"),
    [(5, 3, 0, [False]), (5, 0, 2, [True]), (5, 0, -1, []), (0, 0, 0, [])],
    ids=["committed", "changed again", "never replaced", "another proposal won"],
)
def test_returning_bus_records_a_proposal_unless_the_map_refutes_it(
    tmp_path, later_versions, primary, epoch_step, expected
):
    world = HostHarness()
    world.start_all()
    cluster_map, old = world.host.cluster_map, world.shard()
    version = cluster_map.version + 1

    def promoted(index, epoch):
        new = incarnation_of(index)
        return attrs.evolve(
            old,
            config_epoch=epoch,
            entry_version=version + later_versions,
            primary_id=new.node_id,
            primary_run_id=new.run_id,
            in_sync_set=(),
        )

    history = HistoryFile(tmp_path / HISTORY_FILE_NAME)
    ProposedHistory(history).add(version, promoted(3, version), RECORD)
    shards = tuple(
        promoted(primary, version + epoch_step) if each == old else each for each in cluster_map.shards
    )
    proposals = ProposedHistory(history)
    proposals.recover()
    proposals.resolve(attrs.evolve(cluster_map, version=version + later_versions, shards=shards), [])
    records = read_history(history.path)
    assert [each.is_unconfirmed for each in records] == expected
    assert ["commit unconfirmed" in describe_failover(each) for each in records] == expected


@pytest.mark.parametrize(("next_old_primary", "is_kept"), [("a", False), ("b", True), ("other shard", True)])
def test_unconfirmed_change_is_hidden_only_if_a_later_record_refutes_it(next_old_primary, is_kept):
    unconfirmed = attrs.evolve(RECORD, before_id="a", after_id="b", is_unconfirmed=True)
    later = attrs.evolve(RECORD, before_id=next_old_primary, after_id="c")
    assert without_refuted([unconfirmed, later]) == [*[unconfirmed] * is_kept, later]


def test_record_after_a_torn_line_is_readable(tmp_path):
    history = HistoryFile(tmp_path / HISTORY_FILE_NAME)
    history.path.write_bytes(b'{"unix_ms": \0\0')
    history.append(RECORD)
    assert read_history(history.path) == [RECORD]
