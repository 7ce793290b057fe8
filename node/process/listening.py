"""Opens the node's TCP and Unix listening sockets."""

import errno
import logging
import resource
from pathlib import Path

from pycluster.node._engine import Engine
from pycluster.runtime.bind import ADDRESS_UNAVAILABLE_ERRNOS, resolve_bind
from pycluster.runtime.sockets.client_sockets import (
    SOCKET_MODE,
    ensure_socket_directory,
    group_id,
    socket_path,
)
from pycluster.runtime.sockets.listeners import open_listeners

log = logging.getLogger(__name__)


class ListenError(Exception):
    """The port is in use, or the address does not belong to this machine. `port` is None for a Unix
    socket.
    """

    def __init__(self, host: str, port: int | None, cause: OSError) -> None:
        reason = cause.strerror or str(cause)
        in_use = f"{host} is in use" if port is None else f"port {port} is in use"
        super().__init__(in_use if cause.errno == errno.EADDRINUSE else f"cannot listen on {host}: {reason}")
        self.port, self.reason = port, reason
        self.address = host if port is None else _format_host_port(host, port)


def listen(engine: Engine, bind: str, port: int, *, tls: bool = False) -> int:
    """Listen on all addresses in ``bind`` that exist on this host.

    Args:
        engine: The engine that serves the clients.
        bind: Addresses in the format of :func:`parse_bind`.
        port: The port; 0 picks a free one.
        tls: Whether clients must use TLS.

    Returns:
        The bound port.

    Raises:
        ListenError: listening on an address fails, or all addresses are missing. An optional address that is
            missing is skipped.
    """
    try:
        addresses = resolve_bind(bind)
    except OSError as exc:
        raise ListenError(bind, port, exc) from exc
    missing: dict[str, OSError] = {}
    configured_maxclients = _maxclients(engine)
    for host, may_be_missing in addresses.items():
        try:
            port = engine.listen_tls(host, port) if tls else engine.listen(host, port)
        except OSError as exc:
            if not (may_be_missing and exc.errno in ADDRESS_UNAVAILABLE_ERRNOS):
                raise ListenError(host, port, exc) from exc
            missing[host] = exc
            log.info("not listening on %s: %s", host, exc.strerror)
    if len(missing) == len(addresses):
        raise ListenError(bind, port, next(iter(missing.values())))
    bound = ", ".join(_format_host_port(host, port) for host in addresses if host not in missing)
    log.info("listening on %s%s", bound, " for TLS" if tls else "")
    if (clients := _maxclients(engine)) < configured_maxclients:
        files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        text = (
            "maxclients was reduced to %d from %d because the open-file limit is %d; raise it with ulimit -n"
        )
        log.warning(text, clients, configured_maxclients, files)
    return port


def listen_memcached(engine: Engine, bind: str, port: int) -> None:
    """Listen for memcached clients on all addresses in ``bind``, serving database 0. Raises `ListenError`."""
    try:
        listeners = open_listeners(bind, port)
    except OSError as exc:
        raise ListenError(bind, port, exc) from exc
    for each in listeners:
        # The engine duplicates the descriptor.
        with each:
            engine.hold_memcached_port(each.fileno())
    engine.open_plain_port()
    log.info("listening for memcached clients on %s", _format_host_port(bind, port))


def listen_unix(engine: Engine) -> None:
    """Also listen on the Unix socket configured in ``unixsocket``, if any. Raises `ListenError`."""
    path = engine.config_get("unixsocket")["unixsocket"]
    if not path:
        return
    try:
        _listen_on_unix_socket(engine, path)
    except OSError as exc:
        raise ListenError(path, None, exc) from exc
    log.info("listening on %s", path)


def listen_local_socket(engine: Engine, directory: Path, port: int) -> None:
    """Try to listen on the Unix socket that corresponds to `port` in the cluster directory.

    If that fails, local clients use TCP like remote ones.
    """
    path = socket_path(directory, port)
    try:
        ensure_socket_directory(path.parent)
        _listen_on_unix_socket(engine, str(path), mode_default=SOCKET_MODE)
    except OSError as exc:
        text = "local clients will use TCP: cannot listen on %s: %s"
        log.warning(text, path, exc.strerror or exc)
    else:
        log.info("listening on %s", path)


def _listen_on_unix_socket(engine: Engine, path: str, mode_default: int | None = None) -> None:
    """Listen on a Unix socket with the configured mode and group. Raises `OSError`."""
    settings = engine.config_get("unixsocket*")
    mode, group = int(settings["unixsocketperm"], 8), settings["unixsocketgroup"]
    engine.listen_unix(path, mode=mode or mode_default, group=group_id(group) if group else None)


def _format_host_port(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _maxclients(engine: Engine) -> int:
    return int(engine.config_get("maxclients")["maxclients"])
