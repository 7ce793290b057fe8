"""Supervises this host's proxy, and keeps its configuration current.

The configuration consists of the ports, their listening sockets, the nodes' settings and the nodes' secret.
A restart starts a successor, which takes over the clients (`node/proxy/takeover.py`). A rolling restart
replaces the proxy last, and `down` stops it first.
"""

import logging
import os
import resource
import signal
import socket
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import trio

from pycluster.node.proxy.spec import ProxyConfig, default_workers
from pycluster.node.proxy.takeover import SUCCESSOR_RECORD_NAME
from pycluster.node.settings.layers import member_settings
from pycluster.runtime import clock
from pycluster.runtime.backoff import ExponentialBackoff
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.member_login import secrets_of
from pycluster.supervisor.configuration.cgroups import usable_cores_count
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.port_records import proxy_records
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import shard_settings
from pycluster.supervisor.directory.records import lock_holder
from pycluster.supervisor.errors import NoAnswerError, StartError
from pycluster.supervisor.monitoring.connections.hang_detection import CHECK_INTERVAL_MS
from pycluster.supervisor.monitoring.connections.proxy_control import configure_proxy, is_proxy_hung
from pycluster.supervisor.processes.fork_requests import fork_request
from pycluster.supervisor.processes.forker import Forker
from pycluster.supervisor.processes.helper import HelperManager
from pycluster.supervisor.processes.plain_sockets import PlainSockets
from pycluster.supervisor.processes.process import STOP_TIMEOUT_MS, terminate_all

log = logging.getLogger(__name__)

RETRY_DELAY_INITIAL_S = 0.002
CONNECT_DELAY_MAX_S = 0.02
"""The longest delay between attempts to reach a starting proxy, whose clients are waiting."""
REJECTED_DELAY_S = 1.0
APPLY_TIMEOUT_S = 30.0
SPARE_DESCRIPTORS_MIN = 64
DISK_WAIT_INTERVAL_S, DISK_WAIT_CHECKS_MIN = 0.2, 5
"""A stopping proxy that is seen waiting for the disk this often in a row is not waited for."""


