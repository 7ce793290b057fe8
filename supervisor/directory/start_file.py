"""Reads and writes `start.json`, the record of the previous start."""

import json

import attrs

from pycluster.runtime.files import replace_file
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.last_start import LastStart
from pycluster.supervisor.configuration.user_history import (
    UserHistory,
    declarations,
)
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.migrations.start_files import remove_earlier_files, with_earlier_files
from pycluster.supervisor.directory.start_format import parse_last_start, read_start_file
from pycluster.supervisor.errors import translate_file_errors


def load_last_start(directory: ClusterDirectory, config: ClusterConfig) -> LastStart:
    """Read the record. Without a file, infer the users from the stored options. Raises `SupervisorError`."""
    stored = read_start_file(directory.start_file, parse_last_start)
    record = with_earlier_files(stored or LastStart(users=UserHistory(is_inferred=True)), directory, config)
    if record.users != UserHistory(is_inferred=True):
        return record
    declared = declarations(config.given, config.settings)
    return attrs.evolve(record, users=UserHistory(declared=declared, is_inferred=True))


def store_last_start(directory: ClusterDirectory, record: LastStart) -> None:
    """Write the record atomically. The caller must hold the directory's lock. Raises `SupervisorError`."""
    fields = {"options": record.options, "stated": record.stated, "seen": record.seen}
    own = {"own_stated": record.own_stated, "own_seen": record.own_seen}
    plain = {**fields, **own, **attrs.asdict(record.users), "uncommitted": record.pending}
    with translate_file_errors(f"cannot write {directory.start_file}"):
        replace_file(directory.start_file, (json.dumps(plain, indent=2) + "\n").encode(), mode=0o600)
        remove_earlier_files(directory)
