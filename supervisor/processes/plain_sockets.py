"""The listening sockets of plain, memcached and proxy ports, opened once and shared by all processes that
may need them.

Clients that connect while a node, the proxy, the bus or the supervisor is being replaced therefore wait in
the listen backlog. Each port also has a companion Unix socket where possible.

While one of several hosts starts or stops, its proxy ports refuse TCP connections instead, so that clients
try another host.
"""

import errno
import logging
import signal
import socket
from collections.abc import Collection
from pathlib import Path

from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.sockets.client_sockets import listen_unix, port_of, set_socket_permissions
from pycluster.runtime.sockets.listeners import open_listeners, stop_listening
from pycluster.runtime.sockets.shared_sockets import UnresponsiveHolderError, fetch_sockets
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.bus_state import has_other_hosts
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import lock_holder
from pycluster.supervisor.errors import InputError, port_error
from pycluster.supervisor.processes.process import kill_all

log = logging.getLogger(__name__)

UNRESPONSIVE_TIMEOUT_S = 10.0
"""How long a resumed or busy process may take to pass on its sockets."""


class PlainSockets:
    """Holds the listening sockets of all these ports for the lifetime of this process."""

    def __init__(self) -> None:
        self._by_port: dict[int, list[socket.socket]] = {}
        self._proxy_ports: Collection[int] = ()

    def open(self, directory: ClusterDirectory, config: ClusterConfig) -> None:
        """Hold the sockets of exactly the configured ports, fetching them from a running process or opening
        new ones.

        The Unix sockets get the configured permissions.

        Raises:
            InputError: a process outside the cluster listens on a port.
        """
        self._proxy_ports = [each.number for each in config.proxy_ports]
        for port in self._by_port.keys() - set(config.ports):
            _close_and_unlink(self._by_port.pop(port))
        self._fetch_held_ports(directory, config)
        for sockets in self._by_port.values():
            _update_permissions(sockets, config)
        for port in sorted(self._missing_ports(config)):
            is_deferred = port in self._proxy_ports and has_other_hosts(directory)
            sockets = _listen(config.bind, port, is_deferred=is_deferred)
            self._by_port[port] = [*sockets, *_listen_unix(directory, config, port)]

    def descriptors(self, ports: Collection[int] | None = None) -> tuple[int, ...]:
        """Return the socket descriptors of the given ports, or of all ports except the proxy's."""
        chosen = [port for port in self._by_port if port not in self._proxy_ports] if ports is None else ports
        return tuple(each.fileno() for port in chosen for each in self._by_port.get(port, ()))

    def refuse_proxy_clients(self) -> None:
        """Refuse new TCP connections to the proxy ports. Accepted connections stay open."""
        for port in self._proxy_ports:
            for each in self._by_port.get(port, ()):
                stop_listening(each)

    def close(self) -> None:
        """Close this process's descriptors. Other processes keep theirs."""
        for sockets in self._by_port.values():
            _close(sockets)
        self._by_port.clear()

    def _missing_ports(self, config: ClusterConfig) -> set[int]:
        return set(config.ports) - self._by_port.keys()

    def _fetch_held_ports(self, directory: ClusterDirectory, config: ClusterConfig) -> None:
        """Fetch the missing ports' sockets from the running processes that hold them."""
        unresponsive = []
        for path in sorted(directory.fd_passing_sockets()):
            try:
                if self._missing_ports(config):
                    self._keep_missing(fetch_sockets(path), config)
            except UnresponsiveHolderError as exc:
                unresponsive.append(exc)
        for holder in unresponsive:
            if any(_is_in_use(config.bind, port) for port in self._missing_ports(config)):
                self._keep_missing(_fetch_from_unresponsive(holder, directory), config)

    def _keep_missing(self, fetched: list[socket.socket], config: ClusterConfig) -> None:
        missing = self._missing_ports(config)
        for each in fetched:
            if (port := port_of(each)) in missing:
                self._by_port.setdefault(port, []).append(each)
            else:
                each.close()


def _fetch_from_unresponsive(
    holder: UnresponsiveHolderError, directory: ClusterDirectory
) -> list[socket.socket]:
    """Resume a process that keeps a port in use, in case it is suspended, and fetch its sockets.

    A proxy that stays unresponsive is killed, which frees its ports. A hung node may have the only copy of
    some data, so killing it is left to the bus.
    """
    if (process := ProcessIdentity.from_pid(holder.pid)) is None:
        return []
    process.send_signal(signal.SIGCONT)
    try:
        return fetch_sockets(holder.path, UNRESPONSIVE_TIMEOUT_S)
    except UnresponsiveHolderError as exc:
        log.warning("%s", exc)
    if process == lock_holder(directory.proxy_pid_file):
        log.warning("killing the hung proxy, pid %d, to free its ports", process.pid)
        kill_all([process])
    return []


def _is_in_use(bind: str, port: int) -> bool:
    try:
        _close(open_listeners(bind, port))
    except OSError as exc:
        return exc.errno == errno.EADDRINUSE
    return False


def _listen(bind: str, port: int, *, is_deferred: bool) -> list[socket.socket]:
    """Listen on all `--bind` addresses that exist on this host. Raises `InputError`."""
    try:
        return open_listeners(bind, port, is_deferred=is_deferred)
    except OSError as exc:
        if exc.errno == errno.EADDRINUSE:
            raise InputError(f"port {port} is in use") from exc
        raise port_error(f"cannot listen on port {port}: {exc.strerror}", exc.errno) from exc


def _close(sockets: list[socket.socket]) -> None:
    for each in sockets:
        each.close()


def _listen_unix(directory: ClusterDirectory, config: ClusterConfig, port: int) -> list[socket.socket]:
    """Listen on a port's companion Unix socket. Return an empty list if that is not possible."""
    mode, group = _socket_permissions(config)
    try:
        return [listen_unix(directory.path, port, mode=mode, group=group)]
    except OSError as exc:
        log.info("no Unix socket for port %d, so local clients use TCP: %s", port, exc)
        return []


def _update_permissions(sockets: list[socket.socket], config: ClusterConfig) -> None:
    """Update the Unix sockets' permissions, because the sockets outlive the node restarts that apply such
    settings.
    """
    mode, group = _socket_permissions(config)
    for path in (Path(each.getsockname()) for each in sockets if each.family == socket.AF_UNIX):
        try:
            set_socket_permissions(path, mode=mode, group=group)
        except OSError as exc:
            log.warning("cannot change the permissions of %s: %s", path, exc)


def _socket_permissions(config: ClusterConfig) -> tuple[int, str]:
    """Return the configured mode and group for Unix sockets."""
    return int(config.settings.get("unixsocketperm", "0"), 8), config.settings.get("unixsocketgroup", "")


def _close_and_unlink(sockets: list[socket.socket]) -> None:
    """Close a port's sockets permanently. Unlink the Unix socket, as other processes may keep it open for a
    while.
    """
    for each in sockets:
        if each.family == socket.AF_UNIX:
            Path(each.getsockname()).unlink(missing_ok=True)
    _close(sockets)
