"""The proxy process: its ports change while it runs, and no restart refuses or closes a connection."""

import ctypes
import json
import os
import signal
import socket
import threading
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import psutil
import pymemcache
import pytest
import redis
import trio
from support.command_line import CommandLine
from support.waiting import wait_until

from pycluster.node.proxy.spec import default_workers
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.configuration.cgroups import usable_cores_count
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.monitoring.connections.proxy_control import is_proxy_hung
from pycluster.supervisor.processes.process import kill_all

TIMEOUT_S = 60
NO_WATCHDOG = ("--cluster-node-timeout", "240000")
PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT = 17, 0x4206, 0x4207
WAIT_FOR_THREADS = 0x40000000


class Connection:
    """A client that never reconnects or retries."""

    def __init__(self, port: int) -> None:
        self._socket = socket.create_connection(("127.0.0.1", port), timeout=TIMEOUT_S)
        self._replies = self._socket.makefile("rb")

    def request(self, command: str) -> str:
        """Send a command that has a one-line reply. Return an empty string if the connection is closed."""
        try:
            self._socket.sendall(f"{command}\r\n".encode())
            return self._replies.readline().decode().strip()
        except BrokenPipeError, ConnectionResetError:
            return ""

    def __enter__(self) -> Connection:
        return self

    def __exit__(self, *_exception: object) -> None:
        self._replies.close()
        self._socket.close()


def request(port: int, command: str) -> str:
    with Connection(port) as connection:
        return connection.request(command)


def start(command_line: CommandLine, *args: str, replicas: int = 0) -> int:
    """Start two nodes with a proxy port, and return that port."""
    first, port = find_free_port_range(6), find_free_port_range(1)
    layout = ("--nodes", "2", "--replicas", str(replicas), "--port", str(first))
    output = command_line.succeed("up", "--detach", *layout, "--proxy-port", f"{port},timeout=30", *args)
    assert f"proxy     redis://127.0.0.1:{port} (all shards, timeout=30)" in output
    return port


@contextmanager
def counting(port: int) -> Iterator[list[int]]:
    """Increment a counter on one connection during the block. Yield the list of replies."""
    replies: list[int] = []
    is_done = threading.Event()

    def run() -> None:
        with Connection(port) as connection:
            while not is_done.is_set():
                reply = connection.request("INCR counter")
                assert reply.startswith(":")
                replies.append(int(reply.removeprefix(":")))

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(run)
        try:
            wait_until(lambda: bool(replies) or running.done(), "the first reply")
            yield replies
            count = len(replies)
            wait_until(lambda: len(replies) > count or running.done(), "another reply")
        finally:
            is_done.set()
        running.result()


@pytest.mark.extended
def test_ports_change_without_disconnecting_other_clients(command_line: CommandLine) -> None:
    port = start(command_line)
    plain, fronted, memcached = (find_free_port_range(1) for _ in range(3))
    pids, proxy = command_line.pids(), command_line.proxy
    with Connection(port) as client:
        assert client.request("SET key value") == "+OK"
        ports = ("--plain-port", str(plain), "--proxy-port", f"{fronted}={plain}")
        added = command_line.run("up", *ports, "--memcached-port", f"{memcached}=cluster")
        assert f"now serving redis://127.0.0.1:{fronted} (the data of port {plain})" in added.stderr
        assert (request(fronted, "INCR jobs"), request(plain, "INCR jobs")) == (":1", ":2")
        assert pymemcache.Client(("127.0.0.1", memcached), timeout=TIMEOUT_S).get("key") == b"value"
        with socket.create_server(("127.0.0.1", find_free_port_range(1))) as taken:
            refused = command_line.run("up", "--proxy-port", str(taken.getsockname()[1]))
        assert (refused.returncode, "is in use" in refused.stderr) == (2, True)
        closed = command_line.run("up", "--proxy-port", f"{fronted}=0", "--memcached-port", "0")
        assert closed.stderr == f"closed port {fronted}\nclosed port {memcached}\n"
        for each in (fronted, memcached):
            with pytest.raises(ConnectionRefusedError):
                Connection(each)
        assert client.request("EXISTS key") == ":1"
    assert command_line.proxy == proxy
    assert pids.items() <= command_line.pids().items()
    command_line.succeed("up", "--proxy-port", "0")
    assert not proxy.is_alive()
    assert "proxy_ports" not in command_line.directory.config_file.read_text()


