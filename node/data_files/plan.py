"""Decides which file a starting node loads, and what happens to its other files. No I/O.

Files are compared by replication position, not by timestamp. A file that the node would overwrite without
knowing that it has the same data elsewhere is set aside.
"""

import enum
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from pycluster.node.data_files.contents import Contents, MoveRecord, StoredData
from pycluster.node.data_files.scan import DataFiles
from pycluster.node.file_names import SHUTDOWN_FILE_NAME

_DUMP_IGNORED = (
    "the append-only file takes precedence, and the dump is not known to be newer. To load the dump, copy it "
    "elsewhere, stop the node with SHUTDOWN NOSAVE, remove {}, put the dump back and start the node"
)


class Rules(NamedTuple):
    """The settings of a starting node.

    Attributes:
        is_default_cache: Whether it is a cluster's cache with the default persistence.
        has_default_aof: Whether it is a standalone node that was given neither `save` nor `appendonly`.
    """

    is_member: bool
    has_aof: bool = False
    has_save_points: bool = False
    is_default_cache: bool = False
    has_default_aof: bool = False


class Action(enum.Enum):
    """What happens to a file that the node does not load. `SKIP` and `WARN` only log the reason."""

    SKIP = enum.auto()
    WARN = enum.auto()
    RESTORE = enum.auto()
    """Give a repaired file its name back."""
    SET_ASIDE = enum.auto()
    SET_ASIDE_AOF = enum.auto()
    """Move files out of the AOF directory, which standalone nodes can share."""
    DELETE = enum.auto()


class Step(NamedTuple):
    """An action on some files, with its reason for the log."""

    action: Action
    paths: Sequence[Path]
    reason: str


class Provenance(NamedTuple):
    """Where a node's data comes from. The coordinator compares the nodes of a shard by it.

    Attributes:
        written_ms: The time of the file's last modification. None if the node loads no file.
        shard_id: The shard that the file names, if any.
        is_foreign: Whether the data belongs to a shard that the node has left.
        is_from_shutdown: Whether the file is the snapshot of a cache's clean stop.
        had_persistence: Whether all data files become obsolete when the node serves without persistence.
    """

    written_ms: int | None = None
    shard_id: str = ""
    moves: MoveRecord | None = None
    is_foreign: bool = False
    is_from_shutdown: bool = False
    is_repaired: bool = False
    has_damaged_files: bool = False
    had_persistence: bool = False
    obsolete_cutoff: tuple[int, int] = (0, 0)


class Plan(NamedTuple):
    """The data to load, if any, and the steps that must precede the load."""

    load: StoredData | None
    steps: Sequence[Step]
    provenance: Provenance


def plan(files: DataFiles, contents: Contents, rules: Rules) -> Plan:
    """Plan a node's start. If a file has been repaired, the plan only restores it, and another follows."""
    if repaired := [path for path, damage in contents.damage.items() if not damage]:
        restoring = [step for path in repaired for step in _restore(path, files, contents)]
        return Plan(None, restoring, Provenance(is_repaired=True))
    steps = [
        Step(Action.WARN, [path], f"it is damaged, so this node can only follow a primary: {damage}")
        for path, damage in contents.damage.items()
    ]
    if rules.is_default_cache and contents.dump is not None and not contents.is_dump_persisted:
        steps.append(Step(Action.SET_ASIDE, [files.dump], "the cache may have taken writes since this save"))
        contents = contents._replace(dump=None)
    if not rules.has_aof and contents.aof is not None and contents.aof.position is None:
        steps.append(Step(Action.SKIP, [files.manifest.parent], "appendonly is no"))
        contents = contents._replace(aof=None)
    load = _select(contents, rules)
    if load is not None and contents.dump not in (None, load):
        steps += _skip_dump(load, files, contents, rules)
    if rules.has_aof:
        steps += _clear_aof(load, files, contents)
    return Plan(load, steps, _provenance(load, files, contents, rules))


