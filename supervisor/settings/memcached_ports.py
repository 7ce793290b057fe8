"""Memcached ports, as represented in `cluster.json`, in messages and in `--memcached-port`."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Self

import attrs

from pycluster.supervisor.errors import InputError
from pycluster.supervisor.settings.memory import added_up, is_port, read_own, split_port

OPTION = "--memcached-port"
FORMS = (
    "expected PORT, PORT,maxmemory=2gb or PORT=PLAINPORT/DATABASE; PORT=0 closes one port, and 0 closes all"
)


@attrs.frozen(kw_only=True)
class MemcachedPort:
    """A `port` that serves one `database` of a plain port over the memcached protocol.

    If `plain_port` equals `port`, the port has its own shard, which is not served over the Redis protocol
    there. A `plain_port` of 0 requests that the port be closed.
    """

    port: int
    plain_port: int
    database: int = 0

    @property
    def is_own(self) -> bool:
        """True if the port has its own shard."""
        return self.port == self.plain_port

    @property
    def is_closed(self) -> bool:
        """True if this entry requests that the port be closed."""
        return not self.plain_port

    @classmethod
    def read_all(cls, plain: Iterable[Mapping[str, Any]] | None) -> tuple[Self, ...] | None:
        """Deserialize the ports from a message or file. None stays None."""
        return None if plain is None else tuple(cls(**each) for each in plain)

    @staticmethod
    def write_all(ports: "Iterable[MemcachedPort] | None") -> list[dict[str, Any]] | None:
        """Serialize the ports; the inverse of `read_all`."""
        return None if ports is None else [attrs.asdict(each) for each in ports]

    def __str__(self) -> str:
        """Format the port in the syntax of `--memcached-port`."""
        if self.is_own or self.is_closed:
            return str(self.port) if self.is_own else f"{self.port}=0"
        return f"{self.port}={self.plain_port}/{self.database}"


@attrs.frozen
class GivenPorts:
    """The parsed `--memcached-port` options. Empty `ports` closes all memcached ports, and None leaves them
    unchanged.
    """

    ports: tuple[MemcachedPort, ...] | None = None
    settings: Mapping[int, Mapping[str, str]] = attrs.field(factory=dict)


def read_memcached_ports(words: Sequence[str]) -> GivenPorts:
    """Parse the `--memcached-port` values in order. Raises `InputError`."""
    if not words:
        return GivenPorts()
    if "0" in words:
        if len(words) > 1:
            raise InputError(
                f"{OPTION} 0 closes all memcached ports, so it cannot be combined with other values"
            )
        return GivenPorts(())
    ports: dict[int, MemcachedPort] = {}
    own: dict[int, dict[str, str]] = {}
    for text in words:
        place, given = split_port(text)
        each = _read(place)
        if each is None or (given and each.is_closed):
            raise InputError(f"{OPTION} {text!r}: {FORMS}")
        if given and not each.is_own:
            raise InputError(
                f"{OPTION} {text!r}: this port shares the data and memory of port "
                f"{each.plain_port}; change the setting with --plain-port "
                f"{each.plain_port},{next(iter(given))}=..."
            )
        if ports.setdefault(each.port, each) != each:
            raise InputError(f"{OPTION} {each.port} was given more than once with different targets")
        if given:
            settings = read_own(f"{OPTION} {each.port}", given)
            own[each.port] = added_up([*own.get(each.port, {}).items(), *settings.items()])
    return GivenPorts(tuple(ports.values()), own)


def _read(text: str) -> MemcachedPort | None:
    """Parse `PORT`, `PORT=PLAINPORT/DATABASE` or `PORT=0`. Return None if the text is invalid."""
    port, is_door, place = text.partition("=")
    if is_port(port) and place == "0":
        return MemcachedPort(port=int(port), plain_port=0)
    plain_port, has_database, database = place.partition("/")
    if not is_port(port) or (is_door and not is_port(plain_port)):
        return None
    if has_database and not database.isdecimal():
        return None
    return MemcachedPort(
        port=int(port), plain_port=int(plain_port if is_door else port), database=int(database or 0)
    )
