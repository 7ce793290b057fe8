"""`WriteBehind` never replays a change that may be older than its row, unless the application requests it."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import pytest
from replication.servers import Peer, StartPeer, wait_in_sync

from pycluster.client import Cluster
from pycluster.client.patterns import Cache, Change, WriteBehind


@contextmanager
def application(node: Peer, rows: dict[str, str]) -> Iterator[tuple[WriteBehind, Cache]]:
    """Yield a `WriteBehind` for `rows`, whose writer is not running."""

    def write(changes: Sequence[Change]) -> None:
        rows.update({change.key: change.value for change in changes})

    with Cluster("127.0.0.1", node.port) as cluster:
        cache = Cache(cluster)
        yield WriteBehind(cache, "users", write, ttl=3_600, batch=2), cache


def crash_with_outdated_snapshot(node: Peer, rows: dict[str, str]) -> None:
    """Save three pending changes, write newer ones to `rows`, and restart the node from that snapshot."""
    with application(node, rows) as (users, _cache):
        for key in "abc":
            users.set(key, "old")
        node.client.save()
        with users:
            for key in "abc":
                users.set(key, "new")
    node.kill()
    node.restart()


@pytest.mark.parametrize(("decision", "expected"), [("write", "old"), ("discard", "new")])
@pytest.mark.gate_cases("write-old")
def test_changes_from_a_snapshot_after_a_crash_are_kept_and_written_only_on_request(
    start: StartPeer, caplog: pytest.LogCaptureFixture, decision: str, expected: str
) -> None:
    node, rows = start(), dict[str, str]()
    crash_with_outdated_snapshot(node, rows)
    with application(node, rows) as (users, cache):
        with users:
            users.set("d", "later")
        assert rows == {"a": "new", "b": "new", "c": "new", "d": "later"}
        assert cache.get("a") is None
        assert [(change.key, change.value) for change in users.recovered()] == [(key, "old") for key in "abc"]
        assert "3 changes from a backup or an outdated copy" in caplog.text
        with users:
            users.write_recovered() if decision == "write" else users.discard_recovered()
        assert rows == dict.fromkeys("abc", expected) | {"d": "later"}
        assert not users.recovered()


@pytest.mark.extended
def test_snapshot_of_a_clean_stop_is_trusted_only_once(start: StartPeer) -> None:
    node, rows = start(save="3600 1"), dict[str, str]()
    with application(node, rows) as (users, _cache):
        users.set("a", "old")
    node.restart()
    with application(node, rows) as (users, _cache):
        with users:
            pass
        assert rows == {"a": "old"}
        with users:
            users.set("a", "new")
    node.kill()
    node.restart()
    with application(node, rows) as (users, _cache), users:
        pass
    assert rows == {"a": "new"}


@pytest.mark.extended
def test_promoted_replica_marks_its_outdated_journal_on_its_own_replicas_too(start: StartPeer) -> None:
    node, replica, rows = start(), start(), dict[str, str]()
    node.options["replicaof"] = f"127.0.0.1 {replica.port}"
    replica.replicate_from(node.port)
    crash_with_outdated_snapshot(node, rows)
    assert node.client.xinfo_groups("journal:users") == []
    node.promote()
    replica.replicate_from(node.port)
    wait_in_sync(node, replica)
    replica.promote()
    with application(replica, rows) as (users, _cache), users:
        pass
    assert rows == dict.fromkeys("abc", "new")


def test_change_is_fsynced_before_it_is_written(start: StartPeer) -> None:
    node = start(appendonly="yes", appendfsync="no")
    fsynced = []

    def write(_changes: Sequence[Change]) -> None:
        fsynced.append(probe.execute_command("WAITAOF", 1, 0, 1)[0])

    with Cluster("127.0.0.1", node.port) as cluster, node.client.client() as probe:
        users = WriteBehind(Cache(cluster), "users", write, ttl=60)
        users.set("a", "pending")
        probe.set("after", "the change")
        assert probe.execute_command("WAITAOF", 1, 0, 1)[0] == 0
        with users:
            pass
    assert fsynced == [1]
