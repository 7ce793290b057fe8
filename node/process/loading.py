"""Chooses the data that a node loads when it starts: of several files, the one with the most."""

import logging
from collections.abc import Container, Iterable
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, Protocol

from pycluster.node._engine import Engine, rdb_place
from pycluster.node.file_names import RESTART_NAME
from pycluster.runtime import clock

if TYPE_CHECKING:
    from pycluster.node._engine import DataPlace, StoredAof

log = logging.getLogger(__name__)

APPEND_ONLY = "the append-only file"

LOAD_INSTEAD = (
    "%s is not loaded: the append-only file is, and nothing says that the dump has more. To load the dump, "
    "copy it away, end the node with SHUTDOWN NOSAVE, remove %s, put the dump back and start the node"
)


class StoringEngine(Protocol):
    """The part of the engine that knows the files; see ``Engine``."""

    def config_get(self, pattern: str) -> dict[str, str]:
        """Settings."""

    def stored_aof(self) -> "StoredAof | None":
        """Look for an append-only file."""


class Stored(NamedTuple):
    """Data that a node can load at its start.

    Attributes:
        name: Its name in the log.
        path: An RDB file; None: it is the append-only file.
        place: How far the data is; None if the files don't say, as those of other servers.
        written_ms: Unix time in milliseconds of the last write.
    """

    name: str
    path: Path | None
    place: "DataPlace | None"
    written_ms: int

    @property
    def shard_id(self) -> str:
        """The shard that the data belongs to; empty if it is unknown, or the data was not in a cluster."""
        return "" if self.place is None else self.place[3]

    def has_more_than(self, other: "Stored") -> bool:
        """Whether this is known to be the later data."""
        if self.place is None or other.place is None:
            return False
        # Imported late: a node alone should answer at once, and mostly has nothing to compare.
        from pycluster.cluster.copies import Place

        mine, others = (
            Place(version=version, history=history, offset=offset)
            for version, history, offset, _ in (self.place, other.place)
        )
        # Without a version, offsets of different histories can't be compared.
        is_comparable = mine.history == others.history or bool(mine.version and others.version)
        return is_comparable and mine.has_more_than(others)


def find(
    engine: StoringEngine, directory: Path, *, is_member: bool = False, left: Container[str] = ()
) -> Stored | None:
    """Find the data in the directory that a node has to load at its start; None if there is none.

    The settings say which file is loaded, unless another one is known to have more. ``is_member``: the node
    may have left a file for its next run. ``left``: shards that it does not belong to any more; their data is
    used only if there is no other.

    Raises:
        OSError: a file cannot be read.
    """
    settings = engine.config_get("*")
    dump = _image(directory / settings["dbfilename"])
    appended, appends = _appended(engine), settings["appendonly"] == "yes"
    last = _image(directory / RESTART_NAME) if is_member else None
    if not appends and appended is not None and appended.place is None:
        log.info("%s is not loaded, as appendonly is no", APPEND_ONLY)
        appended = None
    in_order = [last, appended, dump] if appends else [last, dump, appended]
    found = [each for each in in_order if each is not None]
    best = newest([each for each in found if each.shard_id not in left] or found)
    if best is appended is not None and dump is not None:
        if dump.place is None:
            log.warning(LOAD_INSTEAD, dump.path, settings["appenddirname"])
        else:
            log.info("%s is not loaded: it has no more than %s", dump.path, APPEND_ONLY)
    return best


def newest(found: Iterable[Stored]) -> Stored | None:
    """The data with the most, by place; the first, if that is not known."""
    best: Stored | None = None
    for each in found:
        if best is None or each.has_more_than(best):
            if best is not None:
                log.info("%s has more than %s", each.name, best.name)
            best = each
    return best


def begin(engine: Engine, stored: Stored | None) -> None:
    """Begin to load what :func:`find` has found; the engine's turns continue that.

    Raises:
        EngineError: it cannot be read.
    """
    appends = engine.config_get("appendonly")["appendonly"] == "yes"
    if stored is not None and stored.path is not None:
        log.info("loading %s, %d bytes", stored.path, stored.path.stat().st_size)
        if appends:
            engine.load_aof(dump=stored.path)
        else:
            engine.load_rdb(stored.path)
    elif stored is not None or appends:
        log.info("loading %s", APPEND_ONLY)
        engine.load_aof()


def _image(path: Path) -> Stored | None:
    if not path.is_file():
        return None
    return Stored(name=path.name, path=path, place=rdb_place(path), written_ms=_written_ms([path]))


def _appended(engine: StoringEngine) -> Stored | None:
    stored = engine.stored_aof()
    if stored is None:
        return None
    written_ms = _written_ms(stored["files"])
    return Stored(name=APPEND_ONLY, path=None, place=stored["place"], written_ms=written_ms)


def _written_ms(paths: Iterable[Path]) -> int:
    times = [path.stat().st_mtime_ns // 1_000_000 for path in paths if path.is_file()]
    # A time in the future means that the clock has been set back since.
    return min(max(times, default=0), clock.unix_ms())


class Stopwatch:
    """Logs what was loaded, and how long it took."""

    def __init__(self) -> None:
        self._started_ms = clock.monotonic_ms()

    def report_to(self, engine: Engine) -> None:
        """Log that loading has ended."""
        done = engine.loading_progress()
        elapsed_s = (clock.monotonic_ms() - self._started_ms) / 1_000
        log.info(
            "loaded %d keys in %.1f s; %d keys had expired",
            done["keys_loaded"],
            elapsed_s,
            done["keys_expired"],
        )
        if done["ignored"]:
            log.warning("skipped %d invalid function libraries", done["ignored"])
