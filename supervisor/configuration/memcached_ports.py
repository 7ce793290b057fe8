"""Memcached ports, as represented in `cluster.json`, in messages and in `--memcached-port`.

A port's protocol and database are not in the cluster map, which identifies the shard by its plain port.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Self

import attrs

from pycluster.node.proxy.spec import ProxyPort
from pycluster.supervisor.configuration.memory import (
    is_port,
    merge_repeated_settings,
    parse_port_overrides,
    split_port_settings,
)
from pycluster.supervisor.configuration.proxy_ports import parse_timeout_ms
from pycluster.supervisor.errors import InputError

MEMCACHED_PORT_OPTION = "--memcached-port"
SYNTAX_HINT = (
    "expected PORT, PORT,maxmemory=2gb, PORT=REDISPORT/DATABASE or PORT=cluster[/DATABASE]; PORT=0 closes "
    "one port, and 0 closes all"
)


@attrs.frozen(kw_only=True)
class MemcachedPort:
    """A `port` that serves one `database` of a plain port over the memcached protocol.

    If `plain_port` equals `port`, the port has its own shard, and does not serve that shard over the Redis
    protocol. A `plain_port` of 0 requests that the port be closed.
    """

    port: int
    plain_port: int
    database: int = 0

    @property
    def has_own_shard(self) -> bool:
        """True if the port has its own shard."""
        return self.port == self.plain_port

    @property
    def is_close_request(self) -> bool:
        """True if this entry requests that the port be closed."""
        return not self.plain_port

    @classmethod
    def deserialize_all(cls, plain: Iterable[Mapping[str, Any]] | None) -> tuple[Self, ...] | None:
        """Deserialize the ports from a message or file. None stays None."""
        return None if plain is None else tuple(cls(**each) for each in plain)

    @staticmethod
    def serialize_all(ports: "Iterable[MemcachedPort] | None") -> list[dict[str, Any]] | None:
        """Serialize the ports; the inverse of `deserialize_all`."""
        return None if ports is None else [attrs.asdict(each) for each in ports]

    def __str__(self) -> str:
        """Format the port in the syntax of `--memcached-port`."""
        if self.has_own_shard or self.is_close_request:
            return str(self.port) if self.has_own_shard else f"{self.port}=0"
        return f"{self.port}={self.plain_port}/{self.database}"


@attrs.frozen
class MemcachedPortOptions:
    """The parsed `--memcached-port` options. Empty `ports` closes all memcached ports, and None leaves them
    unchanged. `proxied` holds the ports of the form `PORT=cluster`, which the proxy serves.
    """

    ports: tuple[MemcachedPort, ...] | None = None
    settings: Mapping[int, Mapping[str, str]] = attrs.field(factory=dict)
    proxied: tuple[ProxyPort, ...] = ()


def parse_memcached_ports(values: Sequence[str]) -> MemcachedPortOptions:
    """Parse the `--memcached-port` values in order. Raises `InputError`."""
    if not values:
        return MemcachedPortOptions()
    if "0" in values:
        if len(values) > 1:
            raise InputError(
                f"{MEMCACHED_PORT_OPTION} 0 closes all memcached ports, so it cannot be combined "
                "with other values"
            )
        return MemcachedPortOptions(())
    ports: dict[int, MemcachedPort | ProxyPort] = {}
    overrides: dict[int, dict[str, str]] = {}
    for text in values:
        target, given = split_port_settings(text)
        if (proxied := _parse_proxied_port(text, target, given)) is not None:
            _add_port(ports, proxied)
            continue
        each = _parse_port(target)
        if each is None or (given and each.is_close_request):
            raise InputError(f"{MEMCACHED_PORT_OPTION} {text!r}: {SYNTAX_HINT}")
        if given and not each.has_own_shard:
            raise InputError(
                f"{MEMCACHED_PORT_OPTION} {text!r}: this port shares the data and memory of port "
                f"{each.plain_port}; change the setting with that port's option, such as --redis-port "
                f"{each.plain_port},{next(iter(given))}=..."
            )
        _add_port(ports, each)
        if given:
            settings = parse_port_overrides(f"{MEMCACHED_PORT_OPTION} {each.port}", given)
            overrides[each.port] = merge_repeated_settings(
                [*overrides.get(each.port, {}).items(), *settings.items()]
            )
    return MemcachedPortOptions(
        tuple(each for each in ports.values() if isinstance(each, MemcachedPort)) or None,
        overrides,
        tuple(each for each in ports.values() if isinstance(each, ProxyPort)),
    )


def _add_port(ports: dict[int, MemcachedPort | ProxyPort], each: MemcachedPort | ProxyPort) -> None:
    if ports.setdefault(each.port, each) != each:
        raise InputError(
            f"{MEMCACHED_PORT_OPTION} {each.port} was given more than once with different targets"
        )


def _parse_proxied_port(text: str, target: str, given: Mapping[str, str]) -> ProxyPort | None:
    """Parse `PORT=cluster[/DATABASE]` with its options. Return None if `target` has another form."""
    port, _, data = target.partition("=")
    name, has_database, database = data.partition("/")
    if name != "cluster" or not is_port(port) or (has_database and not database.isdecimal()):
        return None
    known = "this port shares the data and memory of the cluster, and its only option is timeout"
    timeout_ms = parse_timeout_ms(f"{MEMCACHED_PORT_OPTION} {text!r}", given, known=known)
    return ProxyPort(port=int(port), is_memcached=True, database=int(database or 0), timeout_ms=timeout_ms)


def _parse_port(text: str) -> MemcachedPort | None:
    """Parse `PORT`, `PORT=PLAINPORT/DATABASE` or `PORT=0`. Return None if the text is invalid."""
    port, has_target, target = text.partition("=")
    if is_port(port) and target == "0":
        return MemcachedPort(port=int(port), plain_port=0)
    plain_port, has_database, database = target.partition("/")
    if not is_port(port) or (has_target and not is_port(plain_port)):
        return None
    if has_database and not database.isdecimal():
        return None
    return MemcachedPort(
        port=int(port), plain_port=int(plain_port if has_target else port), database=int(database or 0)
    )
