"""`pycluster backup` and `import` during a key-by-key slot migration (`MIGRATE`)."""

import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import attrs
import pytest
import redis
from support.command_line import COMMAND_TIMEOUT_S
from support.forked_commands import run_command
from support.programs import require_program
from support.real_server import server
from support.waiting import wait_until

from pycluster.client import Address
from pycluster.supervisor.testing.local_cluster import LocalCluster
from pycluster.transfer.backup import snapshotter
from pycluster.transfer.backup.key_restorer import KeyRestorer, RestoreOptions
from pycluster.transfer.backup.manifest import Manifest
from pycluster.transfer.backup.reader import open_backup
from pycluster.transfer.backup.snapshot_link import SnapshotLink
from pycluster.transfer.backup.source_client import SourceClient
from pycluster.transfer.backup.writer import DirectoryWriter
from pycluster.transfer.endpoints import cluster_endpoint
from pycluster.transfer.errors import SourceError

pytestmark = pytest.mark.extended

SLOT = 3300
KEYS = [f"{{b}}{number}" for number in range(10)]
"""All of these keys hash to `SLOT`."""


@attrs.frozen
class Pair:
    """The source (`old`) and the target (`new`) primary of a slot migration."""

    old: Any
    new: Any

    def open(self) -> None:
        self.new.execute_command("CLUSTER SETSLOT", SLOT, "IMPORTING", id_of(self.old))
        self.old.execute_command("CLUSTER SETSLOT", SLOT, "MIGRATING", id_of(self.new))

    def move(self, keys: list[str], *options: str) -> None:
        self.old.execute_command(
            "MIGRATE", "127.0.0.1", port_of(self.new), "", 0, 30_000, *options, "KEYS", *keys
        )

    def move_back(self) -> None:
        if keys := self.new.execute_command("CLUSTER GETKEYSINSLOT", SLOT, 100):
            args = ("127.0.0.1", port_of(self.old), "", 0, 30_000, "REPLACE", "KEYS", *keys)
            self.old.execute_command("CLUSTER SETSLOT", SLOT, "STABLE")
            self.new.execute_command("MIGRATE", *args)
        for node in (self.old, self.new):
            node.execute_command("CLUSTER SETSLOT", SLOT, "STABLE")


def id_of(node: Any) -> str:
    return str(node.execute_command("CLUSTER MYID").decode())


def port_of(node: Any) -> int:
    return int(node.connection_pool.connection_kwargs["port"])


@pytest.fixture(scope="module")
def ours() -> Iterator[Pair]:
    with LocalCluster(nodes=4, replicas=1) as cluster, redis.RedisCluster(*cluster.address) as client:
        old, new = (redis.Redis(port=client.get_node_from_key(key).port) for key in "ba")
        with old, new:
            yield Pair(old, new)


@pytest.fixture(scope="module")
def theirs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    """Two Redis servers. The second has just joined and owns no slots."""
    with ExitStack() as stack:
        start = partial(server, require_program("redis-server"))
        old, new = (
            stack.enter_context(start(tmp_path_factory.mktemp("server"), "--cluster-enabled", "yes"))
            for _ in range(2)
        )
        old.execute_command("CLUSTER ADDSLOTSRANGE", 0, 16383)
        bus_port = new.config_get("cluster-port")["cluster-port"]
        old.execute_command("CLUSTER MEET", "127.0.0.1", port_of(new), bus_port)
        wait_until(lambda: all(each.cluster("INFO")["cluster_state"] == "ok" for each in (old, new)), "slots")
        yield Pair(old, new)


@pytest.fixture(params=["ours", "theirs"])
def pair(request: pytest.FixtureRequest) -> Iterator[Pair]:
    found: Pair = request.getfixturevalue(request.param)
    found.old.mset(dict.fromkeys(KEYS, "value"))
    yield found
    found.move_back()


@pytest.fixture(scope="module")
def target() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=1, replicas=0) as cluster:
        yield cluster


@pytest.fixture(autouse=True)
def _no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshotter, "ROUND_PAUSE_S", 0)


def back_up(pair: Pair, folder: Path) -> None:
    source = SourceClient(([("127.0.0.1", port_of(pair.old))], {}))
    with source as client, DirectoryWriter(folder / "backup") as writer:
        data = snapshotter.Snapshotter(writer, lambda _done, _total: None).take_snapshots(client)
        writer.finish(Manifest(release="", unix_ms=0, source="", data=(data,)))


def assert_all_are_restored(folder: Path, target: LocalCluster) -> None:
    with (
        redis.Redis(port=target.address[1]) as client,
        open_backup(str(folder / "backup"), sys.stdin.buffer) as backup,
    ):
        client.flushall()
        backup.check()
        restorer = KeyRestorer(backup, RestoreOptions(replace=True), lambda _done: None)
        restorer.restore(backup.manifest.data[0], cluster_endpoint(target.directory))
        assert client.mget(KEYS) == [b"value"] * len(KEYS)
        assert restorer.counts.processed_count == backup.manifest.data[0].keys == len(KEYS)


