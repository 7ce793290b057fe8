"""The conflict rule of `up`: a compare-and-swap of each cluster-wide entry. No I/O.

A version identifies the value that a plan has assumed. Comparing values instead would miss a password that
was set and revoked again in the meantime.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from pycluster.cluster.map.fact_names import FACT_PREFIX
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.runtime.user_lines import USER_SETTING_PREFIX
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.local_users import horizon, is_listed, newest_version
from pycluster.supervisor.configuration.port_entries import entries_for_settings
from pycluster.supervisor.errors import ConflictError


class Swap(NamedTuple):
    """The wanted `value` of an entry, and the version that it may replace.

    None and 0 stand for no entry. A user without an entry has the version of the newest entry instead.
    """

    base_version: int
    value: str | None


Swaps = Mapping[str, Swap]


def swaps_for(
    config: ClusterConfig, values: Mapping[str, str | None], assumed: Iterable[str] = ()
) -> dict[str, Swap]:
    """Return the swaps that give entries these `values`, and require the `assumed` entries to keep theirs."""
    newest = newest_version(config.common)

    def base(name: str) -> Swap:
        is_absent_user = name.startswith(USER_SETTING_PREFIX) and name not in config.common
        return Swap(newest, None) if is_absent_user else _current(config, name)

    changed = {name: Swap(base(name).base_version, value) for name, value in values.items()}
    return changed | {name: base(name) for name in assumed if name not in changed}


def outstanding(config: ClusterConfig, swaps: Swaps) -> dict[str, Swap]:
    """Return the swaps whose values differ from the cluster-wide entries of `config`."""
    return {name: each for name, each in swaps.items() if _current(config, name).value != each.value}


def conflicts(config: ClusterConfig, swaps: Swaps) -> list[str]:
    """Return the entries to which another command has given a different value."""
    return [
        name
        for name, each in outstanding(config, swaps).items()
        if _is_changed(config, name, each.base_version)
    ]


def to_change(config: ClusterConfig, swaps: Swaps) -> ChangeSettings:
    """Return the change of the cluster map that performs all swaps. Raises `ConflictError`."""
    if names := conflicts(config, swaps):
        raise ConflictError(*(name.removeprefix(FACT_PREFIX) for name in names))
    values = {name: each.value for name, each in outstanding(config, swaps).items()}
    # A cluster-wide value replaces those that clients have set at ports, unless they are written with it.
    values |= {
        name: swaps[name].value for name in entries_for_settings(swaps, values) if name in config.common
    }
    return ChangeSettings(
        since=config.common_version or 0,
        given={name: value for name, value in values.items() if value is not None},
        taken_back=tuple(name for name, value in values.items() if value is None),
    )


def without_facts(swaps: Swaps) -> dict[str, Swap]:
    """Return the swaps of settings and users."""
    return {name: each for name, each in swaps.items() if not name.startswith(FACT_PREFIX)}


def _is_changed(config: ClusterConfig, name: str, base_version: int) -> bool:
    if name in config.common or not name.startswith(USER_SETTING_PREFIX):
        return _current(config, name).base_version != base_version
    # The user may have been created and deleted since, if the map has dropped a newer tombstone.
    user = name.removeprefix(USER_SETTING_PREFIX)
    return horizon(config.common) > base_version and not is_listed(config.common, user)


def _current(config: ClusterConfig, name: str) -> Swap:
    entry = config.common.get(name)
    return Swap(entry.version, entry.value) if entry else Swap(0, None)
