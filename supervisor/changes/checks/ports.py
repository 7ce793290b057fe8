"""Checks which of the host's ports are in use, and finds free ones."""

import errno
import os
import socket
import threading
from collections.abc import Sequence

import attrs

from pycluster.runtime import clock
from pycluster.runtime.bind import (
    ADDRESS_UNAVAILABLE_ERRNOS,
    PORT_MAX,
    resolve_bind,
)
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.port_owner import port_owner_suffix
from pycluster.supervisor.errors import InputError, StartError, SupervisorError, port_error
from pycluster.supervisor.hints import BIND_DEFAULT, format_command, url_host
from pycluster.supervisor.wording import join_truncated

# Above the common service ports and below Linux's ephemeral range, which starts at 32768.
AUTO_PORT_RANGE = range(20_000, 32_000)


class _PortCursor:
    """A cursor that cycles through `AUTO_PORT_RANGE`, one range at a time."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._next: int | None = None

    def next_start(self, count: int) -> int:
        """Return the start of the next range of `count` ports. The first range is chosen at random."""
        with self._lock:
            # A random start makes concurrent processes try different ports.
            index = clock.new_rng().randrange(len(AUTO_PORT_RANGE)) if self._next is None else self._next
            if index + count > len(AUTO_PORT_RANGE):
                index = 0
            self._next = index + count
            return AUTO_PORT_RANGE[index]


_port_cursor = _PortCursor()


def check_ports(
    directory: ClusterDirectory, config: ClusterConfig, *, is_new: bool = False, is_joining: bool = False
) -> None:
    """Raise `InputError` if the nodes that still have to start cannot listen on their ports."""
    alive = adoption.running_nodes(directory, config)
    taken = []
    for plan in config.nodes:
        if plan.node_id not in alive:
            problem = bind_errno(config.bind, plan.port)
            if problem == errno.EADDRINUSE:
                taken.append(plan.name)
            elif problem is not None:
                raise _listen_error(config.bind, plan.port, problem)
    if taken and is_new and adoption.processes_with_deleted_records(directory):
        raise InputError(
            f"{describe_ports_in_use(taken)} by a cluster whose files were deleted from this directory; "
            f"stop it with `{format_command('down', directory.path)}`"
        )
    if taken:
        advice = "; choose other ports with --port" if is_new else ""
        raise InputError(f"{describe_ports_in_use(taken)}{port_owner_suffix(int(taken[0]))}{advice}")
    if not alive and adoption.running_bus(directory) is None:
        check_bus_port(config)
        # Only checked if nothing is running: the cluster's own processes would pass these sockets on.
        has_proxy = adoption.lock_holder(directory.proxy_pid_file) is not None
        for port in config.shared_ports if has_proxy else config.ports:
            problem = bind_errno(config.bind, port)
            if problem == errno.EACCES:
                raise _listen_error(config.bind, port, errno.EACCES)
            if problem == errno.EADDRINUSE:
                advice = f"; choose another port with {config.port_option(port)}" if is_new else ""
                if is_joining:
                    kind = config.ports[port].label
                    advice = f"; it is a {kind} port of the cluster, so it must be free on every host"
                raise InputError(f"port {port} is in use{port_owner_suffix(port)}{advice}")


def describe_ports_in_use(ports: Sequence[str]) -> str:
    """Return the start of the error for one or more ports that are in use."""
    return f"port {ports[0]} is in use" if len(ports) == 1 else f"ports {join_truncated(ports)} are in use"


def check_port_range(first: int, count: int) -> None:
    """Raise `InputError` if `count` consecutive node ports do not fit above `first`."""
    if first + count - 1 > PORT_MAX:
        raise InputError(f"{count} nodes starting at port {first} would need ports above {PORT_MAX}")


def check_bus_port(config: ClusterConfig) -> None:
    """Raise `InputError` if a new bus cannot listen on its port for other hosts."""
    _check_option_port("--bus-port", config.bind, config.bus_port)


def with_http_ports(
    config: ClusterConfig, metrics_port: int | None, console: tuple[str, int] | None
) -> ClusterConfig:
    """Return `config` with the metrics and console ports set. 0 disables a port, and None leaves it
    unchanged.

    Raises:
        InputError: the cluster already uses the port for something else.
    """
    if metrics_port is not None:
        config = attrs.evolve(config, metrics_port=metrics_port)
    if console is not None:
        config = attrs.evolve(config, console_bind=console[0], console_port=console[1])
    taken = {config.bus_port, *(plan.port for plan in config.nodes), *config.ports}
    for option, port in (("--metrics-port", config.metrics_port), ("--console-port", config.console_port)):
        if port and port in taken:
            raise InputError(f"port {port} is already assigned in this cluster; choose another {option}")
        taken.add(port)
    return config


def parse_console_port(text: str) -> tuple[str, int]:
    """Parse the value of `--console-port`, `[ADDRESS:]PORT`. Raises `InputError`."""
    address, _, port = text.rpartition(":")
    if not port.isdecimal() or int(port) > PORT_MAX:
        raise InputError(f"--console-port {text!r}: expected PORT or ADDRESS:PORT")
    return address.removeprefix("[").removesuffix("]"), int(port)


def console_url(config: ClusterConfig) -> str:
    """Return the console's URL for a browser on this host, or an empty string if the console is disabled."""
    host = url_host(config.console_bind or BIND_DEFAULT)
    return f"http://{host}:{config.console_port}/" if config.console_port else ""


