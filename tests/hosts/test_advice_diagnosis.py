"""The diagnosis table: every host names the real cause first, names no false one, and has a working remedy.

Most tests share one cluster, which is healthy again after each of them.
"""

import json
import os
import signal
import socket
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import repeat
from pathlib import Path

import attrs
import pytest
import redis
from hosts.checklist import APPLICATION_LOGIN, PASSWORD
from hosts.diagnosis import METRICS_PORT, DiagnosedCluster
from hosts.machines import BUS_PORT, PORT, Host, blocked_replication, lan_or_skip, primary_host
from hosts.runbook import CACHE_PORT, REDIS_PORT
from support.advice import follow_advice, wait_for_report
from support.command_line import CommandLine
from support.machine_memory import RESERVE_MIB, MachineMemory
from support.programs import require_program
from support.waiting import wait_until

from pycluster.chaos.disks import fill_disk, mounted_tmpfs
from pycluster.chaos.hosts import power_cut
from pycluster.chaos.namespaces import run_ip_commands
from pycluster.supervisor.processes.process import kill_all

SILENT, FIREWALL, RECOVER = "not responding", "firewall", "recover --lost"

pytestmark = pytest.mark.timeout(600)


def run_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DiagnosedCluster]:
    with ExitStack() as stack:
        lan = stack.enter_context(lan_or_skip(4))
        cluster = DiagnosedCluster(lan, tmp_path_factory.mktemp("causes"))
        stack.enter_context(mounted_tmpfs(cluster.faulty.folder, 128 << 20))
        for machine in lan.machines:
            stack.callback(machine.kill_all)
        cluster.start()
        yield cluster


@pytest.fixture(scope="module")
def shared_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DiagnosedCluster]:
    yield from run_cluster(tmp_path_factory)


@pytest.fixture
def own_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DiagnosedCluster]:
    """A cluster for a reboot, after which the other tests could not use the recorded process IDs."""
    yield from run_cluster(tmp_path_factory)


@pytest.fixture
def cluster(shared_cluster: DiagnosedCluster) -> Iterator[DiagnosedCluster]:
    yield shared_cluster
    shared_cluster.expect_healthy()


@pytest.fixture
def without_watchdogs(cluster: DiagnosedCluster) -> Iterator[None]:
    """Keep the faulty host from ending a suspension by itself."""
    cluster.faulty.cli.succeed("up", "--cluster-node-timeout", "600000")
    yield
    cluster.faulty.cli.succeed("up", "--cluster-node-timeout", "2000")


@contextmanager
def leaked_connections(host: Host, port: int) -> Iterator[None]:
    """Keep as many connections open as the port accepts."""
    with ExitStack() as stack:
        with host.machine.in_namespace():
            reply = b"+OK\r\n"
            while reply == b"+OK\r\n":
                connection = stack.enter_context(socket.create_connection((host.machine.address, port), 30))
                connection.sendall("AUTH {username} {password}\r\n".format(**APPLICATION_LOGIN).encode())
                reply = connection.recv(100)
        assert b"max number of clients" in reply
        yield


def fetch(host: Host, path: str) -> str:
    return host.fetch(METRICS_PORT, path, f"default:{PASSWORD}", is_local=path == "/ready")[1]


@pytest.mark.extended
@pytest.mark.parametrize("port", [PORT, REDIS_PORT, CACHE_PORT])
def test_maxclients_is_reached(cluster: DiagnosedCluster, port: int) -> None:
    cluster.faulty.cli.succeed("config", "set", "maxclients", "20")
    with leaked_connections(cluster.faulty, port):
        url = f"redis://:{PASSWORD}@{cluster.faulty.machine.address}:{port}"
        assert "max number of clients" in cluster.faulty.cli.shell(
            f"pycluster cli --url {url} PING", status=1
        )
        cluster.apply(cluster.expect(rf"client-limit .*maxclients \(20\); new clients of port {port}"))
        cluster.expect_healthy()
    cluster.faulty.cli.succeed("config", "set", "maxclients", "10000")


