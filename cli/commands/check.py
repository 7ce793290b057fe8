"""`pycluster check`: verifies an RDB file or AOF without loading it."""

import itertools
import json
import os
import shlex
import shutil
import sys
from collections.abc import Iterable
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO

import attrs
import click
from rich.table import Table

from pycluster.node._engine import check_aof, check_rdb, rdb_position
from pycluster.node.data_files.manifest_repair import ownership_lines, reconstruct_manifest
from pycluster.node.data_files.set_aside import next_set_aside_path
from pycluster.node.file_names import DAMAGED_SUFFIX
from pycluster.runtime.files import copy_owner, replace_file, sync_directory
from pycluster.runtime.reporting.escaping import escape_line
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.terminal import Terminal

if TYPE_CHECKING:
    from pycluster.node._engine import AofFileReport, RdbReport, ReplicationPosition

JsonObject = dict[str, object]


@attrs.frozen
class CheckResult:
    """The result of checking a file: tables and a verdict for display, JSON fields, and whether it is
    intact.
    """

    tables: list[Table]
    json_fields: JsonObject
    is_intact: bool
    verdict: str


@click.command()
@click.argument("path", metavar="FILE", type=click.Path(path_type=Path, exists=True, dir_okay=False))
@click.option("--fix", is_flag=True, help="Truncate an append-only file after its last valid command.")
@click.option("--yes", is_flag=True, help="Do not ask before --fix discards more than an incomplete command.")
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def check(*, path: Path, fix: bool, yes: bool, as_json: bool) -> None:
    """Verify an RDB file or append-only file (AOF).

    Reports the contents of FILE and the offset of any corruption. FILE can also be an AOF manifest. Nothing
    is modified without --fix, which removes an incomplete last command. To discard more or to rebuild a
    manifest, it asks first, and keeps a copy of the file as NAME.original.

    Exit status: 1 if the file is damaged, 0 otherwise.

    \b
    Examples:
      pycluster check dump.rdb
      pycluster check --fix appendonlydir/appendonly.aof.manifest
    """
    try:
        result = _check_file(path, fix=fix, assume_yes=yes)
    except OSError as exc:
        raise SupervisorError(f"cannot read {path}: {exc.strerror}") from exc
    if as_json:
        click.echo(json.dumps({**result.json_fields, "whole": result.is_intact}, indent=2))
    else:
        console = Terminal(soft_wrap=True)
        for table in result.tables:
            console.print(table)
        click.echo(result.verdict)
    sys.exit(0 if result.is_intact else 1)


def check_rdb_file(path: Path) -> CheckResult:
    """Check an RDB file. Raise `OSError` if it cannot be read."""
    report = check_rdb(path)
    vendor = "Valkey" if report["valkey"] else "Redis"
    version = f"{vendor}, version {report['version']}" if report["version"] else "none"
    rows = [
        ("format", version),
        ("bytes", f"{report['total_bytes']:,}"),
        ("checksum", _checksum_status(report)),
        ("expired keys", str(report["expired"])),
    ]
    skipped = {
        "empty": report["empty"],
        "functions": report["functions"],
        "modules' data": report["module_data"],
    }
    rows += [(f"skipped: {name}", str(count)) for name, count in skipped.items() if count]
    position = rdb_position(path)
    tables = [
        _table(("RDB", str(path)), rows),
        _position_table(position),
        _table(("metadata", ""), ((_decode(name), _decode(value)) for name, value in report["aux"])),
        _table(("type", "keys"), ((name, str(count)) for name, count in report["types"].items() if count)),
        _table(
            ("database", "keys", "with expiry"),
            ((str(index), *map(str, counts)) for index, counts in report["databases"].items()),
        ),
    ]
    damage = report["damage"]
    json_fields: JsonObject = {
        **report,
        "file": str(path),
        "kind": "rdb",
        "place": _position_fields(position),
        "aux": {_decode(name): _decode(value) for name, value in report["aux"]},
        "damage": None if damage is None else {"offset": damage[0], "reason": damage[1]},
    }
    verdict = "the file is intact"
    if not report["has_checksum"]:
        verdict = (
            "the file's structure is valid, but it has no checksum, so a changed value cannot be detected"
        )
    if damage is not None:
        offset, reason = damage
        verdict = escape_line(f"damaged at offset {offset} of {report['total_bytes']}: {reason}")
    return CheckResult([table for table in tables if table.row_count], json_fields, damage is None, verdict)


