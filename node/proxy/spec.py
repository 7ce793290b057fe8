"""The proxy's configuration, which the supervisor sends to the proxy process."""

from collections.abc import Iterable, Mapping
from typing import Any, Literal, Self

import attrs

from pycluster.runtime.sockets.link_timeout import link_timeout_s

CONTROL_SOCKET_NAME = "proxy.sock"
"""The socket in the cluster directory on which the proxy receives its configuration and reports its stats."""
TIMEOUT_MS_DEFAULT = 5_000
"""Stored configurations and the Helm chart spell out this default. A longer link timeout extends it."""
WORKERS_DEFAULT = 1
DERIVED_WORKERS_MAX = 8
WORKERS_MAX = 256

Purpose = Literal["general", "redis", "cache"]


def default_workers(cores_count: int) -> int:
    """Return the threads per port for a host with this many cores. The nodes need the other half of them."""
    return min(max(cores_count // 2, WORKERS_DEFAULT), DERIVED_WORKERS_MAX)


@attrs.frozen(kw_only=True)
class ProxyPort:
    """A port that the proxy serves.

    Attributes:
        plain_port: The plain port whose shard it serves; 0 if it serves all slots.
        is_memcached: Whether it speaks the memcached protocol instead of the Redis protocol.
        database: The database that memcached clients use.
        splits_transactions: Whether any MULTI may span slots (`transactions=per-shard`).
        timeout_ms: How long a request waits for an unavailable shard.
        purpose: "redis" for `--redis-port`, "cache" for `--cache-port`, and otherwise "general".
    """

    port: int
    plain_port: int = 0
    is_memcached: bool = attrs.field(default=False, converter=bool)
    database: int = 0
    splits_transactions: bool = attrs.field(default=False, converter=bool)
    timeout_ms: int = TIMEOUT_MS_DEFAULT
    purpose: Purpose = "general"

    @property
    def kind(self) -> str:
        """The kind of port in messages: `Redis`, `cache`, `memcached` or `proxy`."""
        general = "memcached" if self.is_memcached else "proxy"
        return {"redis": "Redis", "cache": "cache", "general": general}[self.purpose]

    @property
    def options(self) -> list[str]:
        """The options that differ from their defaults, in the syntax of the port's `up` option."""
        timeout = [] if self.timeout_ms == TIMEOUT_MS_DEFAULT else [f"timeout={self.timeout_ms / 1_000:g}"]
        return ["transactions=per-shard", *timeout] if self.splits_transactions else timeout

    @staticmethod
    def serialize_all(ports: Iterable[ProxyPort]) -> list[dict[str, Any]]:
        """Serialize the ports. The bus recognizes a general port by its omitted purpose."""
        return [attrs.asdict(each, filter=lambda _field, value: value != "general") for each in ports]

    @classmethod
    def deserialize_all(cls, plain: Iterable[Mapping[str, Any]]) -> tuple[Self, ...]:
        """Deserialize the ports from a message or file."""
        return tuple(cls(**each) for each in plain)


@attrs.frozen(kw_only=True)
class ProxyConfig:
    """Everything that the proxy needs in addition to its listening sockets and the bus's view.

    Attributes:
        workers: The number of threads per port.
        settings: The settings of this host's nodes, by plain port; 0 for the nodes with slots.
        secret: The current secret of the nodes.
        local_nodes: The ids of this host's nodes.
    """

    ports: tuple[ProxyPort, ...] = ()
    workers: int = WORKERS_DEFAULT
    settings: Mapping[int, Mapping[str, str]] = attrs.field(factory=dict, repr=False)
    secret: str = attrs.field(default="", repr=False)
    local_nodes: tuple[str, ...] = ()

    def to_plain(self) -> dict[str, Any]:
        """Serialize the configuration for a frame, whose maps must have text keys."""
        settings = {str(port): dict(values) for port, values in self.settings.items()}
        return {**attrs.asdict(self), "ports": ProxyPort.serialize_all(self.ports), "settings": settings}

    @classmethod
    def from_plain(cls, fields: Mapping[str, Any]) -> Self:
        """Parse the output of `to_plain`."""
        return cls(
            ports=ProxyPort.deserialize_all(fields["ports"]),
            workers=fields["workers"],
            settings={int(port): values for port, values in fields["settings"].items()},
            secret=fields["secret"],
            local_nodes=tuple(fields["local_nodes"]),
        )


def effective_timeout_ms(timeout_ms: int, settings: Mapping[str, str]) -> int:
    """Return a port's timeout, given its `timeout` option and the settings of its nodes.

    The default outlasts a short network fault and the failover of a lost host.
    """
    if timeout_ms != TIMEOUT_MS_DEFAULT:
        return timeout_ms
    return max(timeout_ms, round(1_000 * link_timeout_s(int(settings.get("cluster-node-timeout", 0)))))
