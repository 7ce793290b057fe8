"""Reads and writes `start.json`, and migrates `last-start.json` and `user-history.json` of older releases."""

import json
from typing import Any

import attrs

from pycluster.runtime.files import replace_file
from pycluster.runtime.user_lines import USER_SETTING_PREFIX
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.facts import as_entries, received_facts
from pycluster.supervisor.configuration.last_start import LastStart
from pycluster.supervisor.configuration.swaps import Swap, swaps_for, without_facts
from pycluster.supervisor.configuration.user_history import (
    UserHistory,
    declarations,
    effective_users,
    resolve,
)
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, file_error, translate_file_errors

_FACTS_FILE_NAME, _USERS_FILE_NAME = "last-start.json", "user-history.json"


def load_last_start(directory: ClusterDirectory, config: ClusterConfig) -> LastStart:
    """Read the record. Without a file, infer the users from the stored options. Raises `SupervisorError`."""
    record = LastStart(users=UserHistory(is_inferred=True))
    for path in (directory.start_file, directory.path / _FACTS_FILE_NAME, directory.path / _USERS_FILE_NAME):
        try:
            fields = json.loads(path.read_text())
            if path == directory.start_file:
                record = _parse(fields)
            elif "uncommitted" not in fields:
                record = _with_released_file(record, fields, config)
        except FileNotFoundError:
            continue
        except OSError as exc:
            raise file_error(f"cannot read {path}", exc) from exc
        except (ValueError, KeyError, TypeError, AttributeError) as exc:
            raise InputError(
                f"{path} is corrupt; check that the options, the password and the users of the start command "
                "are current, and delete the file"
            ) from exc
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
        for path in (directory.path / _FACTS_FILE_NAME, directory.path / _USERS_FILE_NAME):
            path.unlink(missing_ok=True)


def _parse(fields: Any) -> LastStart:
    pending = {name: Swap(*each) for name, each in fields["uncommitted"].items()}
    record = LastStart(options=tuple(fields["options"]), users=_parse_users(fields), pending=pending)
    stated, seen = ({**fields.get(name, {})} for name in ("own_stated", "own_seen"))
    return attrs.evolve(_with_facts(record, fields), own_stated=stated, own_seen=seen)


def _parse_users(fields: Any) -> UserHistory:
    fields = {"revoked": {}, "retired": [], **fields}
    return UserHistory(**{each.name: fields[each.name] for each in attrs.fields(UserHistory)})


def _with_facts(record: LastStart, fields: Any) -> LastStart:
    stated = None if fields["stated"] is None else {**fields["stated"]}
    return attrs.evolve(record, stated=stated, seen={**fields["seen"]})


def _with_released_file(record: LastStart, fields: Any, config: ClusterConfig) -> LastStart:
    """Replace the record's facts or users with those in a file of an earlier release."""
    pending, pending_users = fields["pending"].items(), without_facts(record.pending)
    if "stated" in fields:
        facts = {name: value for name, (base, value) in pending if received_facts(config).get(name) == base}
        return attrs.evolve(
            _with_facts(record, fields), pending=pending_users | swaps_for(config, as_entries(facts))
        )
    users, current = _parse_users(fields), effective_users(config.settings)
    swaps = {
        USER_SETTING_PREFIX + name: Swap(version, resolve(users.declared[name], current.get(name, "")))
        for name, version in pending
    }
    return attrs.evolve(record.without_pending(pending_users).with_pending(swaps), users=users)
