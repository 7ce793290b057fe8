"""A temporary cluster for test suites, managed by a `with` block."""

import contextlib
import json
import os
import shutil
import signal
import socket
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path
from types import TracebackType
from typing import Literal, Self

import anyio.to_thread

from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, StartError, SupervisorError
from pycluster.supervisor.hints import plain_port_url, url_host
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.monitoring.report.report import ClusterReport, NodeReport
from pycluster.supervisor.processes.lifeline import last_error_line, start_with_lifeline
from pycluster.supervisor.testing.port_retries import PortRetries
lazy from pycluster.supervisor.processes.shutdown.host import stop_cluster

# Longer than the supervisor's own startup timeout for any number of nodes, so that the supervisor's error is
# reported.
START_TIMEOUT_S = 150
STOP_TIMEOUT_S = 35


class LocalCluster:
    """A cluster on this machine that runs for the duration of a `with` or `async with` block.

    Its processes stop when the block exits, or if the calling process dies.

    Args:
        nodes: The total number of nodes, including replicas.
        replicas: The number of replicas per primary.
        port: The port of the first node; the rest use consecutive ports. 0 picks a free range.
        directory: The cluster directory. None uses a temporary directory, which is removed on exit.
        maxmemory: The memory limit per node, such as `100mb`. None means no limit.
        redis_port: A drop-in for one Redis server, served by a dedicated shard. 0 picks a free port; None
            disables it.
        cache_port: A port that serves all shards as a cache. 0 picks a free port; None disables it.
        plain_port: A port for clients without cluster support, served by a dedicated shard. 0 picks a free
            port; None disables it.
        memcached_port: A port for memcached clients, served by a dedicated cache. 0 picks a free port; None
            disables it.
        proxy_port: A port that serves all shards as one Redis server. 0 picks a free port; None disables it.
        proxy_transactions: With `per-shard`, a MULTI on `proxy_port` may span shards, and is then not atomic.
        memcached_proxy_port: A port that serves all shards to memcached clients. 0 picks a free port; None
            disables it.
        proxy_workers: The number of threads per proxy port. None means the default of `up`.
        settings: Additional Redis settings for all nodes, by name. Unless `save` is given, a new cluster has
            `save ""`, which implies `appendonly no` unless that is given. An existing cluster in `directory`
            keeps its persistence.

    Raises (from `start` and on entering the block):
        InputError: the configuration is invalid.
        StartError: the cluster failed to start; the message gives the cause.
    """

    def __init__(
        self,
        *,
        nodes: int = 6,
        replicas: int = 1,
        port: int = 0,
        directory: str | os.PathLike[str] | None = None,
        maxmemory: str | None = None,
        settings: Mapping[str, str] | None = None,
        redis_port: int | None = None,
        cache_port: int | None = None,
        plain_port: int | None = None,
        memcached_port: int | None = None,
        proxy_port: int | None = None,
        proxy_transactions: Literal["atomic", "per-shard"] = "atomic",
        memcached_proxy_port: int | None = None,
        proxy_workers: int | None = None,
    ) -> None:
        # The benchmarks set this to run the cluster of another installation.
        self._interpreter: str | None = None
        self._port_options = [
            ("--redis-port", redis_port, ""),
            ("--cache-port", cache_port, ""),
            ("--plain-port", plain_port, ""),
            ("--memcached-port", memcached_port, ""),
            ("--proxy-port", proxy_port, f",transactions={proxy_transactions}"),
            ("--memcached-port", memcached_proxy_port, "=cluster"),
        ]
        # Each of these ports adds a shard, whose nodes listen on the ports after the other nodes' ports.
        self._extra_shards = sum(port is not None for port in (redis_port, plain_port, memcached_port))
        self._proxy_workers = proxy_workers
        self._nodes = nodes
        self._replicas = replicas
        self._port = port
        self._settings = {**(settings or {}), **({} if maxmemory is None else {"maxmemory": maxmemory})}
        self._is_temporary = directory is None
        self._directory = None if directory is None else ClusterDirectory(Path(directory))
        self._supervisor: subprocess.Popen[str] | None = None
        self._lifeline: socket.socket | None = None
        self._report: ClusterReport | None = None
        self._killed_pids: list[int] = []

    @property
    def directory(self) -> Path:
        """The cluster directory. Raises `SupervisorError` if a temporary directory has not been created
        yet.
        """
        return self._require_directory().path

    @property
    def addresses(self) -> list[tuple[str, int]]:
        """The host and port of every node that is visible to cluster clients."""
        return [(node.host, node.port) for node in self._require_started().nodes if not node.plain_port]

    @property
    def address(self) -> tuple[str, int]:
        """The host and port of the first node, from which a cluster client discovers the others."""
        return self.addresses[0]

    @property
    def url(self) -> str:
        """The first node's URL: `redis://HOST:PORT`, or `rediss://` if a certificate is configured."""
        host, port = self.address
        scheme = "rediss" if self._uses_tls else "redis"
        return f"{scheme}://[{host}]:{port}" if ":" in host else f"{scheme}://{host}:{port}"

    @property
    def redis_address(self) -> tuple[str, int]:
        """The host and port of the Redis port. Raises `SupervisorError` if the cluster has none."""
        return self._find_proxy_port("redis_port", "Redis")

    @property
    def redis_url(self) -> str:
        """The URL of `redis_address`, such as `redis://127.0.0.1:6379`."""
        return self._url_of(*self.redis_address)

    @property
    def cache_address(self) -> tuple[str, int]:
        """The host and port of the cache port. Raises `SupervisorError` if the cluster has none."""
        return self._find_proxy_port("cache_port", "cache")

    @property
    def cache_url(self) -> str:
        """The URL of `cache_address`, such as `redis://127.0.0.1:6380`."""
        return self._url_of(*self.cache_address)

    @property
    def plain_url(self) -> str:
        """The URL for clients without cluster support, such as `redis://127.0.0.1:6379/0`.

        Raises `SupervisorError` if the cluster has no plain port.
        """
        report = self._require_started()
        if not report.open_plain_ports:
            raise SupervisorError("this cluster has no plain port: pass plain_port=0 to create one")
        return plain_port_url(report.host, report.open_plain_ports[0], tls=self._uses_tls)

    @property
    def memcached_address(self) -> tuple[str, int]:
        """The host and port for memcached clients. Raises `SupervisorError` if the cluster has no memcached
        port.
        """
        report = self._require_started()
        if not report.memcached_ports:
            raise SupervisorError("this cluster has no memcached port: pass memcached_port=0 to create one")
        return report.host, report.memcached_ports[0].port

    @property
    def proxy_address(self) -> tuple[str, int]:
        """The host and port that serve all shards as one Redis server. Raises `SupervisorError` if the
        cluster has no proxy port.
        """
        return self._find_proxy_port("proxy_port", "proxy")

    @property
    def proxy_url(self) -> str:
        """The URL of `proxy_address`, such as `redis://127.0.0.1:6379`."""
        return self._url_of(*self.proxy_address)

    @property
    def memcached_proxy_address(self) -> tuple[str, int]:
        """The host and port that serve all shards to memcached clients. Raises `SupervisorError` if the
        cluster has no such port.
        """
        return self._find_proxy_port("memcached_proxy_port", "memcached")

    def _url_of(self, host: str, port: int) -> str:
        return f"{'rediss' if self._uses_tls else 'redis'}://{url_host(host)}:{port}"

    def _find_proxy_port(self, argument: str, kind: str) -> tuple[str, int]:
        report = self._require_started()
        for each in report.proxy_ports:
            if each.kind == kind and each.plain_port in (0, each.port):
                return report.host, each.port
        raise SupervisorError(f"this cluster has no such proxy port: pass {argument}=0 to create one")

    @property
    def _uses_tls(self) -> bool:
        return "tls-cert-file" in self._settings

    def start(self) -> Self:
        """Start the cluster and wait for its nodes and their first sync. Does nothing if it is running."""
        if self._report is not None:
            return self
        if self._directory is None:
            self._directory = _temporary_directory()
        try:
            self._start_with_port_retries()
        except BaseException:
            self.stop()
            raise
        return self

    def stop(self) -> None:
        """Stop all processes, and remove the directory if it is temporary. Safe to call more than once."""
        self._report = None
        if self._lifeline is not None:
            self._lifeline.close()
            self._lifeline = None
        if self._supervisor is not None:
            try:
                self._supervisor.communicate(timeout=STOP_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                # The supervisor may be waiting for a save. If it is hung, it is killed and its nodes are
                # stopped directly.
                _stop_cluster_processes(self._require_directory())
                self._supervisor.kill()
                self._supervisor.communicate()
            self._supervisor = None
        if self._is_temporary and self._directory is not None:
            shutil.rmtree(self._directory.path, ignore_errors=True)
            self._directory = None

    def status(self) -> ClusterReport:
        """Return the current roles, slots, pids and resource usage of the nodes. Raise `SupervisorError` on
        failure.
        """
        self._require_started()
        return control.request_report(self._require_directory().control_socket)

    def kill(self, node: int | str) -> int:
        """Simulate a crash by sending SIGKILL to a node. The supervisor restarts it.

        Args:
            node: The node's index in `addresses`, its port, or its id.

        Returns:
            The pid of the killed process.

        Raises:
            InputError: the node does not exist or is not running.
        """
        target = self._find(node)
        if target.pid is None:
            raise InputError(f"node {target.name} is not running")
        os.kill(target.pid, signal.SIGKILL)
        self._killed_pids.append(target.pid)
        return target.pid

    def wait_serving(self) -> None:
        """Wait until all nodes are serving and every killed node has restarted. Raise `SupervisorError` on
        failure.
        """
        request = {"t": "Wait", "without_pids": self._killed_pids}
        control.request(self._require_directory().control_socket, request)
        self._killed_pids.clear()

    def restart(self, node: int | str) -> None:
        """Restart a node gracefully and wait until it is serving. Raise `InputError` for an unknown node."""
        target = self._find(node)
        control.request(self._require_directory().control_socket, {"t": "Restart", "node": target.node_id})

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()

    async def __aenter__(self) -> Self:
        """Start the cluster without blocking the trio or asyncio event loop. The other methods do block."""
        return await anyio.to_thread.run_sync(self.start)

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        with anyio.CancelScope(shield=True):
            await anyio.to_thread.run_sync(self.stop)

    def _start_with_port_retries(self) -> None:
        retries = PortRetries(is_port_fixed=bool(self._port))
        node_count = self._nodes + self._extra_shards * (1 + self._replicas)
        while True:
            try:
                self._report = self._launch(self._port or find_free_port_range(node_count))
            except InputError as exc:
                if not retries.should_retry(exc):
                    raise
            except StartError as exc:
                # The ports have been written to the directory by now, so a retry needs a new directory.
                has_exited = self._supervisor is None
                if not (has_exited and self._is_temporary and retries.should_retry(exc)):
                    raise
                shutil.rmtree(self._require_directory().path, ignore_errors=True)
                self._directory = _temporary_directory()
            else:
                return

    def _launch(self, port: int) -> ClusterReport:
        """Start the supervisor and return its readiness report."""
        directory = self._require_directory()
        settings = {**({"save": ""} if directory.load_config() is None else {}), **self._settings}
        self._supervisor, self._lifeline = start_with_lifeline(
            lambda lifeline: [
                *("pycluster.supervisor", "up", "--dir", str(directory.path), "--lifeline", lifeline),
                *("--nodes", str(self._nodes), "--replicas", str(self._replicas), "--port", str(port)),
                *(arg for each in self._port_options for arg in _port_args(*each)),
                *(() if self._proxy_workers is None else ("--proxy-workers", str(self._proxy_workers))),
            ],
            settings,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            interpreter=self._interpreter,
        )
        self._lifeline.settimeout(START_TIMEOUT_S)
        try:
            with contextlib.suppress(ConnectionResetError), self._lifeline.makefile("rb") as lines:
                if (line := lines.readline()).endswith(b"\n"):
                    return ClusterReport.from_plain(json.loads(line)["report"])
        except TimeoutError as exc:
            raise StartError(f"the cluster did not start within {START_TIMEOUT_S} s") from exc
        exited, self._supervisor = self._supervisor, None
        message = last_error_line(exited) or f"the supervisor exited with status {exited.returncode}"
        raise (InputError if exited.returncode == 2 else StartError)(message)

    def _find(self, node: int | str) -> NodeReport:
        nodes = self.status().nodes
        if isinstance(node, int) and 0 <= node < len(nodes):
            return nodes[node]
        for each in nodes:
            if str(node) in (each.name, each.node_id):
                return each
        raise InputError(f"unknown node {node!r}; the nodes are {', '.join(each.name for each in nodes)}")

    def _require_directory(self) -> ClusterDirectory:
        if self._directory is None:
            raise SupervisorError("the cluster has not been started")
        return self._directory

    def _require_started(self) -> ClusterReport:
        if self._report is None:
            raise SupervisorError("the cluster has not been started")
        return self._report


def _port_args(option: str, port: int | None, suffix: str) -> tuple[str, ...]:
    return () if port is None else (option, f"{port or find_free_port_range(1)}{suffix}")


def _stop_cluster_processes(directory: ClusterDirectory) -> None:
    config = directory.load_config()
    if config is not None:
        stop_cluster(directory, config)


def _temporary_directory() -> ClusterDirectory:
    return ClusterDirectory(Path(tempfile.mkdtemp(prefix="pycluster-")))