class ProxyManager(HelperManager):
    """Runs the proxy while the cluster has a proxy port.

    The proxy applies changes while it runs, so neither a change nor a new supervisor restarts it.

    Args:
        directory: The cluster directory.
        forker: Starts the proxy.
        sockets: Holds the listening sockets of the proxy ports.
    """

    def __init__(self, directory: ClusterDirectory, forker: Forker, sockets: PlainSockets) -> None:
        super().__init__("proxy", directory, directory.proxy_pid_file, forker)
        self._sockets = sockets
        self._applied: tuple[ProcessIdentity, trio.Event] | None = None
        """The process that has applied a config, and that config's `_changed` event."""
        self._to_restart: ProcessIdentity | None = None
        self._restart_problems: list[str] = []
        self._replacement_lock = trio.Lock()
        self._cause = ""
        self.last_exit = (0, 0)
        """The status and monotonic time of the last exit, unless a restart has been requested since."""
        self._progressed = trio.Event()

    async def drain(self) -> None:
        """Make the proxy exit, and wait until it has or until a stalled disk blocks it. Call `stop` later.

        The proxy removes its socket file after it has drained its clients, which must not delay a switchover.
        """
        self._is_stopping, identity, checks = True, self.identity, 0
        if identity is None:
            return
        terminate_all([identity])
        with trio.move_on_after(STOP_TIMEOUT_MS / 1_000):
            while identity.is_alive() and checks < DISK_WAIT_CHECKS_MIN:
                with trio.move_on_after(DISK_WAIT_INTERVAL_S):
                    await identity.wait_for_exit()
                checks = checks + 1 if identity.is_in_disk_wait() else 0
        self._wake_waiters()

    async def wait_applied(self) -> None:
        """Wait until the proxy accepts clients on exactly the configured ports."""
        while not self._is_applied():
            await self._progressed.wait()

    async def wait_applied_with_timeout(self) -> list[str]:
        """Like `wait_applied`, but give up after `APPLY_TIMEOUT_S`. Return the errors."""
        with trio.move_on_after(APPLY_TIMEOUT_S):
            await self.wait_applied()
        return self.problems

    @property
    def problems(self) -> list[str]:
        """The reason why the proxy does not serve the configured ports; empty if it does."""
        log_file, cause = self._directory.proxy_log, self._cause or "it is not running"
        return [] if self._is_applied() else [f"the proxy is not serving: {cause} (see {log_file})"]

    @property
    def is_starting(self) -> bool:
        """True until the current process has applied its first configuration."""
        return self._applied is None or self._applied[0] != self.identity

    async def restart(self) -> list[str]:
        """Replace the proxy and wait for its successor. Return the errors."""
        self._restart_problems, self.last_exit = [], (0, 0)
        if self._config is not None:
            self._to_restart = self.identity
            self.apply_config(self._config)
        return await self.wait_applied_with_timeout() or self._restart_problems

    async def stop(self) -> None:
        """Stop the proxy, after any takeover that is in progress."""
        self._is_stopping = True
        async with self._replacement_lock:
            await super().stop()

    async def _handle_exit(self, status: int | None) -> None:
        self.last_exit = (0 if status == -signal.SIGTERM else status or 0, clock.monotonic_ms())

    def _is_applied(self) -> bool:
        if self._is_stopping:
            return True
        if self._config is None or not self._config.proxy_ports:
            return self.identity is None
        return self._applied == (self.identity, self._changed)

    def _is_outdated(self, request: dict[str, Any]) -> bool:
        # A rolling restart replaces a proxy of another version, after the nodes.
        return self.identity == self._to_restart

    def _fork_request(self, config: ClusterConfig) -> dict[str, Any] | None:
        if not config.proxy_ports:
            return None
        spec = {"directory": str(self._directory.path), "log_format": config.log_format}
        return fork_request(
            "proxy", self._directory.proxy_log, self._record_file, {}, spec, name="pycluster-proxy"
        )

    async def _replace(
        self, outdated: ProcessIdentity, request: dict[str, Any] | None
    ) -> ProcessIdentity | None:
        if request is None or self._config is None:
            return await super()._replace(outdated, request)
        async with self._replacement_lock:
            self._to_restart = None
            # A suspended proxy could not pass on its clients.
            outdated.send_signal(signal.SIGCONT)
            try:
                await self._start_successor(request, self._config)
            except (NoAnswerError, StartError, OSError) as exc:
                problem = f"the new proxy cannot take over: {exc} (see {self._directory.proxy_log})"
                log.error("%s", problem)
                self._restart_problems = [problem]
            self.identity = lock_holder(self._record_file)
            if self.identity != outdated:
                # The predecessor still passes on its clients after the signal.
                await self._terminate(outdated)
            return self.identity

    async def _start_successor(self, request: dict[str, Any], config: ClusterConfig) -> None:
        """Start a process, and wait until it has taken over. If it fails to do so, stop it."""
        record = self._directory.path / SUCCESSOR_RECORD_NAME
        connection, inherited = socket.socketpair()
        with connection:
            with inherited:
                successor = await self._forker.fork({**request, "record": str(record)}, [inherited.fileno()])
            try:
                await self._send(connection, config)
            except NoAnswerError, StartError, OSError:
                connection.close()
                await self._terminate(successor)
                await trio.Path(record).unlink(missing_ok=True)
                raise
        log.info("proxy started, pid %d", successor.pid)

    async def _watch(self, identity: ProcessIdentity, changed: trio.Event) -> None:
        async with trio.open_nursery() as tasks:
            tasks.start_soon(self._configure, identity, changed)
            await super()._watch(identity, changed)
            tasks.cancel_scope.cancel()
        self._wake_waiters()

    async def _is_responsive(self, identity: ProcessIdentity) -> bool:
        if not await is_proxy_hung(self._directory, CHECK_INTERVAL_MS / 1_000):
            return True
        # A proxy that is out of file descriptors cannot accept the probe, but still serves its clients.
        return await trio.to_thread.run_sync(_is_out_of_descriptors, identity.pid)

    async def _terminate(self, identity: ProcessIdentity) -> None:
        await super()._terminate(identity)
        self._wake_waiters()

    def _wake_waiters(self) -> None:
        self._progressed.set()
        self._progressed = trio.Event()

    async def _configure(self, identity: ProcessIdentity, changed: trio.Event) -> None:
        """Send the current config until the proxy has applied it, or until `changed` makes it obsolete."""
        backoff = ExponentialBackoff(RETRY_DELAY_INITIAL_S, CONNECT_DELAY_MAX_S)
        while self._config is not None and not changed.is_set():
            try:
                await self._send(self._directory, self._config)
            except NoAnswerError as exc:
                self._cause = str(exc)
                await trio.sleep(backoff.next_delay())
            except (StartError, OSError) as exc:
                if str(exc) != self._cause:
                    log.error("the proxy cannot apply its configuration: %s", exc)
                self._cause = str(exc)
                await trio.sleep(REJECTED_DELAY_S)
            else:
                self._applied, self._cause = (identity, changed), ""
                self._wake_waiters()
                return

    async def _send(self, proxy: ClusterDirectory | socket.socket, config: ClusterConfig) -> None:
        with ExitStack() as stack:
            # Send duplicates, because a port may be closed while the thread runs.
            descriptors = []
            for each in self._sockets.descriptors([each.number for each in config.proxy_ports]):
                descriptors.append(duplicate := os.dup(each))
                stack.callback(os.close, duplicate)
            await trio.to_thread.run_sync(configure_proxy, proxy, proxy_config(config), descriptors)


def proxy_config(config: ClusterConfig) -> ProxyConfig:
    """Extract the proxy's configuration from the host's."""
    targets = {each.plain_port for each in config.proxy_ports}
    return ProxyConfig(
        ports=proxy_records(config.proxy_ports),
        workers=config.proxy_workers or default_workers(usable_cores_count()),
        settings={port: member_settings(shard_settings(config, port).values) for port in targets},
        secret=secrets_of(config.secret)[0],
        local_nodes=tuple(plan.node_id for plan in config.nodes),
    )


def _is_out_of_descriptors(pid: int) -> bool:
    try:
        limit, _hard = resource.prlimit(pid, resource.RLIMIT_NOFILE)
        return limit - sum(1 for _ in Path(f"/proc/{pid}/fd").iterdir()) < SPARE_DESCRIPTORS_MIN
    except OSError as exc:
        log.debug("cannot count the proxy's file descriptors: %s", exc)
        return False