@pytest.mark.extended
def test_file_descriptors_run_out(cluster: DiagnosedCluster) -> None:
    cli = cluster.faulty.cli
    cli.succeed("down")
    CommandLine(cli.path, (*cli.command_prefix, "prlimit", "--nofile=400")).succeed("up", "--detach")
    with leaked_connections(cluster.faulty, CACHE_PORT):
        cluster.apply(cluster.expect("client-limit .*open file limit.*ulimit"))


def test_proxy_crashes(cluster: DiagnosedCluster) -> None:
    cluster.faulty.cli.proxy.send_signal(signal.SIGABRT)
    finding = cluster.expect(f"proxy-crash .*SIGABRT.*lost all clients; clients of port {REDIS_PORT}")
    assert [host.cli.status()["state"] for host in cluster.hosts] == ["degraded"] * 3
    wait_until(
        lambda: 'pycluster_findings{kind="proxy-crash"' in fetch(cluster.hosts[1], "/metrics"), "the metric"
    )
    cluster.apply(finding)


@pytest.mark.extended
def test_node_is_killed_by_an_unknown_sender(cluster: DiagnosedCluster) -> None:
    cluster.faulty_node.send_signal(signal.SIGKILL)
    cluster.expect(f"killed .*{PORT}: .*the sender is unknown")
    cluster.faulty.cli.succeed("restart", str(PORT))


@pytest.mark.extended
@pytest.mark.usefixtures("without_watchdogs")
def test_node_is_suspended(cluster: DiagnosedCluster) -> None:
    cluster.faulty_node.send_signal(signal.SIGSTOP)
    cluster.apply(cluster.expect(f"silent .*{PORT}: .*suspended.*kill -CONT", words=[SILENT]))


@pytest.mark.extended
@pytest.mark.usefixtures("without_watchdogs")
def test_proxy_is_suspended(cluster: DiagnosedCluster) -> None:
    cluster.faulty.cli.proxy.send_signal(signal.SIGSTOP)
    cluster.apply(cluster.expect("proxy .*suspended.*kill -CONT"))


@pytest.mark.extended
def test_supervisor_is_suspended(cluster: DiagnosedCluster) -> None:
    cluster.faulty.cli.supervisor.send_signal(signal.SIGSTOP)
    cluster.apply(cluster.expect("supervisor .*suspended"))


@pytest.mark.extended
def test_supervisor_is_dead(cluster: DiagnosedCluster) -> None:
    cluster.faulty.cli.kill_supervisor()
    cluster.apply(cluster.expect("supervisor .*not running"))


@pytest.mark.extended
def test_script_never_ends(cluster: DiagnosedCluster) -> None:
    require_program("redis-cli")
    node = cluster.faulty.node()
    node.config_set("busy-reply-threshold", 10)
    node.connection_pool.get_connection().send_command("EVAL_RO", "while true do end", 0)
    cluster.apply(cluster.expect(f"silent .*{PORT}: .*BUSY.*abort the running script", words=[SILENT]))


@pytest.mark.extended
def test_replica_differs(cluster: DiagnosedCluster) -> None:
    primary = primary_host(cluster.hosts)
    others = [each for each in cluster.hosts if each != primary]
    node, replica = primary.node(), others[0].node()
    node.set("key", "value")
    assert node.wait(2, 0) == 2
    replica.config_set("replica-read-only", "no")
    replica.flushall()
    replica.config_set("replica-read-only", "yes")
    for host in cluster.hosts:
        report = wait_for_report(host.cli, "doctor", lambda output: "a key count of 0" in output)
        assert report.count("its data differs") == 1
        assert host == others[0] or f"restart {PORT} --resync` on {others[0].machine.address}" in report
    follow_advice(others[0].cli, "its data differs")
    wait_until(lambda: others[0].node().dbsize() == node.dbsize(), "the full sync")


@pytest.mark.extended
def test_memory_is_full(cluster: DiagnosedCluster) -> None:
    host = primary_host(cluster.hosts)
    host.cli.succeed("config", "set", "maxmemory", "16mb")
    node = host.node()
    with pytest.raises(redis.OutOfMemoryError):
        list(map(node.set, range(2_000), repeat("x" * 20_000)))
    cluster.expect("trouble .*refuses? writes.*noeviction.*writes of 100 % of the sharded keys")
    follow_advice(host.cli, "noeviction")
    assert node.set("key", "x" * 1_000_000)
    node.flushall()


