"""Events derived from the difference between two versions of the cluster map."""

import attrs
from unit.cluster.plans import HOST_ID, planned_cluster_map

from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.supervisor.diagnostics import event_watcher
from pycluster.supervisor.diagnostics.events import events_between
from pycluster.supervisor.directory.layout import ClusterDirectory

OTHER, THIRD = "b" * 40, "c" * 40


def describe_events(before, after):
    return [str(each) for each in events_between(before, after, unix_ms=1)]


def test_host_fencing_and_voter_changes_produce_events():
    hosts = tuple(
        HostRecord(host_id=host_id, bus_host=f"10.0.0.{number}", bus_port=17000)
        for number, host_id in enumerate((HOST_ID, OTHER, THIRD), 1)
    )
    healthy = attrs.evolve(planned_cluster_map(), hosts=hosts, voters=(HOST_ID, OTHER, THIRD))
    lost = attrs.evolve(
        healthy, hosts=(*hosts[:2], attrs.evolve(hosts[2], is_fenced=True)), voters=(HOST_ID,)
    )
    assert describe_events(healthy, healthy) == []
    assert describe_events(healthy, lost) == [
        "host 10.0.0.3 is down: unreachable",
        "the voters are now 10.0.0.1: removed 10.0.0.2, 10.0.0.3",
    ]
    assert describe_events(lost, healthy) == [
        "host 10.0.0.3 is back",
        "the voters are now 10.0.0.1, 10.0.0.2, 10.0.0.3",
    ]


async def test_primary_change_is_reported_without_failover_record(tmp_path, monkeypatch):
    """The coordinator may have crashed before it wrote the record."""
    before = planned_cluster_map()
    shard = before.shards[0]
    replica = next(
        each for each in before.members_by_shard[shard.shard_id] if each.node_id != shard.primary_id
    )
    after = attrs.evolve(
        before,
        version=before.version + 1,
        shards=(attrs.evolve(shard, primary_id=replica.node_id, in_sync_set=()), *before.shards[1:]),
    )
    (tmp_path / STATE_FILE_NAME).touch()
    monkeypatch.setattr(event_watcher, "HISTORY_WAIT_MS", 0)
    watcher = event_watcher.EventWatcher(ClusterDirectory(tmp_path))
    monkeypatch.setattr(event_watcher, "load_cluster_map", lambda _directory: before)
    assert await watcher.poll() == []
    (tmp_path / STATE_FILE_NAME).rename(tmp_path / "old")
    (tmp_path / STATE_FILE_NAME).touch()
    monkeypatch.setattr(event_watcher, "load_cluster_map", lambda _directory: after)
    (event,) = await watcher.poll()
    names = before.display_names_by_id
    assert (
        str(event) == f"{names[replica.node_id]} became primary of {shard.display_name}: "
        f"replacing {names[shard.primary_id]}"
    )
