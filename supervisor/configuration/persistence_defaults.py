"""The persistence that a store or a cache has unless the user sets `appendonly`. No I/O.

A host records its shards' history as marks in `ClusterConfig.defaulted`:

| Mark | Meaning |
|---|---|
| `shard-defaults` | The host has these defaults. A host of an older cluster gets them after the upgrade. |
| `save-keeps-aof` | `save` decides only snapshots. Up to release 0.10.0, it also turned the AOF off. |
| `port N no appendonly` | A client turned the shard's AOF off in that way. This stands for `appendonly no`. |
| `port N appendonly` | The shard has been a store, and keeps its AOF even as a cache. |
| `port N save` | The shard keeps its save points. Without the previous mark, its AOF waits for disk space. |

Port 0 stands for the shards with slots.
"""

from collections.abc import Collection, Iterable

from pycluster.node.settings.layers import Resolved, Source
from pycluster.runtime.shard_kind import PERSISTENCE_DEFAULT_SETTING, PersistenceDefault, is_cache
from pycluster.supervisor.configuration.open_users import PROTECTED_DEFAULT_MARK
from pycluster.supervisor.configuration.settings import STOP_WRITES_SETTING

SHARD_DEFAULTS_MARK = "shard-defaults"
SAVE_RULE_MARK = "save-keeps-aof"
_PORT_MARK_PREFIX = "port "


def aof_mark(port: int) -> str:
    """Return the mark of a shard that has been a store."""
    return f"{_PORT_MARK_PREFIX}{port} appendonly"


def no_aof_mark(port: int) -> str:
    """Return the mark of a shard whose AOF a client of release 0.10.0 or earlier has turned off."""
    return f"{_PORT_MARK_PREFIX}{port} no appendonly"


def save_mark(port: int) -> str:
    """Return the mark of a shard that keeps its save points."""
    return f"{_PORT_MARK_PREFIX}{port} save"


def with_port_marks(defaulted: Iterable[str], marks: Iterable[str]) -> tuple[str, ...]:
    """Return `defaulted` with `marks` in place of the marks of all its ports."""
    return (*(name for name in defaulted if not name.startswith(_PORT_MARK_PREFIX)), *sorted(marks))


def inherited_marks(defaulted: Iterable[str]) -> tuple[str, ...]:
    """Return the names that a joining host copies. Its nodes are empty, so they need no save points."""
    shared = ("save", STOP_WRITES_SETTING, SHARD_DEFAULTS_MARK, SAVE_RULE_MARK, PROTECTED_DEFAULT_MARK)
    return tuple(name for name in defaulted if name in shared or name.endswith(" appendonly"))


def is_persistence_unset(settings: Resolved) -> bool:
    """Return whether the user has not set `appendonly`. A cluster stored without `save` counts as set."""
    return "save" in settings.values and settings.source("appendonly") is Source.DEFAULT


def awaits_disk_space(defaulted: Collection[str], port: int) -> bool:
    """Return whether a store of an upgraded cluster still has only its snapshots."""
    return save_mark(port) in defaulted and aof_mark(port) not in defaulted


def with_persistence_default(settings: Resolved, defaulted: Collection[str], port: int) -> Resolved:
    """Add the default persistence to all other settings of a port's shard."""
    if not is_persistence_unset(settings):
        return settings
    if no_aof_mark(port) in defaulted:
        return settings.overridden(Source.CLIENT, {"appendonly": "no"})
    if SHARD_DEFAULTS_MARK not in defaulted or awaits_disk_space(defaulted, port):
        return settings
    has_aof = aof_mark(port) in defaulted or not is_cache(settings.values)
    default = PersistenceDefault.STORE if has_aof else PersistenceDefault.CACHE
    layer = {"appendonly": "yes" if has_aof else "no", PERSISTENCE_DEFAULT_SETTING: default.value}
    if settings.source("save") is Source.DEFAULT and save_mark(port) not in defaulted:
        layer["save"] = ""
    return settings.overridden(Source.DEFAULT, layer)
