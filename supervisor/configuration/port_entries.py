"""The cluster map entries that hold the settings changed with CONFIG SET at a plain port or a proxy port.

An entry is named `port PORT SETTING`. PORT is a plain port, or 0 for all shards that have slots.
"""

from collections.abc import Collection, Iterable
from typing import NamedTuple

_PREFIX = "port "
REDIS_PORT_MARK = "is-redis-port"
"""The pseudo-setting with which release 0.5.0 marked the shards of Redis ports."""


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
    """Return whether a name in the cluster map belongs to a `PortEntry` or to the description."""
    return name.startswith(_PREFIX)


def port_entries(names: Iterable[str]) -> list[PortEntry]:
    """Parse the port entries among these names from the cluster map."""
    parts = (name.removeprefix(_PREFIX).partition(" ") for name in names if is_port_entry(name))
    entries = (PortEntry(int(port), setting) for port, _, setting in parts)
    return [each for each in entries if each.port >= 0 and each.setting != REDIS_PORT_MARK]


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
