"""Reconstructs a damaged AOF manifest from the names of the files in its directory."""

import re
from pathlib import Path

_OWNERSHIP_SUFFIXES = (".tripwire", ".owner")
"""The history entries by which the engine knows that no other server has appended to the files."""


def reconstruct_manifest(manifest: Path) -> dict[str, str]:
    """Return the lines of a new manifest, by file name. Empty unless the files allow only one manifest.

    An interrupted rewrite leaves files whose commands the new base contains, and their names do not show
    that. Raises `OSError`.
    """
    prefix = manifest.stem
    name = re.compile(rf"{re.escape(prefix)}\.([1-9]\d*)\.(base\.rdb|base\.aof|incr\.aof)")
    names = sorted(path.name for path in manifest.parent.iterdir())
    files = sorted(
        (match[2][0], int(match[1]), match[0]) for match in map(name.fullmatch, names) if match is not None
    )
    kinds = "".join(kind for kind, _, _ in files)
    is_first_log = kinds == "i" and files[0][1] == 1 and prefix not in names
    is_half_installed = f"temp-{prefix}.incr" in names and f"temp-{prefix}.base" not in names
    if is_half_installed or not (is_first_log or kinds in ("b", "bi")):
        return {}
    return {file: _line(file, number, kind) for kind, number, file in files}


def ownership_lines(manifest: Path) -> list[str]:
    """Return the ownership entries that are still legible in a damaged manifest. Raises `OSError`."""
    damaged = manifest.read_bytes()
    return [_line(manifest.stem + each, 1, "h") for each in _OWNERSHIP_SUFFIXES if each.encode() in damaged]


def _line(name: str, number: int, kind: str) -> str:
    escaped = name.replace("\\", "\\\\").replace('"', '\\"')
    quoted = name if re.fullmatch(r"[\w.-]+", name) else f'"{escaped}"'
    return f"file {quoted} seq {number} type {kind}\n"