@pytest.mark.extended
def test_changed_settings_reach_the_proxy(command_line: CommandLine) -> None:
    port = start(command_line)
    with Connection(port) as client:
        assert client.request("SELECT 15") == "+OK"
        command_line.succeed("up", "--proto-max-bulk-len", "1mb", "--tls")
        assert client.request("PING") == "+PONG"
    assert request(port, "*2\r\n$3\r\nGET\r\n$2000000").startswith("-ERR Protocol error: invalid bulk length")
    authority = str(command_line.directory.certificate_dir / "ca.crt")
    with redis.Redis("127.0.0.1", port, ssl=True, ssl_ca_certs=authority, socket_timeout=TIMEOUT_S) as secure:
        assert secure.ping()


def test_proxy_outlives_the_bus_and_the_supervisor_and_is_restarted(command_line: CommandLine) -> None:
    port = start(command_line)
    proxy, bus = command_line.proxy, command_line.bus
    with Connection(port) as client:
        assert client.request("INCR counter") == ":1"
        command_line.kill_supervisor()
        kill_all([bus])
        assert client.request("INCR counter") == ":2"
        command_line.succeed("up", "--detach")
        assert client.request("INCR counter") == ":3"
    assert command_line.proxy == proxy
    # The new supervisor has fetched the listening socket, so the connection waits for the next proxy.
    kill_all([proxy])
    assert request(port, "INCR counter") == ":4"
    proxy = command_line.proxy
    command_line.kill_supervisor()
    command_line.succeed("down")
    assert not proxy.is_alive()
    with pytest.raises(ConnectionRefusedError):
        Connection(port)


@pytest.mark.extended
def test_restarts_under_load_close_no_connection_and_lose_no_reply(command_line: CommandLine) -> None:
    port = start(command_line, replicas=1)
    proxies = {command_line.proxy}
    with counting(port) as replies:
        command_line.succeed("restart", "proxy")
        proxies.add(command_line.proxy)
        assert command_line.succeed("restart", "--rolling").splitlines()[-2] == "proxy restarted"
        proxies.add(command_line.proxy)
    assert len(proxies) == 3
    assert replies == list(range(1, len(replies) + 1))


def test_suspended_helpers_are_resumed_and_keep_their_clients(command_line: CommandLine) -> None:
    port = start(command_line, "--metrics-port", str(find_free_port_range(1)))
    proxy, metrics_file = command_line.proxy, command_line.directory.metrics_pid_file
    wait_until(lambda: adoption.lock_holder(metrics_file) is not None, "the metrics process")
    metrics = adoption.lock_holder(metrics_file)
    assert metrics is not None
    with Connection(port) as client:
        assert client.request("INCR counter") == ":1"
        assert proxy.send_signal(signal.SIGSTOP)
        assert metrics.send_signal(signal.SIGSTOP)
        assert client.request("INCR counter") == ":2"
    wait_until(metrics.is_running, "the metrics process to resume")


@contextmanager
def stopped_worker(proxy: ProcessIdentity) -> Iterator[None]:
    """Stop one worker thread during the block, as a debugger does."""
    names = Path(f"/proc/{proxy.pid}/task").glob("*/comm")
    thread = next(int(path.parent.name) for path in names if path.read_text() == "proxy-worker\n")
    ptrace = ctypes.CDLL(None).ptrace
    if ptrace(PTRACE_SEIZE, thread, None, None) != 0:
        pytest.skip("ptrace is not permitted")
    assert ptrace(PTRACE_INTERRUPT, thread, None, None) == 0
    os.waitpid(thread, WAIT_FOR_THREADS)
    try:
        yield
    finally:
        assert ptrace(PTRACE_DETACH, thread, None, None) == 0


def count_listeners(proxy: ProcessIdentity) -> int:
    """Count the file descriptors of the listening TCP sockets, including the acceptor's duplicates."""
    connections, links = psutil.Process(proxy.pid).net_connections("tcp"), {}
    for path in Path(f"/proc/{proxy.pid}/fd").iterdir():
        with suppress(FileNotFoundError):  # closed since the listing
            links[int(path.name)] = path.readlink()
    listening = {links.get(each.fd) for each in connections if each.status == psutil.CONN_LISTEN}
    return sum(link in listening for link in links.values())