@pytest.mark.extended
def test_disk_is_full(cluster: DiagnosedCluster) -> None:
    fill_disk(filler := cluster.faulty.folder / "filler")
    try:
        # The writes must exceed the space that the AOF has allocated ahead.
        for _ in range(10):
            primary_host(cluster.hosts).set_once_writable("key", "x" * 1_000_000)
        cluster.expect("disk .*no space left.*free space")
    finally:
        filler.unlink()


@pytest.mark.extended
def test_disk_is_slow(cluster: DiagnosedCluster) -> None:
    pid = cluster.faulty_node.pid
    threads = [
        f"--attach={each.name}" for each in Path(f"/proc/{pid}/task").iterdir() if each.name != str(pid)
    ]
    delay = ["--trace=fsync,fdatasync", "--inject=fsync,fdatasync:delay_enter=300s"]
    with subprocess.Popen([require_program("strace"), *threads, *delay], stderr=subprocess.DEVNULL) as tracer:
        try:
            primary, replica = primary_host(cluster.hosts).node(), cluster.faulty.node()
            wait_until(
                lambda: bool(primary.incr("count") and replica.info()["aof_pending_bio_fsync"]), "an fsync"
            )
            cluster.expect(f"(slow|stalled)-disk .*fsync of .*{PORT}.* has taken [0-9.]+ s")
        finally:
            tracer.kill()


