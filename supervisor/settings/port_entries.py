"""The cluster map entries that hold the settings changed with CONFIG SET at a plain port or a proxy port.

An entry is named `port PORT SETTING`. PORT is a plain port, or 0 for all shards that have slots.
The entry `port PORT is-redis-port` holds no setting. It marks a shard that some host serves at a Redis port.
"""

from collections.abc import Collection, Iterable
from typing import NamedTuple

_PREFIX = "port "
_REDIS_PORT_MARK = "is-redis-port"


class PortEntry(NamedTuple):
    """One setting of the nodes behind a port."""

    port: int
    setting: str

    @property
    def name(self) -> str:
        """The entry's name in the cluster map."""
        return f"{_PREFIX}{self.port} {self.setting}"

    @property
    def scope(self) -> str:
        """The nodes that the entry applies to, for messages."""
        return f"port {self.port}" if self.port else "the sharded nodes"


def is_port_entry(name: str) -> bool:
    """Return whether a name in the cluster map belongs to a `PortEntry` or is a `redis_port_mark`."""
    return name.startswith(_PREFIX)


def port_entries(names: Iterable[str]) -> list[PortEntry]:
    """Parse the port entries among these names from the cluster map."""
    return [each for each in _parse(names) if each.setting != _REDIS_PORT_MARK]


def redis_port_mark(port: int) -> str:
    """Return the name of the entry that keeps a port's shard from inheriting an eviction policy."""
    return PortEntry(port, _REDIS_PORT_MARK).name


def marked_redis_ports(names: Iterable[str]) -> set[int]:
    """Return the ports whose `redis_port_mark` is among these names from the cluster map."""
    return {each.port for each in _parse(names) if each.setting == _REDIS_PORT_MARK}


def _parse(names: Iterable[str]) -> list[PortEntry]:
    parts = (name.removeprefix(_PREFIX).partition(" ") for name in names if is_port_entry(name))
    return [PortEntry(int(port), setting) for port, _, setting in parts]


def entries_for_settings(names: Iterable[str], settings: Collection[str]) -> list[str]:
    """Return the port entries in `names` that set one of `settings`, at any port."""
    return [each.name for each in port_entries(names) if each.setting in settings]


def names_of_settings(names: Collection[str]) -> set[str]:
    """Replace all port entries with the names of their settings."""
    return {each.setting for each in port_entries(names)} | {
        name for name in names if not is_port_entry(name)
    }


def names_at_port(names: Collection[str], port: int) -> set[str]:
    """Replace the entries of `port` with the names of their settings, and omit those of other ports."""
    own = {each.setting for each in port_entries(names) if each.port == port}
    return own | {name for name in names if not is_port_entry(name)}
