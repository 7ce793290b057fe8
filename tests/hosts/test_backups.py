"""Backup, import and restore on three hosts: a tool reads current data, or fails."""

import signal
import socket
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest
import redis
from hosts.checklist import PASSWORD
from hosts.machines import PORT, Host, wait_for_placement, wait_for_replicas, wait_for_voters
from support.command_line import COMMAND_TIMEOUT_S, CommandLine, pycluster
from support.waiting import wait_until

from pycluster.chaos.hosts import primary_host_ids
from pycluster.chaos.namespaces import Lan
from pycluster.supervisor.diagnostics.hosts import lease_problem
from pycluster.transfer.backup.manifest import Manifest

PLAIN_PORT, NEW_PORT = 6379, 6380
DUMPS = [f"port-{PLAIN_PORT}.rdb", "slots-0-16383.rdb"]


@pytest.fixture
def outside(lan: Lan, hosts: tuple[Host, ...], tmp_path: Path) -> Iterator[Host]:
    """The fourth machine, which is not part of the cluster and reaches all hosts."""
    machine = lan.machines[3]
    host = Host(machine, tmp_path / "outside", hosts[0].setup)
    yield host
    host.cli.run("down")


def start(hosts: tuple[Host, ...], consistency: str) -> None:
    """Start one shard with slots and one behind a plain port. The first host has both primaries."""
    first, *others = hosts
    first.up("--nodes", "1", "--replicas", "0", "--consistency", consistency, "--plain-port", str(PLAIN_PORT))
    for host in others:
        host.join(first)
    wait_for_voters(first, 3)
    wait_for_replicas(first, 2)


def set_everywhere(host: Host, value: str) -> bool:
    """Write a key to both shards through `host`; returns False while that fails."""

    def write() -> None:
        with redis.RedisCluster(host.machine.address, PORT, socket_timeout=2, **host.redis_options) as client:
            client.set("key", value)
        with host.connect(PLAIN_PORT) as client:
            client.set("key", value)

    try:
        host.setup.client_machine.run(write)
    except redis.RedisError, redis.exceptions.RedisClusterException:
        return False
    return True


def dumps_with(folder: Path, value: str) -> list[str]:
    return sorted(path.name for path in folder.glob("*.rdb") if value.encode() in path.read_bytes())


@contextmanager
def first_host_partitioned(lan: Lan, hosts: tuple[Host, ...]) -> Iterator[None]:
    """Partition the first host from the other two, which take over and accept newer writes."""
    lost, survivor, _third = hosts
    others = [host.machine for host in hosts[1:]]
    with lan.drop_packets([lost.machine], others), lan.drop_packets(others, [lost.machine]):
        wait_until(
            lambda: lost.host_id not in primary_host_ids(survivor.cluster_map), "the failover of both shards"
        )
        wait_until(lambda: set_everywhere(survivor, "after-the-cut"), "writes to the new primaries")
        yield


@pytest.mark.extended("tests/unit/supervisor/directory/test_isolation.py")
def test_container_without_the_lease_names_that_cause(hosts: tuple[Host, ...], tmp_path: Path) -> None:
    first, second, _third = hosts
    first.up("--nodes", "1", "--replicas", "0")
    second.join(first)
    wait_until(lambda: (second.cli.path / "lease").is_symlink(), "the lease page")
    own_memory = ("unshare", "--mount", "sh", "-c", 'mount -t tmpfs none /dev/shm && exec "$@"', "sh")
    other = CommandLine(second.cli.path, (*second.cli.command_prefix, *own_memory))
    for command in (["status"], ["backup", str(tmp_path / "backup")], ["restart", "--rolling"]):
        result = other.run(*command)
        assert (result.returncode, "runs with another /dev/shm" in result.stderr) == (1, True), result


def assert_all_refused(*commands: tuple[Host, list[str]]) -> None:
    with ThreadPoolExecutor(len(commands)) as pool:
        for result in pool.map(lambda each: each[0].cli.run(*each[1]), commands):
            assert (result.returncode, result.stdout) == (1, ""), result
            assert "may have stale data" in result.stderr
            assert "reaches fewer than 2 of the 3 voting hosts" in result.stderr


def url(host: Host, port: int) -> str:
    return f"rediss://:{PASSWORD}@{host.machine.address}:{port}?ssl_ca_certs={host.cli.path}/tls/ca.crt"


def backup_commands(lost: Host, outside: Host, folder: Path) -> list[tuple[Host, list[str]]]:
    """Return each way to back up a host: locally, and by URL from a machine that reaches all hosts."""
    return [
        (lost, ["backup", str(folder / "local")]),
        (lost, ["backup", "-"]),
        (outside, ["backup", str(folder / "slots"), "--from", url(lost, PORT)]),
        (outside, ["backup", str(folder / "plain"), "--from", url(lost, PLAIN_PORT)]),
    ]