@pytest.mark.extended
def test_restart_replaces_a_proxy_with_a_hung_worker(command_line: CommandLine) -> None:
    port = start(command_line, "--proxy-workers", "1", *NO_WATCHDOG)
    proxy = command_line.proxy
    with Connection(port) as client, ThreadPoolExecutor(1) as pool:
        assert client.request("INCR counter") == ":1"
        listeners = count_listeners(proxy)
        with stopped_worker(proxy):
            restarting = pool.submit(command_line.succeed, "restart", "proxy")
            wait_until(lambda: command_line.proxy != proxy, "the takeover")
            # Both processes accept for a moment, and the hung worker would never serve its new client.
            wait_until(lambda: count_listeners(proxy) < listeners, "the old acceptor to close its listener")
            assert request(port, "INCR counter") == ":2"
        restarting.result()
    assert not proxy.is_alive()


def test_watchdog_probe_detects_a_hung_worker_thread(command_line: CommandLine) -> None:
    def is_hung() -> bool:
        return trio.run(is_proxy_hung, command_line.directory, TIMEOUT_S)

    with Connection(start(command_line, "--proxy-workers", "1", *NO_WATCHDOG)) as client:
        assert client.request("PING") == "+PONG"
        with stopped_worker(command_line.proxy):
            wait_until(is_hung, "the probe to report the worker")
        wait_until(lambda: not is_hung(), "the probe to report the recovery")


def test_proxy_undoes_the_pin_of_its_crashed_predecessor(
    command_line: CommandLine,
) -> None:
    port = start(command_line)
    pid = command_line.status()["nodes"][0]["pid"]
    cores = os.sched_getaffinity(pid)
    os.sched_setaffinity(pid, {max(os.sched_getaffinity(0) - cores or cores)})
    proxy = command_line.proxy
    proxy.send_signal(signal.SIGKILL)
    wait_until(lambda: not proxy.is_alive(), "the proxy to exit")
    assert request(port, "PING") == "+PONG"
    assert os.sched_getaffinity(pid) == cores


def test_zero_workers_restore_the_default(command_line: CommandLine) -> None:
    port = start(command_line, "--proxy-workers", "9")
    command_line.succeed("up", "--detach")
    assert command_line.status()["proxy_stats"][str(port)]["workers"] == 9
    result = command_line.run("up", "--detach", "--proxy-workers", "0")
    assert "the default (was 9)" in result.stdout + result.stderr
    workers = command_line.status()["proxy_stats"][str(port)]["workers"]
    assert workers == default_workers(usable_cores_count())


@pytest.mark.extended
def test_monitoring_reports_the_proxy(command_line: CommandLine) -> None:
    metrics_port = find_free_port_range(1)
    port = start(command_line, "--metrics-port", str(metrics_port), "--proxy-workers", "2", *NO_WATCHDOG)
    proxy = command_line.proxy

    def has_metric(line: str) -> bool:
        with urllib.request.urlopen(f"http://127.0.0.1:{metrics_port}/metrics", timeout=TIMEOUT_S) as page:
            return line in page.read().decode().splitlines()

    def reports_one_client() -> bool:
        status = command_line.status()
        stats = status["proxy_stats"].get(str(port), {})
        found = (status["proxy"]["pid"], status["proxy"]["state"], stats.get("connected_clients"))
        return found == (proxy.pid, "serving", 1)

    def top_clients() -> list[int | None]:
        return [
            row["clients"] for row in json.loads(command_line.succeed("top", "--once", "--json"))["proxies"]
        ]

    labels = f'{{instance="127.0.0.1:{port}"}}'
    with Connection(port) as client:
        assert client.request("SET key value") == "+OK"
        wait_until(reports_one_client, "the client in status")
        wait_until(lambda: top_clients() == [1], "the client in top")
        wait_until(lambda: has_metric(f"pycluster_proxy_workers{labels} 2"), "the proxy's metrics")
        assert 0 <= command_line.status()["proxy_stats"][str(port)]["utilization"] < 0.5
    assert f"serving port {port}" in command_line.succeed("logs", "proxy")
    proxy.send_signal(signal.SIGSTOP)
    wait_until(proxy.is_suspended, "the suspension")
    status = command_line.run("status")
    assert (status.returncode, "(all shards, timeout=30): not served" in status.stdout) == (1, True)
    assert f"proxy: suspended, so clients of port {port} get no replies" in command_line.run("doctor").stdout
    wait_until(lambda: has_metric(f"pycluster_proxy_up{labels} 0"), "the outage in the metrics")
