"""The settings of a client."""

from __future__ import annotations

import enum
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, TypedDict

import attrs
from attrs.validators import ge, gt, in_, instance_of

from pycluster.client.events import Event
from pycluster.client.unix_sockets import UnixSockets

if TYPE_CHECKING:
    import ssl


class ReadFrom(enum.Enum):
    """The nodes of a shard that answer commands which only read."""

    PRIMARY = "primary"
    """The primary: a read sees every write that was acknowledged before it."""
    REPLICA = "replica"
    """A random replica, or the primary if there is none; may be behind by the replication delay."""
    ANY = "any"
    """The primary or a replica, at random."""


class OtherSettings(TypedDict, total=False):
    """redis-py's names for some settings, and for the address."""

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
    ssl_min_version: ssl.TLSVersion | None
    ssl_ciphers: str | None


class Settings(OtherSettings, total=False):
    """The keyword arguments of a client, for type checkers; :class:`ClientOptions` explains them."""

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
    read_from: ReadFrom
    pipeline_depth_max: int
    ssl_context: ssl.SSLContext | None
    unix_sockets: bool
    on_event: Callable[[Event], Any] | None


@attrs.frozen(kw_only=True)
class ClientOptions:
    """The settings of a client; made once, shared by everything in it.

    Attributes:
        username: The ACL user; None with a password means ``default``.
        password: None: no login.
        database: 0 in a cluster; a single server may have more.
        client_name: Shown by CLIENT LIST.
        protocol: 3 (RESP3, or RESP2 for servers that know only that) or 2.
        timeout_s: The time limit of a command, a pipeline or the wait for a connection, redirects and retries
            included.
        connect_timeout_s: The time limit for opening one connection, with its handshake.
        pool_size_max: Connections for each node; if all are in use, callers wait for one, up to their time
            limit.
        retries_max: How often a command is repeated when a node is unreachable, loading, or the cluster is
            down.
        retry_lost_writes: Also repeat writes whose reply was lost and that a repetition could change (INCR,
            LPUSH, ...). Reads and idempotent writes are always repeated.
        read_from: The nodes that answer reads.
        pipeline_depth_max: How many commands one pipeline may have.
        ssl_context: For TLS; None: without TLS.
        unix_sockets: Whether nodes on this machine are reached over their Unix sockets, where they have some.
        on_event: Called with redirects, repeated commands and new connections after lost ones.
        decode_responses: Return replies as str (UTF-8, undecodable bytes as surrogates) instead of bytes.
        timeout_ms: ``timeout_s`` in whole milliseconds, at least one.
        known_sockets: Those that nodes have named.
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
    read_from: ReadFrom = attrs.field(default=ReadFrom.PRIMARY, converter=ReadFrom)
    pipeline_depth_max: int = attrs.field(default=10_000, validator=[instance_of(int), gt(0)])
    ssl_context: ssl.SSLContext | None = None
    unix_sockets: bool = True
    on_event: Callable[[Event], Any] | None = None
    decode_responses: bool = False
    # Computed once, as every command needs it.
    timeout_ms: int = attrs.field(init=False)
    known_sockets: UnixSockets = attrs.field(init=False, factory=UnixSockets, eq=False, repr=False)

    @timeout_ms.default
    def _whole_ms(self) -> int:
        return max(1, round(self.timeout_s * 1_000))

    def tell(self, event: Event) -> None:
        """Call the listener with an event, if there is one."""
        if self.on_event is not None:
            self.on_event(event)

    def limit_ms(self, timeout_s: float | None, *, held_ms: int = 0) -> int:
        """``timeout_s`` in whole milliseconds, at least one.

        For None, it is :attr:`timeout_ms` and the time for which the server may block.
        """
        return self.timeout_ms + held_ms if timeout_s is None else max(1, round(timeout_s * 1_000))

    @property
    def connect_timeout_ms(self) -> int:
        """``connect_timeout_s`` in whole milliseconds, at least one."""
        return max(1, round(self.connect_timeout_s * 1_000))
