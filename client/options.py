"""Client settings."""

import enum
from collections.abc import Callable, Sequence
from typing import Any, TypedDict
lazy import ssl

import attrs
from attrs.validators import ge, gt, in_, instance_of, optional

from pycluster.client.address import Address
from pycluster.client.connect_timing import ConnectLatency
from pycluster.client.events import Event
from pycluster.client.protocol.tokens import TokenSource
from pycluster.client.unix_sockets import UnixSockets

# Importing `ssl` is slow. TypedDict and attrs evaluate the annotations of a class, but not its aliases.
type SSLContext = ssl.SSLContext
type TLSVersion = ssl.TLSVersion


class ReadFrom(enum.Enum):
    """Selects which nodes of a shard serve read-only commands."""

    PRIMARY = "primary"
    """Read from the primary. A read sees every write that was acknowledged before it."""
    REPLICA = "replica"
    """Read from a random replica, or the primary if there is none. Replication lag can cause stale reads."""
    ANY = "any"
    """Read from a random node of the shard, primary or replica."""


class OtherSettings(TypedDict, total=False):
    """Keyword arguments accepted for compatibility with redis-py: setting aliases and server addresses."""

    startup_nodes: Sequence[Any]
    url: str
    db: int
    socket_timeout: float | None
    socket_connect_timeout: float | None
    max_connections: int | None
    read_from_replicas: bool
    ssl: bool
    ssl_ca_certs: str | None
    ssl_ca_path: str | None
    ssl_ca_data: str | bytes | None
    ssl_certfile: str | None
    ssl_keyfile: str | None
    ssl_password: str | None
    ssl_cert_reqs: str | int | None
    ssl_check_hostname: bool
    ssl_min_version: TLSVersion | None
    ssl_ciphers: str | None


class Settings(OtherSettings, total=False):
    """The keyword arguments of a client, for type checkers. :class:`ClientOptions` documents them."""

    username: str | None
    password: str | None
    database: int
    client_name: str | None
    protocol: int
    timeout_s: float
    connect_timeout_s: float
    pool_size_max: int
    retries_max: int
    retry_lost_writes: bool
    idempotency_tokens: bool
    read_from: ReadFrom
    zone: str | None
    pipeline_depth_max: int
    ssl_context: SSLContext | None
    unix_sockets: bool
    address_remap: Callable[[tuple[str, int]], tuple[str, int]] | None
    on_event: Callable[[Event], Any] | None


