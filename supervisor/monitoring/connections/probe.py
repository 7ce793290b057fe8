"""The address and credentials of a node, and blocking requests on its client port."""

import socket
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Self

import attrs
lazy import trio

from pycluster.runtime.bind import connect_host
from pycluster.runtime.member_login import INTERNAL_USER
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.monitoring.connections.exchange import (
    Exchange,
    ProbeError,
    Query,
    log_in_blocking,
    pack_command,
    request_replies,
    run_exchange_blocking,
)
lazy from pycluster.runtime.certificates import TlsFiles

# A node that does not reply within this time is busy or suspended.
PROBE_TIMEOUT_S = 2.0
CONCURRENT_PROBES_MAX = 32
COMMAND_REPLIES_BYTES_MAX = 512 * 1024 * 1024
"""The limit for `execute`, whose replies may contain key names."""


@attrs.frozen
class Target:
    """A node's address and credentials.

    Both sides prove that they know the cluster `secret`. Every node accepts the secret regardless of its ACL
    users. An empty secret means that the server is not a cluster node. A node on another host may require
    `tls`.
    """

    host: str
    port: int
    is_plain: bool = False
    secret: str = attrs.field(default="", repr=False)
    tls: "TlsFiles | None" = None  # noqa: UP037 - attrs would resolve the lazy import

    @classmethod
    def from_bind(cls, bind: str, port: int) -> Self:
        """Return the target for a local server that listens on `bind`."""
        return cls(connect_host(bind), port)

    @classmethod
    def for_local_node(cls, config: ClusterConfig, plan: NodePlan) -> Self:
        """Return the target for a local node of the cluster."""
        target = cls.from_bind(config.host, plan.port)
        return attrs.evolve(target, is_plain=bool(plan.plain_port), secret=config.secret)

    @classmethod
    def for_node(cls, config: ClusterConfig, host: str, port: int, *, is_plain: bool = False) -> Self:
        """Return the target for a node of the cluster on any host."""
        target = cls.from_bind(host, port)
        return attrs.evolve(target, is_plain=is_plain, secret=config.secret, tls=_tls_between_hosts(config))

    def connect(self) -> socket.socket:
        """Open a connection, with a timeout of `PROBE_TIMEOUT_S` per operation. Raises `OSError`."""
        connection = socket.create_connection((self.host, self.port), timeout=PROBE_TIMEOUT_S)
        if self.tls is None:
            return connection
        try:
            return self.tls.context(server_side=False).wrap_socket(connection)
        except ValueError as exc:
            connection.close()
            raise ConnectionError(str(exc)) from exc

    async def open_stream(self) -> trio.abc.Stream:
        """Async version of `connect`, without a timeout."""
        try:
            context = None if self.tls is None else self.tls.context(server_side=False)
        except ValueError as exc:
            raise ConnectionError(str(exc)) from exc
        stream = await trio.open_tcp_stream(self.host, self.port)
        # With `https_compatible`, closing does not wait for the node, and EOF is reported as on a socket.
        return stream if context is None else trio.SSLStream(stream, context, https_compatible=True)


def _tls_between_hosts(config: ClusterConfig) -> TlsFiles | None:
    if not config.settings.get("tls-cert-file"):
        return None
    return TlsFiles.between_hosts(config.settings)


def client_options(config: ClusterConfig) -> dict[str, Any]:
    """Return the client options that authenticate to every node of the cluster, including remote ones."""
    tls = _tls_between_hosts(config)
    login = {"username": INTERNAL_USER, "password": config.secret}
    return {**login, **({"ssl_context": tls.context(server_side=False)} if tls else {})}


def query_blocking[T](target: Target, query: Query[T], *, timeout_s: float = PROBE_TIMEOUT_S) -> T:
    """Run a query on a new connection, with a timeout per socket operation. Raises `ProbeError`."""
    try:
        return _run(target, query.exchange(is_plain=target.is_plain), timeout_s)
    except OSError as exc:
        raise ProbeError(str(exc)) from exc


def execute(
    target: Target, commands: Sequence[tuple[str, ...]], *, timeout_s: float = PROBE_TIMEOUT_S
) -> list[object]:
    """Send commands to a node and return the replies, with errors as values. Blocks. Raises `OSError`."""
    exchange = request_replies(
        b"".join(map(pack_command, commands)), len(commands), bytes_max=COMMAND_REPLIES_BYTES_MAX
    )
    return _run(target, exchange, timeout_s)


def map_concurrently[T](request: Callable[..., T], *arguments: Iterable[Any]) -> list[T]:
    """Like `map`, but in threads, so that the timeouts of several hung nodes do not add up. Blocks."""
    with ThreadPoolExecutor(CONCURRENT_PROBES_MAX) as pool:
        return list(pool.map(request, *arguments))


def _run[T](target: Target, exchange: Exchange[T], timeout_s: float) -> T:
    with target.connect() as connection:
        connection.settimeout(timeout_s)
        log_in_blocking(connection, target.secret)
        return run_exchange_blocking(connection, exchange)


def reply_to_dict(reply: object) -> dict[str, Any]:
    """Convert a flat field-value reply to a dict."""
    items = reply if isinstance(reply, list) else []
    return dict(zip(map(str, items[::2]), items[1::2], strict=True))
