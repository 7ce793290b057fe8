"""Migrates `last-start.json` and `user-history.json` of release 0.6.0, which `start.json` replaces."""

from functools import partial
from typing import Any

import attrs

from pycluster.runtime.user_lines import USER_SETTING_PREFIX
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.facts import as_entries, received_facts
from pycluster.supervisor.configuration.last_start import LastStart
from pycluster.supervisor.configuration.swaps import Swap, swaps_for, without_facts
from pycluster.supervisor.configuration.user_history import (
    effective_users,
    resolve,
)
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.start_format import parse_users, read_start_file, with_facts

_FILE_NAMES = ("last-start.json", "user-history.json")


def with_earlier_files(record: LastStart, directory: ClusterDirectory, config: ClusterConfig) -> LastStart:
    """Return `record` with the facts and users of the files that exist. Raises `SupervisorError`."""
    for name in _FILE_NAMES:
        record = read_start_file(directory.path / name, partial(_with_file, record, config)) or record
    return record


def remove_earlier_files(directory: ClusterDirectory) -> None:
    """Remove the files, once `start.json` has their contents. Raises `OSError`."""
    for name in _FILE_NAMES:
        (directory.path / name).unlink(missing_ok=True)


def _with_file(record: LastStart, config: ClusterConfig, fields: Any) -> LastStart:
    if "uncommitted" in fields:
        return record
    pending, pending_users = fields["pending"].items(), without_facts(record.pending)
    if "stated" in fields:
        facts = {name: value for name, (base, value) in pending if received_facts(config).get(name) == base}
        return attrs.evolve(
            with_facts(record, fields), pending=pending_users | swaps_for(config, as_entries(facts))
        )
    users, current = parse_users(fields), effective_users(config.settings)
    swaps = {
        USER_SETTING_PREFIX + name: Swap(version, resolve(users.declared[name], current.get(name, "")))
        for name, version in pending
    }
    return attrs.evolve(record.without_pending(pending_users).with_pending(swaps), users=users)
