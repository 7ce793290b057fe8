"""The ports for clients without cluster support. No I/O."""

from typing import Literal, get_args

import attrs

from pycluster.node.proxy.spec import TIMEOUT_MS_DEFAULT

PortKind = Literal["plain", "proxy", "memcached", "redis", "cache"]
PORT_KINDS: tuple[PortKind, ...] = get_args(PortKind)
PER_SHARD = "per-shard"
TRANSACTIONS_DEFAULTS: dict[PortKind, str] = {"proxy": "atomic", "cache": "batches"}
"""The value of the option `transactions` other than `per-shard`, for each kind of port that has it."""


@attrs.frozen
class Port:
    """A client port, or a request of `up` to open, change or close one.

    Attributes:
        number: The TCP port. A request to close port 0 closes all ports of its kind.
        kind: The option that configures the port is `--KIND-port`.
        plain_port: The port that identifies the shard with the data; 0 for all shards with slots.
        database: The database that memcached clients use.
        splits_transactions: Whether any MULTI may span slots (`transactions=per-shard`). At a cache port, a
            batch always may. In a request, None keeps the option.
        timeout_ms: How long the proxy waits for an unavailable shard. In a request, 0 keeps the timeout.
        is_closed: Whether this is a request to close the port.
    """

    number: int
    kind: PortKind
    plain_port: int = attrs.Factory(
        lambda self: 0 if self.kind in ("proxy", "cache") else self.number, takes_self=True
    )
    database: int = 0
    splits_transactions: bool | None = False
    timeout_ms: int = TIMEOUT_MS_DEFAULT
    is_closed: bool = False

    @property
    def has_own_shard(self) -> bool:
        """Whether the port has its own nodes, so that closing it deletes data."""
        return self.plain_port == self.number and self.kind != "proxy"

    @property
    def is_proxied(self) -> bool:
        """Whether the proxy serves the port. Otherwise the shard's primary or the relay does."""
        return not self.plain_port if self.kind == "memcached" else self.kind != "plain"

    @property
    def transactions(self) -> str:
        """The value of the option `transactions` of a cache port or a proxy port."""
        return PER_SHARD if self.splits_transactions else TRANSACTIONS_DEFAULTS[self.kind]

    @property
    def label(self) -> str:
        """The port's kind in messages."""
        return "Redis" if self.kind == "redis" else self.kind

    @property
    def option(self) -> str:
        """The option of `up` that configures the port."""
        return f"--{self.kind}-port"

    @property
    def close_option(self) -> str:
        """The option and value that close the port."""
        return f"{self.option} {self.number}=0"

    def __str__(self) -> str:
        """Format the port and its target as the value of `option`."""
        if self.has_own_shard or self.kind == "cache":
            return str(self.number)
        database = f"/{self.database}" if self.kind == "memcached" else ""
        return f"{self.number}={self.plain_port or 'cluster'}{database}"