def check_http_ports(before: ClusterConfig | None, config: ClusterConfig) -> None:
    """Raise `InputError` if a newly configured metrics or console port cannot be bound."""
    if before is None or config.metrics_port != before.metrics_port:
        _check_option_port("--metrics-port", config.bind, config.metrics_port)
    if before is None or config.console_port != before.console_port:
        _check_option_port("--console-port", config.console_bind or BIND_DEFAULT, config.console_port)


def check_added_ports(before: ClusterConfig, config: ClusterConfig) -> None:
    """Raise `InputError` if a new client port cannot be bound."""
    for port in sorted(config.ports.keys() - before.ports.keys()):
        _check_option_port(config.port_option(port), config.bind, port)


def _check_option_port(option: str, bind: str, port: int) -> None:
    """Raise `InputError` if the port that `option` sets cannot be bound. 0 means that it is disabled."""
    problem = bind_errno(bind, port) if port else None
    if problem == errno.EADDRINUSE:
        raise InputError(f"port {port} is in use{port_owner_suffix(port)}; choose another port with {option}")
    if problem is not None:
        raise _listen_error(bind, port, problem)


def _listen_error(bind: str, port: int, problem: int) -> SupervisorError:
    advice = ""
    if problem == errno.EADDRNOTAVAIL:
        advice = "; --bind must be an address of this machine, or * for all addresses"
    elif problem == errno.EACCES:
        advice = (
            "; ports below 1024 require root and a cluster directory that root owns; or use a higher port"
        )
    return port_error(f"cannot listen on {bind} port {port}: {os.strerror(problem)}{advice}", problem)


def find_free_port_range(count: int, host: str = "127.0.0.1") -> int:
    """Return the first of `count` consecutive free ports.

    A port is reused only after this process has cycled through all others, so that two servers that are about
    to start do not get the same port.

    Raises:
        StartError: there is no such range.
    """
    for _ in range(len(AUTO_PORT_RANGE) if count <= len(AUTO_PORT_RANGE) else 0):
        start = _port_cursor.next_start(count)
        if all(bind_errno(host, port) is None for port in range(start, start + count)):
            return start
    raise StartError(
        f"cannot find {count} consecutive free ports between {AUTO_PORT_RANGE[0]} and {AUTO_PORT_RANGE[-1]}"
    )


def bind_errno(bind: str, port: int) -> int | None:
    """Try to listen on the `--bind` addresses. Return the errno on failure, or None."""
    try:
        addresses = resolve_bind(bind)
    except OSError:
        return errno.EADDRNOTAVAIL
    problems = [_try_listen(host, port) for host in addresses]
    missing = [problem for problem in problems if problem in ADDRESS_UNAVAILABLE_ERRNOS]
    for problem, may_be_missing in zip(problems, addresses.values(), strict=True):
        if problem is not None and not (may_be_missing and problem in ADDRESS_UNAVAILABLE_ERRNOS):
            return problem
    return missing[0] if len(missing) == len(addresses) else None


def _try_listen(host: str, port: int) -> int | None:
    family, _kind, _protocol, _name, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
    try:
        # Like the node, this ignores connections of an earlier process that linger in TIME_WAIT.
        socket.create_server(address, family=family, backlog=1).close()
    except OSError as exc:
        return exc.errno
    return None


def check_announced_port(before: ClusterConfig | None, after: ClusterConfig) -> None:
    """Raise `InputError` if a change makes several nodes announce one port. A new host has no `before`."""
    name = "cluster-announce-port"
    port, count = after.settings.get(name, "0"), len(after.nodes)
    # Earlier releases accepted this setting, and their hosts must still start.
    is_known = before is not None and before.settings.get(name) == port and len(before.nodes) >= count
    if port != "0" and count > 1 and not is_known:
        raise InputError(
            f"--{name} {port}: {count} nodes would announce the same port; set it to 0, and publish each "
            "node's port under its own number"
        )