def _restore(path: Path, files: DataFiles, contents: Contents) -> Iterator[Step]:
    original, reason = path.with_suffix(""), "a repaired file replaces it"
    if original == files.manifest.parent:
        # The AOF of a node that has waited for the repair is empty.
        yield Step(Action.DELETE if contents.aof is None else Action.SET_ASIDE, [original], reason)
    elif original in files.snapshots:
        yield Step(Action.SET_ASIDE, [original], reason)
    yield Step(Action.RESTORE, [path], "it has been repaired")


def _select(contents: Contents, rules: Rules) -> StoredData | None:
    """Return the file that the settings prefer, unless another one is known to be newer."""
    dump, aof = contents.dump, contents.aof
    # An AOF without a log is only a copy of the last snapshot, whose load may have failed.
    has_log = aof is not None and [path.suffix for path in aof.files] != [".rdb"]
    if rules.has_default_aof and contents.is_dump_own is False and (dump or not has_log):
        return dump
    prefers_aof = contents.is_dump_own if rules.has_default_aof else rules.has_aof
    found = [*contents.final, *filter(None, (aof, dump) if prefers_aof else (dump, aof))]
    best: StoredData | None = None
    # The data of a former shard is the last resort.
    for each in [each for each in found if each.shard_id not in _former_shards(contents)] or found:
        if best is None or each.is_newer_than(best):
            best = each
    return best


def _skip_dump(load: StoredData, files: DataFiles, contents: Contents, rules: Rules) -> Iterator[Step]:
    dump, known_shards = contents.dump, ("", load.shard_id, *_former_shards(contents))
    if contents.is_dump_own or (dump and dump.position and dump.shard_id in known_shards):
        yield Step(Action.SKIP, [files.dump], f"it is not newer than {load.name}")
    elif not rules.is_member:
        yield Step(Action.WARN, [files.dump], _DUMP_IGNORED.format(files.manifest.parent.name))
    elif not (load is contents.aof and contents.is_dump_aof_base):
        reason = f"{load.name} takes precedence, but is not known to be newer"
        yield Step(Action.SET_ASIDE, [files.dump], reason)


def _clear_aof(load: StoredData | None, files: DataFiles, contents: Contents) -> Iterator[Step]:
    """Set aside the AOF if a different snapshot replaces it, and otherwise the files that its manifest omits.

    An older AOF is not redundant: a user may have cut it to undo a command.
    """
    aof, rewritten = contents.aof, contents.rewritten
    is_replaced = files.has_manifest and load is not aof
    if is_replaced and aof and not (load and aof.includes(load) and load.includes(aof)):
        parts = {*files.aof_parts, *(files.manifest.with_name(path.name) for path in aof.files)}
        reason = f"{load.name} replaces it" if load else "its snapshot has been removed"
        yield Step(Action.SET_ASIDE_AOF, [files.manifest, *sorted(parts)], reason)
    elif load and rewritten and load.includes(rewritten):
        yield Step(Action.DELETE, contents.unlisted, "an interrupted rewrite has left it")
    elif contents.unlisted and (aof is None or aof.files):
        yield Step(Action.SET_ASIDE_AOF, contents.unlisted, "its manifest does not list these files")


def _provenance(load: StoredData | None, files: DataFiles, contents: Contents, rules: Rules) -> Provenance:
    shard_id, written_ms = (load.shard_id, load.written_ms) if load else ("", None)
    if shard_id or contents.moves is None:
        # Data from a shard that the node never belonged to was copied here deliberately.
        is_foreign = shard_id in _former_shards(contents)
    else:
        is_foreign = not 0 <= contents.moves.since_ms <= (written_ms or 0)
    has_old_aof = files.has_manifest and load not in (None, contents.dump)
    return Provenance(
        written_ms=written_ms,
        shard_id=shard_id,
        moves=contents.moves,
        is_foreign=is_foreign,
        is_from_shutdown=load is not None and load.name == SHUTDOWN_FILE_NAME,
        has_damaged_files=bool(contents.damage),
        had_persistence=rules.has_aof or rules.has_save_points or contents.is_dump_persisted or has_old_aof,
        obsolete_cutoff=files.obsolete_cutoff,
    )


def _former_shards(contents: Contents) -> Sequence[str]:
    return () if contents.moves is None else contents.moves.former_shards
