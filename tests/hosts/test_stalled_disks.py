"""A frozen file system delays only what needs the disk. Unlike a preloaded library, it stalls page faults."""

import signal
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import Any

import pytest
from hosts.machines import PORT, Host, wait_for_replicas, wait_for_voters
from support.command_line import CommandLine
from support.processes import live_process
from support.waiting import wait_until

from pycluster.chaos.disks import DiskImage
from pycluster.chaos.matrix.deployments import probe_capabilities
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.shared_state.restarts import RESTARTS_FILE_NAME
from pycluster.supervisor.directory.bus_state import lease_error
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.processes.process import STOP_TIMEOUT_MS

REDIS_PORT, CACHE_PORT, PLAIN_PORT, MEMCACHED_PORT = 6379, 6380, 6381, 11211
OPTIONS = (
    *("--redis-port", str(REDIS_PORT), "--cache-port", str(CACHE_PORT)),
    *("--plain-port", str(PLAIN_PORT), "--memcached-port", str(MEMCACHED_PORT)),
    *("--save", "", "--placement", "manual"),
)
STALL_S = 8.0
"""Four default node timeouts."""
STALLED_START = "its start waits for the disk"

pytestmark = pytest.mark.extended("freezes a disk image for several node timeouts")


@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_single_host_serves_while_its_disk_stalls(hosts: tuple[Host, ...], appendonly: str) -> None:
    def scenario(hosts: Sequence[Host], disks: Sequence[DiskImage]) -> None:
        [host], [disk] = hosts, disks
        host.up("--nodes", "2", "--replicas", "1", "--appendonly", appendonly, *OPTIONS)
        wait_for_replicas(host, 1)
        pids = host.cli.pids()
        with disk.frozen():
            # The bus now has a state write pending, and three processes have something to log.
            replica = _kill_replica(host)
            _assert_serving(hosts, STALL_S, has_aof=appendonly == "yes")
            status = host.cli.complete_status()
            assert status["supervisor_pid"] == host.cli.supervisor.pid
        wait_until(lambda: host.cli.pids()[replica] not in (None, pids[replica]), "the replica's restart")
        wait_for_replicas(host, 1)
        assert host.cli.pids() | {replica: 0} == pids | {replica: 0}
        assert f"{replica} exited" in host.cli.directory.supervisor_log.read_text()
        assert (host.cli.path / RESTARTS_FILE_NAME).read_text().count("\n") == 1

    _run_on_images(hosts[:1], scenario)


@pytest.mark.parametrize(("frozen_count", "appendonly"), [(1, "no"), (3, "no"), (3, "yes")])
def test_hosts_keep_their_leases_while_disks_stall(
    hosts: tuple[Host, ...], frozen_count: int, appendonly: str
) -> None:
    def scenario(hosts: Sequence[Host], disks: Sequence[DiskImage]) -> None:
        first, second, third = hosts
        first.up("--nodes", "1", "--replicas", "0", "--appendonly", appendonly, *OPTIONS)
        second.join(first)
        third.join(first)
        wait_for_voters(first, 3)
        wait_for_replicas(first, 2)
        pids = first.cli.pids()
        with ExitStack() as stack:
            for disk in disks[:frozen_count]:
                stack.enter_context(disk.frozen())
            # The coordinator proposes a map that the frozen voters cannot save.
            replica = _kill_replica(third)
            _assert_serving([first, second], STALL_S, has_aof=appendonly == "yes")
            assert first.cli.complete_status()["supervisor_pid"] == first.cli.supervisor.pid
            wait_until(lambda: all(lease_error(each.cli.directory) is None for each in hosts), "the leases")
        wait_for_replicas(first, 2)
        assert first.cli.pids() | {replica: 0} == pids | {replica: 0}

    _run_on_images(hosts, scenario)


def test_host_with_a_stalled_disk_diagnoses_the_current_map(hosts: tuple[Host, ...]) -> None:
    def scenario(hosts: Sequence[Host], disks: Sequence[DiskImage]) -> None:
        first, second, third = hosts
        first.up("--nodes", "1", "--replicas", "0", *OPTIONS)
        second.join(first)
        third.join(first)
        wait_for_voters(first, 3)
        wait_for_replicas(first, 2)
        second.cli.wait_until_healthy()

        def primary_ids() -> set[str]:
            state = HostState(first.cli.directory, first.cli.config).state
            assert state is not None
            return {each.primary_id for each in state.committed_map.shards}

        with disks[0].frozen(), second.node(0) as replica:
            replica.execute_command("CLUSTER", "FAILOVER")
            promoted = second.cli.config.sharded_nodes[0].node_id
            wait_until(lambda: promoted in primary_ids(), "the new primary in the stalled host's diagnosis")

    _run_on_images(hosts, scenario)


@pytest.mark.parametrize("is_logging", [False, True], ids=["starting", "exiting"])
def test_status_reports_restarts_that_wait_for_the_disk(hosts: tuple[Host, ...], is_logging: bool) -> None:
    def scenario(hosts: Sequence[Host], disks: Sequence[DiskImage]) -> None:
        [host], [disk] = hosts, disks
        host.up("--nodes", "2", "--replicas", "1", "--appendonly", "no", *OPTIONS)
        wait_for_replicas(host, 1)
        proxy = host.cli.proxy
        with disk.frozen():
            replica = _kill_replica(host, is_logging=is_logging)
            assert proxy.send_signal(signal.SIGKILL)
            expected = (f"proxy: {STALLED_START}", f"{replica}: not responding ({STALLED_START})")

            def are_reported() -> bool:
                output = host.cli.run("status").stdout
                return all(each in output for each in expected)

            wait_until(are_reported, "the stalled starts in `status`")
        wait_for_replicas(host, 1)
        assert host.client(REDIS_PORT).ping()
        assert STALLED_START not in host.cli.run("status").stdout

    _run_on_images(hosts[:1], scenario)


