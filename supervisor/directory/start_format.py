"""Parses `start.json`. The files that preceded it have subsets of its fields."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import attrs

from pycluster.supervisor.configuration.last_start import LastStart
from pycluster.supervisor.configuration.swaps import Swap
from pycluster.supervisor.configuration.user_history import (
    UserHistory,
)
from pycluster.supervisor.errors import InputError, file_error


def read_start_file(path: Path, parse: Callable[[Any], LastStart]) -> LastStart | None:
    """Return the result of `parse` for a JSON file, or None if it is missing. Raises `SupervisorError`."""
    try:
        return parse(json.loads(path.read_text()))
    except FileNotFoundError:
        return None
    except OSError as exc:
        raise file_error(f"cannot read {path}", exc) from exc
    except (ValueError, KeyError, TypeError, AttributeError) as exc:
        raise InputError(
            f"{path} is corrupt; check that the options, the password and the users of the start command "
            "are current, and delete the file"
        ) from exc


def parse_last_start(fields: Any) -> LastStart:
    """Parse all fields."""
    pending = {name: Swap(*each) for name, each in fields["uncommitted"].items()}
    record = LastStart(options=tuple(fields["options"]), users=parse_users(fields), pending=pending)
    stated, seen = ({**fields.get(name, {})} for name in ("own_stated", "own_seen"))
    return attrs.evolve(with_facts(record, fields), own_stated=stated, own_seen=seen)


def parse_users(fields: Any) -> UserHistory:
    """Parse the fields about users."""
    fields = {"revoked": {}, "retired": [], **fields}
    return UserHistory(**{each.name: fields[each.name] for each in attrs.fields(UserHistory)})


def with_facts(record: LastStart, fields: Any) -> LastStart:
    """Return `record` with the stated and seen facts in `fields`."""
    stated = None if fields["stated"] is None else {**fields["stated"]}
    return attrs.evolve(record, stated=stated, seen={**fields["seen"]})
