"""Backups during migrations, disconnects and interruptions, and scheduled backups that fail."""

import random
import signal
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import redis
from support.backups import address, succeed
from support.command_line import COMMAND_TIMEOUT_S, CommandLine
from support.forked_commands import ForkedCommand
from support.ports import free_port
from support.programs import require_program
from support.real_server import server
from support.tcp_proxy import TcpProxy
from support.waiting import wait_until

from pycluster.client import Address
from pycluster.client.options import ClientOptions
from pycluster.node._engine import check_rdb
from pycluster.supervisor.testing.local_cluster import LocalCluster
from pycluster.transfer.backup.snapshot_link import SnapshotLink
from pycluster.transfer.backup.snapshotter import Snapshotter
from pycluster.transfer.backup.source_client import SourceClient
from pycluster.transfer.backup.writer import DirectoryWriter
from pycluster.transfer.endpoints import Endpoint, current_primaries
from pycluster.transfer.errors import SourceError


def test_backup_counts_keys_of_a_migrating_slot_once(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    (tmp_path / "b").mkdir()
    mode = ("--cluster-enabled", "yes")
    with (
        server(require_program("redis-server"), tmp_path / "a", *mode) as old,
        server(require_program("redis-server"), tmp_path / "b", *mode) as new,
    ):
        ports = [client.connection_pool.connection_kwargs["port"] for client in (old, new)]
        old.execute_command("CLUSTER ADDSLOTSRANGE", 0, 8191)
        new.execute_command("CLUSTER ADDSLOTSRANGE", 8192, 16383)
        bus_port = new.config_get("cluster-port")["cluster-port"]
        old.execute_command("CLUSTER MEET", "127.0.0.1", ports[1], bus_port)
        for client in (old, new):
            wait_until(partial(_is_cluster_ok, client), "slots")
        # Both keys are in slot 5061.
        old.mset({"{bar}1": 1, "{bar}2": 2})
        old_id = old.execute_command("CLUSTER MYID").decode()
        new.execute_command("CLUSTER SETSLOT", 5061, "IMPORTING", old_id)
        with new.client() as connection:
            connection.execute_command("ASKING")
            connection.execute_command("SET", "{bar}1", 1)
        assert new.dbsize() == 1
        assert "wrote 2 keys" in succeed("backup", str(tmp_path / "backup"), "--from", address(old))


def test_backup_reconnects_after_a_disconnect_mid_transfer(tmp_path: Path) -> None:
    with server(require_program("redis-server"), tmp_path) as source, TcpProxy() as proxy:
        source.set("large", "x" * 3_000_000)
        source.config_set("rdbcompression", "no")
        proxy.target_port = source.connection_pool.connection_kwargs["port"]
        proxy.cut("reply", 1_000_000)
        succeed("backup", str(tmp_path / "backup"), "--from", f"127.0.0.1:{proxy.port}")
        assert proxy.reply_bytes > 3_000_000
        assert check_rdb(tmp_path / "backup" / "server.rdb")["types"]["string"] == 1


@pytest.mark.extended
def test_backup_continues_from_the_new_primary_after_its_source_is_removed(
    up: Callable[..., int], command_line: CommandLine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    port = up(nodes=2, replicas=1)
    redis.Redis(port=port).set("key", "value")
    endpoint: Endpoint = [("127.0.0.1", port)], {}
    copy_to = SnapshotLink.copy_to

    def remove_primary(*_args: object) -> None:
        monkeypatch.setattr(SnapshotLink, "copy_to", copy_to)
        redis.Redis(port=port + 1).execute_command("CLUSTER FAILOVER")
        wait_until(lambda: current_primaries(command_line.path, 0) != endpoint[0], "the switchover")
        wait_until(lambda: command_line.status()["state"] == "ok", "the new roles")
        command_line.succeed("remove-node", str(port), "--force")
        raise SourceError("the server closed the connection")

    monkeypatch.setattr(SnapshotLink, "copy_to", remove_primary)
    with (
        SourceClient(endpoint) as by_url,
        SourceClient(endpoint, partial(current_primaries, command_line.path, 0)) as by_map,
        DirectoryWriter(tmp_path / "backup") as writer,
    ):
        snapshotter = Snapshotter(writer, lambda _done, _total: None)
        assert [snapshotter.take_snapshots(each).keys for each in (by_url, by_map)] == [1, 1]


def test_keepalives_do_not_reset_a_snapshot_that_is_read_slowly() -> None:
    with LocalCluster(nodes=1, replicas=0) as cluster, redis.Redis(*cluster.address) as client:
        client.set("large", random.Random(0).randbytes(20_000_000))
        with SnapshotLink(Address(*cluster.address), ClientOptions()) as link:

            def write_slowly(_chunk: memoryview) -> None:
                # The round trip lets the server fill the socket buffers, and finally close its socket.
                client.ping()
                link.keep_alive()

            link.begin()
            assert link.copy_to(write_slowly) == 1


def test_interrupted_backup_leaves_no_files(tmp_path: Path) -> None:
    (tmp_path / "server").mkdir()
    (tmp_path / "backups").mkdir()
    # The delay makes the source wait for more replicas before it sends the snapshot.
    options = ("--repl-diskless-sync-delay", "3600")
    with server(require_program("redis-server"), tmp_path / "server", *options) as source:
        folder = tmp_path / "backups" / "today"
        messages = tmp_path / "messages"
        command = ForkedCommand(
            ["backup", str(folder), "--from", address(source)], (messages, messages), cwd=tmp_path
        )
        wait_until(lambda: "slave0" in source.info("replication"), "the sync request")
        assert [path.name for path in folder.parent.iterdir()] == ["today.partial"]
        command.send_signal(signal.SIGINT)
        assert command.wait(COMMAND_TIMEOUT_S) == 130
        assert messages.read_text().strip() == "interrupted: no backup was created"
        assert list(folder.parent.iterdir()) == []


def test_supervisor_takes_scheduled_backups_and_reports_failures(command_line: CommandLine) -> None:
    folder = command_line.path.with_name("backups")
    topology_args = ("--nodes", "1", "--replicas", "0", "--port", str(free_port()))
    command_line.succeed("up", "--detach", *topology_args, "--backup-dir", str(folder), "--backup-keep", "1")
    wait_until(lambda: any(folder.glob("*Z/backup.json")), "the first backup")
    # Creating a directory in place of a dangling symbolic link fails, and so do the backups.
    (folder / "nowhere").symlink_to("file")
    changed = command_line.run("up", "--backup-dir", str(folder / "nowhere"), "--backup-every", "6h")
    assert changed.stderr == f"backing up every 6h to {folder}/nowhere, keeping the last 1\n"
    (folder / "file").write_text("")
    refused = command_line.run("up", "--backup-dir", str(folder / "nowhere" / "deep"))
    assert (refused.returncode, "nowhere is not a directory" in refused.stderr) == (2, True)
    wait_until(lambda: "backup failed" in command_line.run("status").stdout, "the backup failure")
    assert "backup failed" in command_line.succeed("history")
    assert command_line.status()["backup_problem"]


def _is_cluster_ok(client: Any) -> bool:
    return bool(client.cluster("INFO")["cluster_state"] == "ok")