def test_crashed_primary_is_replaced_while_its_log_thread_is_blocked(hosts: tuple[Host, ...]) -> None:
    def scenario(hosts: Sequence[Host], disks: Sequence[DiskImage]) -> None:
        first, second, third = hosts
        first.up("--nodes", "1", "--replicas", "0", "--appendonly", "no", *OPTIONS)
        second.join(first)
        third.join(first)
        wait_for_voters(first, 3)
        wait_for_replicas(first, 2)
        with disks[0].frozen():
            with first.node(0) as primary:
                assert primary.set("key", 1)
                assert primary.wait(2, 0) == 2
                process = live_process(primary.info()["process_id"])
                _block_log_thread(primary, process)
            assert process.send_signal(signal.SIGKILL)
            wait_until(lambda: _is_primary(second) or _is_primary(third), "the failover")
            assert second.client(CACHE_PORT).incr("key") == 2
            assert process.is_alive()
        wait_for_replicas(first, 2)

    _run_on_images(hosts, scenario)


def _is_primary(host: Host) -> bool:
    with host.node(0) as node:
        return bool(node.info()["role"] == "master")


def _block_log_thread(node: Any, process: ProcessIdentity) -> None:
    """Make a node on a frozen disk log a line. Its process then cannot exit until the thaw."""
    node.config_rewrite()
    wait_until(process.has_thread_in_disk_wait, "a blocked write to the log")


def test_down_on_a_stalled_host_switches_over_without_waiting_for_the_proxy(hosts: tuple[Host, ...]) -> None:
    def scenario(hosts: Sequence[Host], disks: Sequence[DiskImage]) -> None:
        first, second, third = hosts
        first.up("--nodes", "1", "--replicas", "0", *OPTIONS)
        second.join(first)
        third.join(first)
        wait_for_voters(first, 3)
        wait_for_replicas(first, 2)
        proxy = HostState(first.cli.directory, first.cli.config).proxy
        assert proxy is not None
        with ThreadPoolExecutor(1) as thread, disks[0].frozen(), second.node(0) as a, third.node(0) as b:
            down, started_s = thread.submit(first.cli.run, "down"), time.monotonic()
            wait_until(lambda: "master" in (a.info()["role"], b.info()["role"]), "the switchover")
            assert time.monotonic() - started_s < STOP_TIMEOUT_MS / 1_000
            assert proxy.is_alive()
        assert down.result().returncode == 0, down.result()

    _run_on_images(hosts, scenario)


def _run_on_images(
    hosts: Sequence[Host], scenario: Callable[[Sequence[Host], Sequence[DiskImage]], None]
) -> None:
    """Run `scenario` with each host's directory on its own disk image."""

    def run() -> None:
        if problem := probe_capabilities(single_host=True).no_images:
            pytest.skip(problem)
        with ExitStack() as stack:
            disks, moved = [], []
            for host in hosts:
                disks.append(stack.enter_context(DiskImage(host.cli.path, "ext4")))
                stack.callback(host.machine.kill_all)
                # `env` prevents a fork of the preloaded CLI, which would not see the mount.
                cli = CommandLine(host.cli.path / "data", ("env", *host.cli.command_prefix))
                moved.append(host.with_cli(cli))
            scenario(moved, disks)

    # The thread stays in the private mount namespace.
    with ThreadPoolExecutor(1) as thread:
        thread.submit(run).result()


def _kill_replica(host: Host, *, is_logging: bool = False) -> str:
    """Kill the host's replica of the sharded keyspace, and return its name.

    With `is_logging`, one of its threads first blocks on the frozen disk, so that the process cannot exit.
    """
    for index, plan in enumerate(host.cli.config.sharded_nodes):
        with host.node(index) as node:
            info = node.info()
        if info["role"] == "slave":
            process = live_process(info["process_id"])
            if is_logging:
                with host.node(index) as node:
                    _block_log_thread(node, process)
            assert process.send_signal(signal.SIGKILL)
            return plan.name
    raise AssertionError("the host has no replica")


def _assert_serving(hosts: Sequence[Host], duration_s: float, *, has_aof: bool = False) -> None:
    """Write at every kind of port, over new connections. The first host has the primaries.

    With an AOF, a Redis port's writes wait for the disk, so only its reads continue.
    """
    ports = (CACHE_PORT, PLAIN_PORT) if has_aof else (REDIS_PORT, CACHE_PORT, PLAIN_PORT)
    clients: list[Any] = [hosts[0].client(PORT)]
    clients += [host.client(port) for host in hosts for port in ports]
    end_s, count = time.monotonic() + duration_s, 0
    while time.monotonic() < end_s:
        count += 1
        for index, client in enumerate(clients):
            assert client.incr(f"key:{index}") == count
            client.connection_pool.disconnect()
        for host in hosts:
            _assert_memcached_serving(host)
            with host.client(REDIS_PORT) as reader:
                assert reader.get("missing") is None
        time.sleep(0.2)


def _assert_memcached_serving(host: Host) -> None:
    # The first `set` logs in, if a login is needed.
    login = "{username} {password}".format_map({"username": "default"} | host.setup.login()).encode()
    with host.open_socket(MEMCACHED_PORT) as connection:
        for value in (login, b"value"):
            connection.sendall(b"set key 0 0 %d\r\n%b\r\n" % (len(value), value))
            assert connection.recv(100) == b"STORED\r\n"
