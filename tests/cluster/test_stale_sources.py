"""Backup and import refuse a source that lags, has been replaced, or has unconfirmed writes."""

import re
import signal
import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import redis
import trio
from support.cluster_state import wait_in_sync
from support.command_line import CommandLine
from support.forked_commands import run_command
from support.ports import free_port
from support.processes import running, suspended
from support.programs import require_program
from support.real_server import server
from support.shell_blocks import CHECKOUT
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.client import Address, AsyncCluster
from pycluster.client.options import ClientOptions
from pycluster.supervisor.testing.local_cluster import LocalCluster
from pycluster.transfer import freshness, sentinels
from pycluster.transfer.backup import snapshotter, sources
from pycluster.transfer.backup.manifest import Manifest
from pycluster.transfer.backup.source_client import SourceClient
from pycluster.transfer.backup.writer import DirectoryWriter
from pycluster.transfer.errors import SourceError, StaleDataError
from pycluster.transfer.freshness import FreshnessVerifier, Position
from pycluster.transfer.progress import PlainProgress
from pycluster.transfer.run import Import, ImportPlan
from pycluster.transfer.sentinels import HELLO_CHANNEL, check_sentinels

pytestmark = pytest.mark.extended

Start = Callable[..., Any]

STOPPED_TIMEOUT_S = 2
"""The client timeout of a backup that has to wait for it to expire on a stopped replica."""


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """A function that starts a Redis server with the given options and returns its client."""
    with ExitStack() as servers:

        def start_one(*options: str) -> Any:
            folder = tmp_path / str(free_port())
            folder.mkdir()
            return servers.enter_context(server(require_program("redis-server"), folder, *options))

        yield start_one


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    """One shard in acknowledged mode, whose replica can be stopped without being replaced."""
    settings = {"consistency": "acknowledged", "cluster-node-timeout": "60000", "ack-timeout": "60000"}
    with LocalCluster(nodes=2, replicas=1, settings=settings) as local:
        wait_in_sync(local.directory)
        yield local