def around_first_snapshot(
    monkeypatch: pytest.MonkeyPatch, pair: Pair, before: Callable[[], None], after: Callable[[], None]
) -> None:
    """Call `before` and `after` around the start of the first snapshot of the source shard."""
    start_snapshot, pending = snapshotter.Snapshotter._start_snapshot, [True]

    def start_snapshot_with_hooks(
        self: snapshotter.Snapshotter, origin: Any, primary: Address
    ) -> SnapshotLink:
        if primary.port != port_of(pair.old) or not pending:
            return start_snapshot(self, origin, primary)
        pending.clear()
        before()
        link = start_snapshot(self, origin, primary)
        after()
        return link

    monkeypatch.setattr(snapshotter.Snapshotter, "_start_snapshot", start_snapshot_with_hooks)


def test_backup_includes_all_keys_of_an_open_slot(pair: Pair, target: LocalCluster, tmp_path: Path) -> None:
    pair.open()
    pair.move(KEYS[:6])
    # A timed-out MIGRATE leaves the key on both nodes. Clients see the value on the source.
    pair.old.set(KEYS[9], "older")
    pair.move(KEYS[9:], "COPY")
    pair.old.set(KEYS[9], "value")
    back_up(pair, tmp_path)
    assert_all_are_restored(tmp_path, target)


def test_backup_includes_keys_migrated_between_two_shard_snapshots(
    pair: Pair, target: LocalCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pair.open()
    around_first_snapshot(monkeypatch, pair, partial(pair.move, KEYS[:3]), partial(pair.move, KEYS[3:6]))
    back_up(pair, tmp_path)
    assert_all_are_restored(tmp_path, target)


def test_key_that_migrates_between_the_two_snapshots_is_counted_and_restored_once(
    pair: Pair, target: LocalCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    snapshot_importing_node = snapshotter.Snapshotter._snapshot_importing_node

    def move_first(*args: Any) -> Any:
        pair.old.set(KEYS[3], "written after the owner's snapshot")
        pair.move(KEYS[3:6])
        monkeypatch.setattr(snapshotter.Snapshotter, "_snapshot_importing_node", snapshot_importing_node)
        return snapshot_importing_node(*args)

    pair.open()
    pair.move(KEYS[:3])
    monkeypatch.setattr(snapshotter.Snapshotter, "_snapshot_importing_node", move_first)
    back_up(pair, tmp_path)
    assert_all_are_restored(tmp_path, target)


@pytest.mark.parametrize("is_closed", [False, True])
def test_backup_includes_a_slot_whose_migration_starts_during_the_snapshot(
    pair: Pair, target: LocalCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, is_closed: bool
) -> None:
    def move_some() -> None:
        pair.open()
        pair.move(KEYS[:6])

    around_first_snapshot(monkeypatch, pair, move_some, pair.move_back if is_closed else lambda: None)
    back_up(pair, tmp_path)
    assert_all_are_restored(tmp_path, target)


def test_backup_includes_keys_migrated_back_between_two_snapshots(
    pair: Pair, target: LocalCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def move_back_and_open() -> None:
        pair.move_back()
        pair.open()

    pair.open()
    pair.move(KEYS[:6])
    around_first_snapshot(monkeypatch, pair, lambda: None, move_back_and_open)
    back_up(pair, tmp_path)
    assert_all_are_restored(tmp_path, target)


@pytest.mark.parametrize("pair", ["theirs"], indirect=True)
def test_backup_that_cannot_capture_an_open_slot_suggests_a_fix(
    pair: Pair, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshotter, "ROUNDS_MAX", 2)
    pair.old.execute_command("CLUSTER SETSLOT", SLOT, "MIGRATING", id_of(pair.new))
    with pytest.raises(SourceError, match=r"slots 3300 are open.*redis-cli --cluster fix"):
        back_up(pair, tmp_path)
    assert list(tmp_path.iterdir()) == []


def test_backup_fails_if_a_half_closed_slot_would_lose_keys(
    pair: Pair, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshotter, "ROUNDS_MAX", 2)
    pair.open()
    pair.move(KEYS[:6])
    pair.old.execute_command("CLUSTER SETSLOT", SLOT, "STABLE")
    with pytest.raises(SourceError, match=r"slots 3300 are open.*redis-cli --cluster fix"):
        back_up(pair, tmp_path)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("pair", ["theirs"], indirect=True)
def test_import_fails_if_a_primary_without_slots_holds_keys(pair: Pair, target: LocalCluster) -> None:
    pair.open()
    pair.move(KEYS[:6])
    args = ["import", f"127.0.0.1:{port_of(pair.old)}", "--dir", str(target.directory), "--replace"]
    done = run_command(args, timeout_s=COMMAND_TIMEOUT_S)
    assert done.returncode == 1
    assert f"keys of slots 3300 are migrating to 127.0.0.1:{port_of(pair.new)}" in done.stderr


@pytest.mark.parametrize("pair", ["ours"], indirect=True)
def test_import_includes_the_keys_of_an_open_slot(pair: Pair, target: LocalCluster) -> None:
    pair.open()
    pair.move(KEYS[:6])
    with redis.Redis(port=target.address[1]) as client:
        client.flushall()
        args = ["import", f"127.0.0.1:{port_of(pair.old)}", "--dir", str(target.directory)]
        done = run_command(args, timeout_s=COMMAND_TIMEOUT_S)
        assert done.returncode == 0, done.stderr
        assert client.mget(KEYS) == [b"value"] * len(KEYS)
