"""Sets aside the data files that a node would otherwise overwrite, although they may hold the only copy.

A snapshot or an AOF directory becomes `NAME.set-aside-NUMBER`. No start loads it, and only a user or the
limit deletes it.
"""

import logging
import re
from collections.abc import Sequence
from pathlib import Path

from pycluster.node.data_files.obsolete import delete_predecessors
from pycluster.runtime.files import sync_directory

log = logging.getLogger(__name__)

_SET_ASIDE_NAME = re.compile(r"(.+)\.set-aside-(\d+)")
SET_ASIDE_MAX = 3
"""How many files of one name a node keeps. The next one replaces the oldest."""


def set_aside(path: Path, reason: str, *, name: str = "") -> None:
    """Rename a file or directory. `name` is its original name, if that differs. Raises `OSError`."""
    target = next_set_aside_path(path.with_name(name or path.name))
    path.rename(target)
    _finish(path, target, reason)


def set_aside_files(folder: Path, files: Sequence[Path], reason: str) -> None:
    """Move some files of an AOF directory, which standalone nodes can share. Raises `OSError`."""
    target = next_set_aside_path(folder)
    target.mkdir()
    for file in files:
        file.rename(target / file.name)
    sync_directory(target)
    sync_directory(folder)
    _finish(folder, target, reason)


def set_aside_links(path: Path, reason: str) -> None:
    """Set aside a snapshot or an AOF directory that is in use, by hard links. Raises `OSError`."""
    target = next_set_aside_path(path)
    if path.is_dir():
        target.mkdir()
        for file in path.iterdir():
            (target / file.name).hardlink_to(file)
        sync_directory(target)
    else:
        target.hardlink_to(path)
    _finish(path, target, reason)


def set_aside_paths(directory: Path, name: str = "") -> list[Path]:
    """Return what a node has set aside under `name` or any name, oldest first."""
    matches = (_SET_ASIDE_NAME.fullmatch(path.name) for path in directory.glob("*.set-aside-*"))
    found = sorted((int(each[2]), each[0]) for each in matches if each and name in ("", each[1]))
    return [directory / each for _, each in found]


def next_set_aside_path(path: Path) -> Path:
    """Return the path at which `path` would be set aside now."""
    earlier = set_aside_paths(path.parent, path.name)
    number = int(earlier[-1].name.rpartition("-")[2]) + 1 if earlier else 1
    return path.with_name(f"{path.name}.set-aside-{number}")


def aof_files(folder: Path, prefix: str) -> list[Path]:
    """Return the base and incremental files in an AOF directory, whatever its manifest lists."""
    name = re.compile(rf"{re.escape(prefix)}\.\d+\.(base|incr)\.(rdb|aof)")
    return sorted(path for path in folder.glob("*") if name.fullmatch(path.name))


def _finish(path: Path, target: Path, reason: str) -> None:
    sync_directory(target.parent)
    log.warning("set aside %s as %s: %s", path.name, target, reason)
    for oldest in set_aside_paths(target.parent, target.stem)[:-SET_ASIDE_MAX]:
        log.warning("deleting %s: a node keeps at most %d such files", oldest, SET_ASIDE_MAX)
        delete_predecessors([oldest])
