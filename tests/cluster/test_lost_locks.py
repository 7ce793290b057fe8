"""After a recovery that may have lost writes, a shard delays locks and sets old journal entries aside."""

import shutil
import time
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

import pytest
from support.command_line import CommandLine

from pycluster.client import Cluster, LockUnavailableError
from pycluster.client.patterns import Cache, Change, Lock, LockTimeoutError, WriteBehind
from pycluster.cluster.last_loss import LOCK_DELAY_MS
from pycluster.supervisor.testing.local_cluster import LocalCluster

TTL_S = 3_600
AOF = {"appendonly": "yes"}


def is_granted(cluster: LocalCluster, name: str) -> list[bool]:
    """Return whether each kind of lock is granted at once."""
    with Cluster.from_url(cluster.url) as client:
        is_plain_granted = client.lock(f"plain-{name}", timeout=TTL_S).acquire(blocking=False)
        try:
            return [is_plain_granted, bool(Lock(client, name, ttl=TTL_S, wait=0).acquire())]
        except LockTimeoutError:
            return [is_plain_granted, False]


def test_emptied_shard_reports_an_outage_instead_of_granting_locks() -> None:
    with LocalCluster(nodes=1, replicas=0) as cluster, Cluster.from_url(cluster.url) as client:
        assert is_granted(cluster, "report") == [True, True]
        cluster.kill(0)
        cluster.wait_serving()
        with pytest.raises(LockUnavailableError, match="its shard may have lost writes"):
            Lock(client, "report", ttl=TTL_S, wait=0).acquire()
        with pytest.raises(LockUnavailableError):
            client.lock("plain-report", timeout=TTL_S).acquire(blocking=False)
        assert "no lock is granted for another" in CommandLine(cluster.directory).succeed("status")
        assert Cache(client).cached(ttl=TTL_S, key="page")(lambda: "loaded")() == "loaded"


@pytest.mark.extended
def test_long_and_unlimited_locks_are_granted_ten_seconds_after_a_loss() -> None:
    with LocalCluster(nodes=1, replicas=0) as cluster, Cluster.from_url(cluster.url) as client:
        killed_s = time.monotonic()
        cluster.kill(0)
        cluster.wait_serving()
        assert Lock(client, "free", ttl=TTL_S, wait=60).acquire().token
        assert time.monotonic() - killed_s >= LOCK_DELAY_MS / 1_000
        assert client.lock("unlimited").acquire(blocking=False)
        assert "no lock is granted" not in CommandLine(cluster.directory).succeed("status")


@pytest.mark.extended
def test_clean_restart_and_lossless_failover_delay_no_lock(tmp_path: Path) -> None:
    with LocalCluster(nodes=2, replicas=1, directory=tmp_path, settings=AOF) as cluster:
        assert is_granted(cluster, "new") == [True, True]
        _, port = cluster.address
    with LocalCluster(nodes=2, replicas=1, port=port, directory=tmp_path, settings=AOF) as cluster:
        assert is_granted(cluster, "restarted") == [True, True]
        [primary] = [node for node in cluster.status().nodes if node.role == "primary"]
        with Cluster.from_url(cluster.url) as client:
            client.execute("WAIT", 1, 0, node=client.primaries[0])
        cluster.kill(primary.port)
        cluster.wait_serving()
        assert is_granted(cluster, "promoted") == [True, True]
        assert is_granted(cluster, "new") == [False, False]


def write_behind(client: Cluster[bytes], rows: dict[str, str]) -> WriteBehind:
    def write(changes: Sequence[Change]) -> None:
        rows.update({change.key: change.value for change in changes})

    return WriteBehind(Cache(client), "users", write, ttl=TTL_S, interval=0)


@pytest.mark.extended
@pytest.mark.parametrize("pattern", ["cluster/nodes/*/appendonlydir", "cluster"], ids=["aof", "directory"])
def test_journal_that_was_copied_back_is_written_only_on_request(tmp_path: Path, pattern: str) -> None:
    rows: dict[str, str] = {}
    directory, backup = tmp_path / "cluster", tmp_path / "backup"

    def start(port: int = 0) -> LocalCluster:
        return LocalCluster(nodes=1, replicas=0, port=port, directory=directory, settings=AOF)

    with start() as cluster, closing(Cluster.from_url(cluster.url)) as client:
        write_behind(client, rows).set("a", "old")
        _, port = cluster.address
    [copied] = tmp_path.glob(pattern)
    shutil.copytree(copied, backup, symlinks=True)
    with start(port) as cluster, closing(Cluster.from_url(cluster.url)) as client:
        with (users := write_behind(client, rows)):
            users.set("a", "new")
        assert (rows, users.recovered()) == ({"a": "new"}, ())
    shutil.rmtree(copied)
    shutil.copytree(backup, copied, symlinks=True)
    with start(port) as cluster, closing(Cluster.from_url(cluster.url)) as client:
        with (users := write_behind(client, rows)):
            users.set("b", "later")
        assert rows == {"a": "new", "b": "later"}
        assert [change.value for change in users.recovered()] == ["old"]
        status = CommandLine(cluster.directory).succeed
        assert "'journal:users': 1 recovered change not written" in status("status")
        with users:
            users.write_recovered()
        assert rows == {"a": "old", "b": "later"}
        assert "recovered change" not in status("status")
