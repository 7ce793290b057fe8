"""`pycluster check`: verifies an RDB file or AOF without loading it."""

import json
import sys
from collections.abc import Iterable
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

import attrs
import click
from rich.table import Table

from pycluster.node._engine import check_aof, check_rdb, rdb_position
from pycluster.runtime.reporting.escaping import escape_line
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.terminal import Terminal

if TYPE_CHECKING:
    from pycluster.node._engine import RdbReport, ReplicationPosition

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
@click.option("--fix", is_flag=True, help="Truncate an incomplete command at the end of an append-only file.")
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def check(*, path: Path, fix: bool, as_json: bool) -> None:
    """Verify an RDB file or append-only file (AOF).

    Reports the contents of FILE and the offset of any corruption. FILE can also be an AOF manifest. Nothing
    is modified without --fix.

    Exit status: 1 if the file is damaged, 0 otherwise.

    \b
    Examples:
      pycluster check dump.rdb
      pycluster check --fix appendonlydir/appendonly.aof.manifest
    """
    try:
        result = _check_file(path, fix=fix)
    except OSError as exc:
        raise SupervisorError(f"cannot read {path}: {exc.strerror}") from exc
    if as_json:
        click.echo(json.dumps({**result.json_fields, "whole": result.is_intact}, indent=2))
    else:
        console = Terminal(soft_wrap=True)
        for table in result.tables:
            console.print(table)
        click.echo(escape_line(result.verdict))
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
        verdict = f"damaged at offset {offset} of {report['total_bytes']}: {reason}"
    return CheckResult([table for table in tables if table.row_count], json_fields, damage is None, verdict)


def check_aof_files(path: Path, *, fix: bool) -> CheckResult:
    """Check an AOF, or all files listed in a manifest. Raise `OSError` if a file is unreadable, or
    `InputError` for an invalid manifest.
    """
    try:
        files = check_aof(path, fix)
    except ValueError as exc:
        raise InputError(f"{path} is not a valid AOF manifest: {exc}") from exc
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
    verdict = "\n".join([*damages, "damaged" if bad else "repaired" if damages else "intact"])
    json_fields: JsonObject = {
        "file": str(path),
        "kind": "aof",
        "files": [
            {**file, "path": str(file["path"]), "place": _position_fields(file["place"])} for file in files
        ],
    }
    tables = [
        _table(("file", "bytes", "commands", "written", "state"), rows),
        _position_table(files[-1]["place"] if files else None),
    ]
    return CheckResult([table for table in tables if table.row_count], json_fields, not bad, verdict)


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


def _check_file(path: Path, *, fix: bool) -> CheckResult:
    with path.open("rb") as file:
        start = file.read(max(map(len, _RDB_MAGIC)))
    if path.suffix in (".manifest", ".aof") or start.startswith(_AOF_PREFIXES):
        return check_aof_files(path, fix=fix)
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