def check_aof_files(path: Path, *, fix: bool, assume_yes: bool) -> CheckResult:
    """Check an AOF, or all files listed in a manifest. Raise `OSError` if a file is unreadable, or
    `InputError` for an invalid manifest.
    """
    old_manifest = (
        _repair_manifest(path, assume_yes=assume_yes) if fix and path.suffix == ".manifest" else None
    )
    try:
        files = check_aof(path, fix)
    except ValueError as exc:
        hints = _give_up_hints(path) if fix else ["to rebuild it, add --fix"]
        raise InputError("; ".join([f"{path} is not a valid AOF manifest: {exc}", *hints])) from exc
    original = None
    # Truncating the last file does not help while an earlier one is damaged.
    is_only_damage = all(file["damage"] is None for file in files[:-1])
    if fix and files and files[-1]["has_invalid_command"] and is_only_damage:
        original = _discard_damaged_tail(files[-1], assume_yes=assume_yes)
        files[-1]["is_fixed"] = original is not None
    rows = [
        (
            file["path"].name,
            f"{file['total_bytes']:,}",
            str(file["commands"]),
            _format_time_span(file["seconds"]),
            "intact" if file["damage"] is None else "truncated" if file["is_fixed"] else "damaged",
        )
        for file in files
    ]
    bad = [file for file in files if file["damage"] is not None and not file["is_fixed"]]
    damages = [
        f"{file['path']}: valid up to offset {file['good_bytes']}: {file['damage']}"
        for file in files
        if file["damage"] is not None
    ]
    notes = [f"the original is kept as {each}" for each in (old_manifest, original) if each]
    notes += _give_up_hints(path) if fix and bad else []
    lines = [*damages, *notes, "damaged" if bad else "repaired" if damages or old_manifest else "intact"]
    verdict = "\n".join(map(escape_line, lines))
    json_fields: JsonObject = {
        "file": str(path),
        "kind": "aof",
        "original": (kept := original or old_manifest) and str(kept),
        "files": [
            {**file, "path": str(file["path"]), "place": _position_fields(file["place"])} for file in files
        ],
    }
    tables = [
        _table(("file", "bytes", "commands", "written", "state"), rows),
        _position_table(files[-1]["place"] if files else None),
    ]
    return CheckResult([table for table in tables if table.row_count], json_fields, not bad, verdict)


def _repair_manifest(path: Path, *, assume_yes: bool) -> Path | None:
    """Rebuild a damaged manifest, if the user agrees. Return the copy of the original."""
    if not (lines := reconstruct_manifest(path)):
        return None
    try:
        listed = [file["path"] for file in check_aof(path, False)]
    except ValueError as exc:
        damage = str(exc)
    else:
        # With fewer files than entries, a file is lost, and the manifest is right.
        if len(listed) != len(lines) or all(each.exists() for each in listed):
            return None
        damage = "it lists a file that does not exist"
    original = _original_path(path)
    question = f"{path} is damaged: {damage}. Rebuild it from {' and '.join(lines)}?"
    if not (assume_yes or _confirm(question, original)):
        return None
    try:
        with path.open("rb") as damaged:
            _copy_durably(damaged, original)
        replace_file(path, "".join([*lines.values(), *ownership_lines(path)]).encode())
    except OSError as exc:
        raise SupervisorError(f"cannot repair {path} and keep a copy of it: {exc.strerror}") from exc
    return original


def _give_up_hints(path: Path) -> list[str]:
    """Return how to continue without an AOF that its node has found damaged; empty for any other AOF."""
    folder = path.absolute().parent
    if folder.suffix != DAMAGED_SUFFIX:
        return []
    move = shlex.join(("mv", str(folder), str(next_set_aside_path(folder.with_suffix("")))))
    return [f"to give up all data of this AOF instead, run `{move}` and restart its node"]


