"""Queries a node on its client port for its own status and its view of the cluster.

This lets the supervisor check a node's health the way a client would. `probe_node` and `probe_node_blocking`
are the async and blocking drivers of the same exchange.
"""

import socket
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any, Self

import attrs

from pycluster.runtime.member_login import INTERNAL_USER
from pycluster.supervisor.connections.exchange import (
    Exchange,
    request_replies,
    run_exchange,
    run_exchange_blocking,
)
from pycluster.supervisor.connections.node_login import log_in, log_in_blocking
from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.report.node_replies import (
    NodeReply,
    ProbeError,
    pack_command,
    parse_probe_replies,
    probe_commands,
)

if TYPE_CHECKING:
    import trio

    from pycluster.runtime.certificates import TlsFiles

# A node that does not reply within this time is busy or suspended.
PROBE_TIMEOUT_S = 0.5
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
    tls: "TlsFiles | None" = None

    @classmethod
    def from_bind(cls, bind: str, port: int) -> Self:
        """Return the target for a local server that listens on `bind`."""
        host = {"0.0.0.0": "127.0.0.1", "*": "127.0.0.1", "::": "::1"}.get(bind, bind)
        return cls(host, port)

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

    async def open_stream(self) -> "trio.abc.Stream":
        """Async version of `connect`, without a timeout."""
        import trio

        try:
            context = None if self.tls is None else self.tls.context(server_side=False)
        except ValueError as exc:
            raise ConnectionError(str(exc)) from exc
        stream = await trio.open_tcp_stream(self.host, self.port)
        # With `https_compatible`, closing does not wait for the node, and EOF is reported as on a socket.
        return stream if context is None else trio.SSLStream(stream, context, https_compatible=True)


def _tls_between_hosts(config: ClusterConfig) -> "TlsFiles | None":
    if not config.settings.get("tls-cert-file"):
        return None
    # Imported lazily to keep startup fast; most clusters do not need it.
    from pycluster.runtime.certificates import TlsFiles

    return TlsFiles.between_hosts(config.settings)


def client_options(config: ClusterConfig) -> dict[str, Any]:
    """Return the client options that authenticate to every node of the cluster, including remote ones."""
    tls = _tls_between_hosts(config)
    login = {"username": INTERNAL_USER, "password": config.secret}
    return {**login, **({"ssl_context": tls.context(server_side=False)} if tls else {})}


async def probe_node(target: Target) -> NodeReply:
    """Probe a node. Raises `ProbeError` if there is no valid reply within `PROBE_TIMEOUT_S`."""
    import trio

    try:
        with trio.fail_after(PROBE_TIMEOUT_S):
            async with await target.open_stream() as stream:
                return await run_exchange(stream, _probe(target))
    except trio.TooSlowError as exc:
        raise ProbeError("no response") from exc
    except OSError as exc:
        raise ProbeError(str(exc)) from exc


def probe_node_blocking(target: Target) -> NodeReply:
    """Blocking version of `probe_node`."""
    try:
        with target.connect() as connection:
            return run_exchange_blocking(connection, _probe(target))
    except OSError as exc:
        raise ProbeError(str(exc)) from exc


def _probe(target: Target) -> Exchange[NodeReply]:
    yield from log_in(target.secret)
    commands = probe_commands(is_plain=target.is_plain)
    replies = yield from request_replies(b"".join(map(pack_command, commands)), len(commands))
    return parse_probe_replies(replies, is_plain=target.is_plain)


def execute(
    target: Target, commands: Sequence[tuple[str, ...]], *, timeout_s: float = PROBE_TIMEOUT_S
) -> list[object]:
    """Send commands to a node and return the replies, with errors as values. Blocks. Raises `OSError`."""
    exchange = request_replies(
        b"".join(map(pack_command, commands)), len(commands), bytes_max=COMMAND_REPLIES_BYTES_MAX
    )
    with target.connect() as connection:
        connection.settimeout(timeout_s)
        log_in_blocking(connection, target.secret)
        return run_exchange_blocking(connection, exchange)


def reply_to_dict(reply: object) -> dict[str, object]:
    """Convert a flat field-value reply to a dict."""
    items = reply if isinstance(reply, list) else []
    return dict(zip(map(str, items[::2]), items[1::2], strict=True))


def probe_nodes(targets: Sequence[Target]) -> list[NodeReply | None]:
    """Probe the nodes concurrently, because some may hang. The result is None for a node that does not
    reply.
    """
    if not targets:
        return []
    with ThreadPoolExecutor(min(len(targets), CONCURRENT_PROBES_MAX)) as pool:
        return list(pool.map(_probe_or_none, targets))


def _probe_or_none(target: Target) -> NodeReply | None:
    try:
        return probe_node_blocking(target)
    except ProbeError:
        return None