@pytest.mark.extended("test_no_tool_reads_from_a_partitioned_host_in_eventual_mode")
def test_partitioned_host_is_not_backed_up_in_acknowledged_mode(
    lan: Lan, hosts: tuple[Host, ...], outside: Host, tmp_path: Path
) -> None:
    start(hosts, "acknowledged")
    lost, survivor, _third = hosts
    folder = tmp_path / "backups"
    with first_host_partitioned(lan, hosts):
        assert_all_refused(*backup_commands(lost, outside, folder))
        survivor.cli.succeed("backup", str(folder / "majority"))
    assert [path.name for path in folder.iterdir()] == ["majority"]
    assert dumps_with(folder / "majority", "after-the-cut") == DUMPS


@pytest.mark.extended
def test_no_tool_reads_from_a_partitioned_host_in_eventual_mode(
    lan: Lan, hosts: tuple[Host, ...], outside: Host, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    start(hosts, "eventual")
    outside.up("--nodes", "1", "--replicas", "0", "--plain-port", str(PLAIN_PORT))
    lost, survivor, _third = hosts
    folder, address = tmp_path / "backups", lost.machine.address
    lost.cli.succeed("backup", str(folder / "healthy"))
    obstacle = lost.machine.run(socket.socket)
    request.addfinalizer(obstacle.close)
    obstacle.bind((address, NEW_PORT))
    with first_host_partitioned(lan, hosts):
        assert_all_refused(
            *backup_commands(lost, outside, folder),
            (outside, ["import", url(lost, PORT)]),
            (outside, ["import", url(lost, PLAIN_PORT), "--plain-port", str(PLAIN_PORT)]),
            (lost, ["restore", str(folder / "healthy"), "--dry-run"]),
        )
        assert [path.name for path in folder.iterdir()] == ["healthy"]
        # The partitioned host misses the creation of this shard, and cannot open its port when it returns.
        survivor.cli.succeed("up", "--plain-port", f"{NEW_PORT},maxmemory=50mb")
        survivor.connect(NEW_PORT).set("key", "after-the-cut")
    wait_until(lambda: len(lost.cluster_map.shards) == 3, "the new shard in the cluster map")
    wait_until(lambda: not lease_problem(lost.cli.directory), "a new lease")
    assert NEW_PORT not in lost.cli.config.plain_ports
    lost.cli.succeed("backup", str(folder / "healed"))
    assert dumps_with(folder / "healed", "after-the-cut") == sorted([*DUMPS, f"port-{NEW_PORT}.rdb"])
    manifest = Manifest.from_bytes((folder / "healed" / "backup.json").read_bytes())
    assert {each.plain_port: each.settings for each in manifest.data}[NEW_PORT] == {"maxmemory": "50mb"}


@pytest.mark.extended("the drain is slow, and `cluster/test_backup_faults.py` covers a removed node")
def test_backup_continues_after_its_source_host_is_removed(hosts: tuple[Host, ...], tmp_path: Path) -> None:
    first, second, _third = hosts
    first.up("--nodes", "2", "--placement", "auto", "--replicas", "1", "--redis-port", str(PLAIN_PORT))
    second.join(first)
    wait_for_replicas(first, 1)
    wait_for_placement(first, second)
    wait_until(lambda: set_everywhere(first, "before-the-removal"), "the first writes")
    [shard] = (each for each in first.cluster_map.shards if each.plain_port)
    is_first = first.cluster_map.members_by_id[shard.primary_id].host_id == first.host_id
    leaving, staying = (first, second) if is_first else (second, first)

    def delay_snapshots(seconds: int) -> None:
        for host in (first, second):
            for plan in host.cli.config.sharded_nodes:
                host.node(plan.port - PORT).config_set("rdb-key-save-delay", seconds * 1_000_000)

    delay_snapshots(600)
    args = ("backup", str(tmp_path / "backup"), "--dir", str(staying.cli.path))
    with subprocess.Popen([*staying.cli.command_prefix, *pycluster(), *args]) as backup:
        try:
            wait_until(lambda: any(tmp_path.glob("backup.partial/files/*.rdb")), "the first snapshot")
            backup.send_signal(signal.SIGSTOP)
            delay_snapshots(0)
            staying.cli.succeed("remove-host", leaving.machine.address, "--force")
            leaving.machine.kill_all()
        finally:
            backup.send_signal(signal.SIGCONT)
        assert backup.wait(COMMAND_TIMEOUT_S) == 0
    dumps = dumps_with(tmp_path / "backup", "before-the-removal")
    assert {name.partition("-")[0] for name in dumps} == {"port", "slots"}