@pytest.mark.extended
def test_full_sync_is_stuck_on_a_read_only_disk(cluster: DiagnosedCluster, tmp_path: Path) -> None:
    # A replica never stores a full sync on a tmpfs, which the usual host has.
    host = next(each for each in cluster.hosts[:2] if each != primary_host(cluster.hosts))
    cli, memory, primary = host.cli, MachineMemory(tmp_path), primary_host(cluster.hosts).node()
    cli.succeed("config", "set", "maxmemory", "64mb")
    cli.succeed("down")
    CommandLine(cli.path, (*cli.command_prefix, *memory.wrap([]))).succeed("up", "--detach")

    def write(count: int) -> None:
        for number in range(count):
            primary.set(number % 120, os.urandom(100_000))

    write(120)
    wait_until(lambda: primary.wait(2, 1_000) == 2, "the replicas")
    # With spare memory, the replica would not need its disk.
    memory.set_available(RESERVE_MIB + 1)
    folder = cli.directory.node_directory(cli.config.find_node(str(PORT)))
    subprocess.run([require_program("chattr"), "+i", folder], check=True)
    try:
        with blocked_replication([host], primary_host(cluster.hosts)):
            primary.client_kill_filter(_type="replica")
            write(2 * primary.info()["repl_backlog_size"] // 100_000)
        cluster.expect(f"disk .*{PORT}: .*full sync.*not permitted.*writable.*do not restart")
    finally:
        subprocess.run(["chattr", "-i", folder], check=True)
    cluster.expect_healthy()
    memory.set_available(8 * RESERVE_MIB)
    primary.flushall()


@pytest.mark.extended
def test_bus_port_is_blocked(cluster: DiagnosedCluster) -> None:
    with ExitStack() as stack:
        for side in ("sport", "dport"):
            rule = f"ipproto tcp {side} {BUS_PORT} blackhole"
            run_ip_commands(cluster.faulty.machine, f"rule add {rule}")
            stack.callback(run_ip_commands, cluster.faulty.machine, f"rule del {rule}")
        cluster.expect(
            f"bus-port .*allow connections to \\S+:{BUS_PORT}",
            symptoms="quorum",
            words=[FIREWALL],
        )


@pytest.mark.extended
def test_node_port_is_blocked(cluster: DiagnosedCluster) -> None:
    primary = primary_host(cluster.hosts)
    with blocked_replication([cluster.faulty], primary):
        primary.set_once_writable("key", "value")
        cause = f"(silent|replication) .*allow connections .*to {primary.machine.address}:70"
        cluster.expect(cause, words=[FIREWALL, SILENT])


@pytest.mark.extended
def test_certificate_has_expired(cluster: DiagnosedCluster) -> None:
    host = cluster.faulty
    host.cli.succeed("down")
    cluster.authority.issue(host.machine.address, days=0)
    host.cli.succeed("up", "--detach")
    cluster.expect("certificate .*expired", symptoms="quorum")
    cluster.authority.issue(host.machine.address)


@pytest.mark.extended
def test_host_has_a_wrong_secret(cluster: DiagnosedCluster) -> None:
    cli = cluster.faulty.cli

    def restart_with(secret: str) -> None:
        cli.succeed("down")
        cli.directory.write_config(attrs.evolve(cli.config, bus_secret=secret))
        cli.succeed("up", "--detach")

    secret = cli.config.bus_secret
    restart_with(secret[::-1])
    cluster.expect("secret .*restore bus_secret", symptoms="quorum", words=["secret"])
    restart_with(secret)


@pytest.mark.extended
def test_follower_has_stopped(cluster: DiagnosedCluster) -> None:
    node = primary_host(cluster.hosts).node()
    then_ms = 1_000 * (node.time()[0] - 100)
    report = {"database": "shop", "host": "web", "pid": 7, "state": "stopped", "detail": ""}
    counts = {"reported_ms": then_ms, "as_of_ms": then_ms, "changed_rows": 0, "generations": 0}
    node.hset("cdc:followers", "shop/1", json.dumps(report | counts))
    cluster.expect("follower database shop: not followed")
    follow_advice(cluster.faulty.cli, "follow --forget shop")


@pytest.mark.extended
def test_node_has_lost_its_bus(cluster: DiagnosedCluster) -> None:
    host, node = cluster.faulty, cluster.faulty_node
    host.cli.kill_supervisor()
    kill_all([each for each in host.machine.processes() if each != node])
    # The node keeps its files, but not the path of its bus.
    moved = host.cli.path.rename(host.folder / "moved")
    host.cli.path.mkdir()
    (host.cli.path / "nodes").symlink_to(moved / "nodes")
    cluster.hosts[-1] = host.with_cli(attrs.evolve(host.cli, path=moved))
    cluster.faulty.cli.succeed("up", "--detach")
    # Without a lease, the host's other replica cannot sync, which is reported after a while.
    symptoms = f"quorum .*no write lease.*restart {PORT}|replication .*waiting for a lease"
    finding = cluster.expect(f"bus-link .*{PORT}: .*wrong primary", symptoms=symptoms)
    assert "ok" not in [each.cli.status()["state"] for each in cluster.hosts]
    cluster.apply(finding)


@pytest.mark.extended
def test_host_is_down(cluster: DiagnosedCluster) -> None:
    cluster.faulty.machine.kill_all()
    cluster.expect(
        f"host-away .*{cluster.faulty.machine.address}.*loses the writes",
        words=[RECOVER],
        hosts=cluster.hosts[:2],
    )
    cluster.faulty.cli.succeed("up", "--detach")


@pytest.mark.extended
def test_last_primary_does_not_return_from_a_power_cut(own_cluster: DiagnosedCluster) -> None:
    cluster = own_cluster
    missing = primary_host(cluster.hosts, REDIS_PORT)
    others = [each for each in cluster.hosts if each != missing]
    assert missing.connect(REDIS_PORT).set("key", "value")
    power_cut(*cluster.hosts)
    with ThreadPoolExecutor() as pool:
        for output in pool.map(lambda host: host.cli.succeed("up", "--detach"), others):
            assert f"reads and writes of port {REDIS_PORT}" in output
    cause = (
        f"host-away .*{missing.machine.address}.*reads and writes of port {REDIS_PORT}.*overwritten values"
    )
    cluster.expect(cause, symptoms="waits", words=[RECOVER], hosts=others)
    for host in others:
        assert REDIS_PORT in [each["plain_port"] for each in host.cli.status()["waits"]]
    wait_until(lambda: f"port {REDIS_PORT}: cannot accept" in fetch(cluster.hosts[1], "/ready"), "the reason")
    # No host can serve the waiting shard, so it is no reason to avoid this host.
    wait_until(lambda: fetch(cluster.hosts[1], "/ready").startswith("ready"), "readiness")
    missing.cli.succeed("up", "--detach")
    cluster.expect_healthy()