@contextmanager
def no_retries() -> Iterator[None]:
    """Disable retries and waits, for calls that are expected to fail."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(snapshotter, "ROUNDS_MAX", 1)
        patch.setattr(freshness, "WAIT_TIMEOUT_MS", 0)
        patch.setattr(sources, "REPLICA_WAIT_MS", 0)
        yield


@contextmanager
def short_ack_timeout(port: int) -> Iterator[None]:
    """Make unconfirmed writes fail quickly during the block."""
    with redis.Redis(port=port) as client:
        usual = client.config_get("ack-timeout")["ack-timeout"]
        client.config_set("ack-timeout", 100)
        try:
            yield
        finally:
            client.config_set("ack-timeout", usual)


def address_of(client: Any) -> Address:
    return Address("127.0.0.1", client.connection_pool.connection_kwargs["port"])


def back_up(source: Address, folder: Path, *, timeout_s: float = WAIT_TIMEOUT_S) -> bytes:
    """Take a backup, and return the contents of its dump files."""
    with SourceClient(([source], {}), timeout_s=timeout_s) as client, DirectoryWriter(folder) as writer:
        data = snapshotter.Snapshotter(writer, lambda _done, _total: None).take_snapshots(client)
        writer.finish(Manifest(release="", unix_ms=0, source="", data=(data,)))
    return b"".join(path.read_bytes() for path in folder.glob("*.rdb"))


def assert_refused(source: Address, folder: Path, reason: str, *, timeout_s: float = WAIT_TIMEOUT_S) -> None:
    with no_retries(), pytest.raises(SourceError, match=f"may have stale data: .*{reason}"):
        back_up(source, folder, timeout_s=timeout_s)
    assert not list(folder.parent.glob(f"{folder.name}*"))


def replica_of(primary: Any, start: Start, *options: str) -> Any:
    replica = start("--replicaof", *map(str, address_of(primary)), *options)
    wait_until(lambda: replica.info()["master_link_status"] == "up", "the replication link")
    return replica


def test_replica_is_backed_up_only_while_it_has_all_writes(start: Start, tmp_path: Path) -> None:
    primary = start()
    replica = replica_of(primary, start)
    primary.set("key", "latest-value")
    assert b"latest-value" in back_up(address_of(replica), tmp_path / "current")
    # A paused replica keeps its link, but does not apply the stream.
    replica.client_pause(60_000, all=False)
    primary.set("key", "not-applied")
    assert_refused(address_of(replica), tmp_path / "lagging", "it lags behind its primary")
    assert b"not-applied" in back_up(address_of(primary), tmp_path / "primary")
    replica.client_unpause()
    primary.config_set("requirepass", "unknown")
    assert_refused(address_of(replica), tmp_path / "unverified", "its primary cannot be queried")
    replica.replicaof("127.0.0.1", free_port())
    assert_refused(address_of(replica), tmp_path / "cut-off", r"its link to \S+ is down")


def test_backup_refuses_a_fenced_or_replaced_primary(start: Start, tmp_path: Path) -> None:
    primary = start()
    replica = replica_of(primary, start)
    replica.replicaof("NO", "ONE")
    # In a partition, the old primary still lists the promoted replica. This connection simulates that.
    with primary.client() as link:
        link.execute_command("REPLCONF", "listening-port", address_of(replica).port)
        info = primary.info("replication")
        link.execute_command("PSYNC", info["master_replid"], info["master_repl_offset"] + 1)
        assert_refused(address_of(primary), tmp_path / "replaced", "has gone through a failover")
        link.connection.disconnect()
    primary.config_set("min-replicas-to-write", 1)
    wait_until(lambda: not primary.info()["min_slaves_good_slaves"], "the loss of the replica")
    assert_refused(address_of(primary), tmp_path / "fenced", "min-replicas-to-write")


def test_sentinel_must_confirm_a_standalone_primary(start: Start, tmp_path: Path) -> None:
    primary, other, port = start(), start(), free_port()
    source, config = address_of(primary), tmp_path / "sentinel.conf"
    arguments = ["backup", str(tmp_path / "backup"), "--from", f"redis://{source}", "--require-sentinel"]
    done = run_command(arguments, timeout_s=60)
    assert (done.returncode, "no Sentinel is connected" in done.stderr) == (1, True)
    done = run_command(arguments[:-1], timeout_s=60)
    assert (done.returncode, f"not verified: {source} reports" in done.stderr) == (0, True)
    config.write_text(
        f"bind 127.0.0.1\nport {port}\nsentinel monitor main 127.0.0.1 {address_of(other).port} 1\n"
    )
    command = [require_program("redis-server"), str(config), "--sentinel"]
    with running(command, stdout=subprocess.DEVNULL), ExitStack() as stack:
        wait_until(lambda: other.pubsub_numsub(HELLO_CHANNEL)[0][1] == 1, "the Sentinel's subscription")
        assert check_sentinels(ClientOptions(), address_of(other), is_required=True) == (
            f"verified: Sentinel 127.0.0.1:{port} confirms that {address_of(other)} is the primary"
        )
        # A replaced primary keeps the connection of a Sentinel, which is silent in a partition.
        subscription = stack.enter_context(primary.pubsub())
        subscription.subscribe(HELLO_CHANNEL)
        wait_until(lambda: primary.pubsub_numsub(HELLO_CHANNEL)[0][1] == 1, "the subscription")
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(sentinels, "HELLO_TIMEOUT_MS", 1)
            assert_refused(source, tmp_path / "partitioned", "only 0 of its 1 Sentinels")
        # After the partition, the Sentinel's messages arrive before it reconfigures the old primary.
        refusal = stack.enter_context(ThreadPoolExecutor(1)).submit(check_sentinels, ClientOptions(), source)
        hello = f"127.0.0.1,{port},{'a' * 40},1,main,127.0.0.1,{address_of(other).port},1"
        wait_until(lambda: primary.publish(HELLO_CHANNEL, hello) > 0 and refusal.done(), "the check")
        with pytest.raises(StaleDataError, match=f"reports that {address_of(other)} is the primary"):
            refusal.result()


def test_announcement_of_a_sentinel_that_cannot_be_queried_is_checked(start: Start) -> None:
    primary = start("--bind", "127.0.0.1", "127.0.0.2")
    port = address_of(primary).port

    def check(announced: str) -> str:
        """Check the server at its second address, while a Sentinel is connected to the first."""
        hello = f"127.0.0.1,{port},{'a' * 40},1,main,{announced},1"
        with ThreadPoolExecutor(1) as pool:
            result = pool.submit(check_sentinels, ClientOptions(), Address("127.0.0.2", port))
            wait_until(lambda: primary.publish(HELLO_CHANNEL, hello) > 0 and result.done(), "the check")
        return result.result()

    # The server stands in for the Sentinel too, and rejects the query.
    with primary.pubsub() as subscription:
        subscription.subscribe(HELLO_CHANNEL)
        wait_until(lambda: primary.pubsub_numsub(HELLO_CHANNEL)[0][1] == 1, "the subscription")
        for host in ("127.0.0.1", "127.0.0.2", "localhost"):
            assert check(f"{host},{port}").startswith("warning: cannot verify")
        with pytest.raises(StaleDataError, match=f"announces 127.0.0.3:{port} as the primary"):
            check(f"127.0.0.3,{port}")


def test_redis_cluster_primary_must_be_confirmed_by_a_majority(start: Start, tmp_path: Path) -> None:
    first, second = (start("--cluster-enabled", "yes") for _ in range(2))
    first.execute_command("CLUSTER ADDSLOTSRANGE", 0, 8191)
    with pytest.raises(StaleDataError, match="its cluster_state is fail"):
        FreshnessVerifier(ClientOptions()).check_primary(address_of(first))
    second.execute_command("CLUSTER ADDSLOTSRANGE", 8192, 16383)
    first.execute_command(
        "CLUSTER MEET", *address_of(second), second.config_get("cluster-port")["cluster-port"]
    )
    for node in (first, second):
        wait_until(partial(lambda each: each.cluster("INFO")["cluster_state"] == "ok", node), "all slots")
    FreshnessVerifier(ClientOptions()).check_primary(address_of(first))
    # The first node reports `cluster_state:ok` until its node timeout expires.
    second.shutdown(nosave=True)
    with pytest.raises(StaleDataError, match="only 1 of 2 primaries confirm"):
        FreshnessVerifier(ClientOptions()).check_primary(address_of(first))


def test_backup_does_not_contain_an_unconfirmed_write(cluster: LocalCluster, tmp_path: Path) -> None:
    primary, replica = sorted(cluster.status().nodes, key=lambda node: node.role != "primary")
    source = Address("127.0.0.1", primary.port)
    assert replica.pid is not None
    with (
        redis.Redis(*source) as client,
        short_ack_timeout(primary.port),
        suspended(replica.pid, must_survive=True),
    ):
        with pytest.raises(redis.ResponseError, match="NOACK"):
            client.set("key", "unconfirmed")
        assert_refused(source, tmp_path / "unconfirmed", "confirmed by 0 of 1", timeout_s=STOPPED_TIMEOUT_S)
    assert b"unconfirmed" in back_up(source, tmp_path / "confirmed")
    with pytest.raises(StaleDataError, match="its replication history changed"):
        FreshnessVerifier(ClientOptions()).check_copied_position(source, Position("0" * 40, 0))


def test_confirmed_data_is_backed_up_while_the_replica_is_down(cluster: LocalCluster, tmp_path: Path) -> None:
    primary, replica = sorted(cluster.status().nodes, key=lambda node: node.role != "primary")
    source = Address("127.0.0.1", primary.port)
    assert replica.pid is not None
    with redis.Redis(*source) as client:
        client.set("key", "confirmed-earlier")
        with suspended(replica.pid, must_survive=True):
            assert client.client_kill_filter(_type="replica") == 1
            assert b"confirmed-earlier" in back_up(source, tmp_path / "alone", timeout_s=STOPPED_TIMEOUT_S)
        wait_until(lambda: client.wait(1, 100) == 1, "the replica's reconnect")


def test_restore_reports_writes_that_were_not_confirmed(cluster: LocalCluster, tmp_path: Path) -> None:
    primary, replica = sorted(cluster.status().nodes, key=lambda node: node.role != "primary")
    assert replica.pid is not None
    with redis.Redis(port=primary.port) as client:
        client.flushall()
        client.mset({"{a}1": "old", "{a}2": "old"})
        # This user cannot run the initial check for writes, so its restore fails only at the keys.
        client.execute_command("ACL SETUSER unchecked on >secret ~* &* +@all -del")
    back_up(Address("127.0.0.1", primary.port), tmp_path / "backup")
    with short_ack_timeout(primary.port), suspended(replica.pid, must_survive=True):
        restore = ["restore", str(tmp_path / "backup"), "--replace", "--to"]
        refused = run_command([*restore, f"redis://127.0.0.1:{primary.port}"], timeout_s=60)
        done = run_command([*restore, f"redis://unchecked:secret@127.0.0.1:{primary.port}"], timeout_s=60)
    with redis.Redis(port=primary.port) as client:
        client.acl_deluser("unchecked")
        client.acl_log_reset()
    assert (refused.returncode, done.returncode) == (1, 1)
    assert re.search("does not accept writes .*nothing was restored", refused.stderr)
    assert "2 keys may have been written without confirmation" in done.stderr
    assert "nothing was restored" not in done.stderr


def test_backup_needs_only_the_documented_permissions(cluster: LocalCluster, tmp_path: Path) -> None:
    [rules] = re.findall(r"^\+ping .*", (CHECKOUT / "docs/guides/backup.md").read_text(), re.MULTILINE)
    source = f"redis://backup:secret@127.0.0.1:{cluster.address[1]}"
    for name, revoked, status in (("allowed", [], 0), ("denied", ["-cluster|countkeysinslot"], 1)):
        for node in cluster.status().nodes:
            with redis.Redis(port=node.port) as client:
                client.execute_command("ACL SETUSER backup on >secret", *rules.split(), *revoked)
        done = run_command(["backup", str(tmp_path / name), "--from", source], timeout_s=60)
        assert done.returncode == status, done.stderr
        assert ("only the keyspace at" in done.stderr) == (status == 0)
    assert "NOPERM" in done.stderr
    with redis.Redis(*cluster.address) as client:
        # One attempt queries each slot once.
        assert sum(entry["count"] for entry in client.acl_log()) < 2 * 16_384


class OnFollow(PlainProgress):
    """Runs an action once the import is replicating from its source, then starts the cut-over."""

    def __init__(self, action: Callable[[], object]) -> None:
        super().__init__()
        self._action = action
        self.cut_over = trio.Event()

    def report(self, text: str) -> None:
        if "replicating from the source" in text:
            self._action()
            self.cut_over.set()


async def test_cut_over_fails_if_the_source_has_been_demoted(start: Start, cluster: LocalCluster) -> None:
    source = start()
    new_primary = replica_of(source, start)

    def switch_over() -> None:
        # The import is a replica too, and must not be chosen.
        source.execute_command("FAILOVER", "TO", *address_of(new_primary))
        wait_until(lambda: source.info().get("master_link_status") == "up", "the switchover")
        assert new_primary.info()["role"] == "master"

    progress, plan = OnFollow(switch_over), ImportPlan(follow=True, replace=True)
    async with AsyncCluster(*address_of(source)) as old, AsyncCluster(*cluster.address) as new:
        with no_retries(), pytest.RaisesGroup(pytest.RaisesExc(StaleDataError, match="no longer a primary")):
            await Import(old, new, plan, progress, progress.cut_over).run()


def test_single_host_backup_needs_no_supervisor_or_bus(command_line: CommandLine) -> None:
    ports = ("--port", str(free_port()), "--plain-port", str(free_port()))
    command_line.succeed("up", "--detach", "--nodes", "1", "--replicas", "0", *ports)
    bus = command_line.bus
    command_line.kill_supervisor()
    assert bus.send_signal(signal.SIGKILL)
    command_line.succeed("backup", str(command_line.path.with_name("backup")))