def _original_path(path: Path) -> Path:
    names = (f"{path.name}.original{f'-{number}' if number else ''}" for number in itertools.count())
    return next(each for each in map(path.with_name, names) if not each.exists(follow_symlinks=False))


def _confirm(question: str, original: Path) -> bool:
    try:
        return click.confirm(escape_line(f"{question} A copy is kept as {original.name}."), err=True)
    except click.Abort:
        click.echo("\nnothing has changed: to repair the file without a question, add --yes", err=True)
        return False


def _discard_damaged_tail(file: AofFileReport, *, assume_yes: bool) -> Path | None:
    """Truncate a file at its first invalid command, if the user agrees. Return the copy of the original."""
    path, good_bytes = file["path"], file["good_bytes"]
    original = _original_path(path)
    question = (
        f"{path} is damaged: {file['damage']}. Discard its last {file['total_bytes'] - good_bytes:,} of "
        f"{file['total_bytes']:,} bytes, which may hold valid writes?"
    )
    if not (assume_yes or _confirm(question, original)):
        return None
    try:
        with path.open("r+b") as damaged:
            _copy_durably(damaged, original)
            damaged.truncate(good_bytes)
            os.fsync(damaged.fileno())
    except OSError as exc:
        raise SupervisorError(f"cannot repair {path} and keep a copy of it: {exc.strerror}") from exc
    return original


def _copy_durably(source: BinaryIO, target: Path) -> None:
    """Copy an open file to a new private file. Raise `OSError`, and leave no partial copy."""
    with open(target, "xb", opener=partial(os.open, mode=0o600)) as copy:
        try:
            copy_owner(target.parent, copy.fileno())
            shutil.copyfileobj(source, copy)
            copy.flush()
            os.fsync(copy.fileno())
        except OSError:
            target.unlink()
            raise
    sync_directory(target.parent)


def _position_fields(position: ReplicationPosition | None) -> JsonObject | None:
    """Convert the replication position stored in a file to JSON fields."""
    if position is None:
        return None
    version, history, offset, shard_id = position
    return {"version": version, "history": history, "offset": offset, "shard": shard_id}


def _position_table(position: ReplicationPosition | None) -> Table:
    rows = _position_fields(position) or {}
    labels = {"version": "shard version", "history": "replication ID", "shard": "shard ID"}
    return _table(
        ("replication position", ""),
        ((labels.get(name, name), str(value)) for name, value in rows.items() if value != ""),
    )


def _format_time_span(seconds: tuple[int, int] | None) -> str:
    """Format the time span from the first to the last command, if the file has timestamps."""
    if seconds is None:
        return "-"
    first, last = (f"{datetime.fromtimestamp(second, UTC):%Y-%m-%d %H:%M:%S}" for second in seconds)
    return f"{first} to {last} UTC"


_RDB_MAGIC = (b"REDIS", b"VALKEY")
_AOF_PREFIXES = (b"*", b"#")
"""The first byte of a RESP command or of a timestamp annotation."""


def _check_file(path: Path, *, fix: bool, assume_yes: bool) -> CheckResult:
    with path.open("rb") as file:
        start = file.read(max(map(len, _RDB_MAGIC)))
    if path.suffix in (".manifest", ".aof") or start.startswith(_AOF_PREFIXES):
        return check_aof_files(path, fix=fix, assume_yes=assume_yes)
    if start.startswith(_RDB_MAGIC):
        return check_rdb_file(path)
    raise InputError(f"{path} is neither an RDB file nor an append-only file: unrecognized header")


def _checksum_status(report: RdbReport) -> str:
    if report["damage"] is not None:
        return "not checked" if "checksum" not in report["damage"][1] else "mismatch"
    return "valid" if report["has_checksum"] else "none"


def _table(titles: Iterable[str], rows: Iterable[tuple[str, ...]]) -> Table:
    table = Table(*titles, box=None, pad_edge=False, header_style="bold")
    for row in rows:
        table.add_row(*map(escape_line, row))
    return table


def _decode(value: bytes) -> str:
    return value.decode("utf-8", "backslashreplace")