@attrs.frozen(kw_only=True)
class ClientOptions:
    """The immutable settings of a client, shared by all its components.

    Attributes:
        username: The ACL user. If None and a password is set, the ``default`` user is used.
        password: The password, or None to skip authentication.
        database: The database number. In cluster mode it must be below the ``cluster-databases`` setting.
        client_name: The connection name shown by CLIENT LIST.
        protocol: The RESP version, 2 or 3. Version 3 falls back to RESP2 if the server lacks RESP3. With
            version 2, a near cache's tracking connections and ``dedicated(protocol=3)`` still use RESP3.
        timeout_s: The timeout for a command, a pipeline or the wait for a connection, including redirects and
            retries.
        connect_timeout_s: The timeout for each round trip of opening a connection. It excludes the DNS
            lookup. An open connection survives a network fault of this duration.
        pool_size_max: The maximum number of connections per node. If all are in use, callers wait in order of
            arrival until their timeout expires. Blocking commands use additional connections, and never wait.
        retries_max: The maximum number of retries when a node is unreachable or loading, the cluster is
            down, or nodes redirect to each other.
        retry_lost_writes: Also retry non-idempotent writes (INCR, LPUSH, ...) whose reply was lost and that
            have no idempotency token. Such a write may then run twice. Other commands are always retried.
        idempotency_tokens: Send non-idempotent writes with a token if the server supports it, so that a retry
            never executes them twice.
        read_from: Which nodes serve reads; see :class:`ReadFrom`. A replica that has just started has no keys
            until its full sync completes.
        zone: The caller's availability zone. Among the nodes that ``read_from`` allows, reads use those in
            this zone if there are any.
        pipeline_depth_max: The maximum number of commands in one pipeline.
        ssl_context: The TLS context, or None for plaintext connections.
        unix_sockets: Connect to nodes on this machine over their Unix sockets, if they have any.
        address_remap: A function from the ``(host, port)`` of a seed or node to the address to connect to,
            for example behind NAT. TLS verifies the original host.
        on_event: A callback for redirects, retries, reconnections and stale hits. It receives a
            :class:`Redirected`, :class:`Retried`, :class:`Reconnected` or :class:`StaleHit` event.
        decode_responses: Return strings as ``str`` instead of ``bytes``. They are decoded as UTF-8, and
            undecodable bytes become surrogates, which are sent back unchanged.
        timeout_ms: ``timeout_s`` in whole milliseconds, at least 1.
        known_sockets: The Unix sockets that nodes have advertised.
        latency: The measured duration of connecting.
        tokens: The sessions for idempotency tokens.
    """

    username: str | None = None
    password: str | None = attrs.field(default=None, repr=False)
    database: int = attrs.field(default=0, validator=[instance_of(int), ge(0)])
    client_name: str | None = None
    protocol: int = attrs.field(default=3, validator=in_((2, 3)))
    timeout_s: float = attrs.field(default=5.0, validator=gt(0))
    connect_timeout_s: float = attrs.field(default=1.0, validator=gt(0))
    pool_size_max: int = attrs.field(default=32, validator=[instance_of(int), gt(0)])
    retries_max: int = attrs.field(default=16, validator=[instance_of(int), ge(0)])
    retry_lost_writes: bool = False
    idempotency_tokens: bool = True
    read_from: ReadFrom = attrs.field(default=ReadFrom.PRIMARY, converter=ReadFrom)
    zone: str | None = attrs.field(default=None, validator=optional(instance_of(str)))
    pipeline_depth_max: int = attrs.field(default=10_000, validator=[instance_of(int), gt(0)])
    ssl_context: SSLContext | None = None
    unix_sockets: bool = True
    address_remap: Callable[[tuple[str, int]], tuple[str, int]] | None = None
    on_event: Callable[[Event], Any] | None = None
    decode_responses: bool = False
    # Precomputed, because every command needs it.
    timeout_ms: int = attrs.field(init=False)
    known_sockets: UnixSockets = attrs.field(init=False, factory=UnixSockets, eq=False, repr=False)
    latency: ConnectLatency = attrs.field(init=False, factory=ConnectLatency, eq=False, repr=False)
    tokens: TokenSource = attrs.field(init=False, factory=TokenSource, eq=False, repr=False)

    @timeout_ms.default
    def _default_timeout_ms(self) -> int:
        return max(1, round(self.timeout_s * 1_000))

    def tell(self, event: Event) -> None:
        """Pass an event to the ``on_event`` callback, if one is set."""
        if self.on_event is not None:
            self.on_event(event)

    def dial_address(self, address: Address) -> Address:
        """Return the address to connect to for the node at ``address``."""
        return address if self.address_remap is None else Address(*self.address_remap(address))

    def limit_ms(self, timeout_s: float | None, *, held_ms: int = 0) -> int:
        """Convert ``timeout_s`` to whole milliseconds, at least 1.

        If it is None, return :attr:`timeout_ms` plus ``held_ms``, the time for which the server may block.
        """
        return self.timeout_ms + held_ms if timeout_s is None else max(1, round(timeout_s * 1_000))

    @property
    def connect_timeout_ms(self) -> int:
        """``connect_timeout_s`` in whole milliseconds, at least 1."""
        return max(1, round(self.connect_timeout_s * 1_000))

    @property
    def open_timeout_ms(self) -> int:
        """The total time for opening a connection that no command's deadline limits."""
        return self.timeout_ms + 2 * self.connect_timeout_ms
