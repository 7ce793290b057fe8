"""Which file a starting node loads, what happens to the others, and the provenance that it reports."""

from pathlib import Path
from typing import Any

import pytest

from pycluster.node.data_files.contents import AOF_DISPLAY_NAME as AOF
from pycluster.node.data_files.contents import Contents, MoveRecord, StoredData
from pycluster.node.data_files.plan import Plan, Rules, plan
from pycluster.node.data_files.scan import DataFiles

SHARD, FORMER, UNKNOWN = "shard", "former", "unknown"
DUMP, RESTART, SHUTDOWN = "dump.rdb", "restart.rdb", "shutdown.rdb"
MANIFEST, LOG, BASE = (Path("aof", name) for name in ("a.manifest", "a.1.incr.aof", "a.2.base.rdb"))

STORE = Rules(is_member=True, has_aof=True)
SNAPSHOTS = Rules(is_member=True, has_save_points=True)
MEMORY_ONLY = Rules(is_member=True)
CACHE = Rules(is_member=True, is_default_cache=True)
EXPLICIT = Rules(is_member=False, has_aof=True, has_save_points=True)
DEFAULT = EXPLICIT._replace(has_default_aof=True)
MOVED = MoveRecord(since_ms=5, former_shards=(FORMER,))


def rdb(
    offset: int, name: str = DUMP, *, version: int = 3, stream: str = "a", shard: str = SHARD
) -> StoredData:
    return StoredData(Path(name), (version, stream, offset, shard), written_ms=7)


def aof(offset: int, **position: Any) -> StoredData:
    return rdb(offset, **position)._replace(path=None, files=[LOG])


ALIEN_DUMP, ALIEN_AOF = rdb(0)._replace(position=None), aof(0)._replace(position=None)
SKIP_DUMP, KEEP_DUMP, KEEP_AOF = f"SKIP {DUMP}", f"SET_ASIDE {DUMP}", "SET_ASIDE_AOF a.manifest a.1.incr.aof"

CASES: dict[str, tuple[Rules, Contents, str | None, list[str]]] = {
    "no files": (STORE, Contents(), None, []),
    "newer AOF": (STORE, Contents(dump=rdb(8), aof=aof(9)), AOF, [SKIP_DUMP]),
    "newer AOF, appendonly no": (SNAPSHOTS, Contents(dump=rdb(8), aof=aof(9)), AOF, [SKIP_DUMP]),
    "newer dump": (STORE, Contents(dump=rdb(9), aof=aof(8)), DUMP, [KEEP_AOF]),
    "newer dump, appendonly no": (SNAPSHOTS, Contents(dump=rdb(9), aof=aof(8)), DUMP, []),
    "newer version": (STORE, Contents(dump=rdb(1, version=4, stream="b"), aof=aof(9)), DUMP, [KEEP_AOF]),
    "no version": (
        STORE,
        Contents(dump=rdb(9, version=0, stream="b", shard=""), aof=aof(1)),
        AOF,
        [SKIP_DUMP],
    ),
    "no version, appendonly no": (
        SNAPSHOTS,
        Contents(dump=rdb(0, version=0, stream="b"), aof=aof(1)),
        DUMP,
        [],
    ),
    "alien dump": (STORE, Contents(dump=ALIEN_DUMP, aof=aof(1)), AOF, [KEEP_DUMP]),
    "alien dump, appendonly no": (SNAPSHOTS, Contents(dump=ALIEN_DUMP, aof=aof(1)), DUMP, []),
    "alien dump as base": (STORE, Contents(dump=ALIEN_DUMP, aof=aof(1), is_dump_aof_base=True), AOF, []),
    "alien AOF": (STORE, Contents(dump=rdb(1), aof=ALIEN_AOF), AOF, [KEEP_DUMP]),
    "alien AOF, appendonly no": (SNAPSHOTS, Contents(aof=ALIEN_AOF), None, ["SKIP aof"]),
    "other cluster": (STORE, Contents(dump=rdb(1, shard=UNKNOWN), aof=aof(8)), AOF, [KEEP_DUMP]),
    "former shard": (
        SNAPSHOTS,
        Contents(dump=rdb(9, shard=FORMER), aof=aof(1), moves=MOVED),
        AOF,
        [SKIP_DUMP],
    ),
    "former shard, last resort": (SNAPSHOTS, Contents(dump=rdb(9, shard=FORMER), moves=MOVED), DUMP, []),
    "restart file": (STORE, Contents([rdb(9, RESTART)], rdb(9), aof(9)), RESTART, [SKIP_DUMP]),
    "stale restart file": (SNAPSHOTS, Contents([rdb(9, RESTART)], rdb(10)), DUMP, []),
    "user's save": (MEMORY_ONLY, Contents(dump=rdb(1)), DUMP, []),
    "cache, user's save": (CACHE, Contents(dump=rdb(1)), None, [KEEP_DUMP]),
    "cache, later save": (CACHE, Contents([rdb(1, SHUTDOWN)], rdb(2)), SHUTDOWN, [KEEP_DUMP]),
    "cache that had save points": (CACHE, Contents(dump=rdb(1), is_dump_persisted=True), DUMP, []),
    "interrupted rewrite": (
        STORE,
        Contents(aof=aof(9), unlisted=[BASE], rewritten=rdb(8)),
        AOF,
        [f"DELETE {BASE.name}"],
    ),
    "unlisted base of a full sync": (
        STORE,
        Contents(aof=aof(9), unlisted=[BASE], rewritten=rdb(1, stream="b")),
        AOF,
        [f"SET_ASIDE_AOF {BASE.name}"],
    ),
    "unlisted newer base": (
        STORE,
        Contents(aof=aof(7), unlisted=[BASE], rewritten=rdb(8)),
        AOF,
        [f"SET_ASIDE_AOF {BASE.name}"],
    ),
    "no manifest": (STORE, Contents(unlisted=[LOG]), None, [f"SET_ASIDE_AOF {LOG.name}"]),
    "corrupt manifest": (STORE, Contents(aof=StoredData(None, None), unlisted=[LOG]), AOF, []),
    "damaged": (STORE, Contents(damage={Path("aof.damaged"): "cut"}), None, ["WARN aof.damaged"]),
    "repaired AOF": (
        STORE,
        Contents(damage={Path("aof.damaged"): ""}),
        None,
        ["DELETE aof", "RESTORE aof.damaged"],
    ),
    "repaired AOF with a substitute": (
        STORE,
        Contents(aof=aof(1), damage={Path("aof.damaged"): ""}),
        None,
        ["SET_ASIDE aof", "RESTORE aof.damaged"],
    ),
    "repaired dump": (
        SNAPSHOTS,
        Contents(dump=rdb(1), damage={Path("dump.rdb.damaged"): ""}),
        None,
        [KEEP_DUMP, "RESTORE dump.rdb.damaged"],
    ),
    "explicit AOF, alien dump": (EXPLICIT, Contents(dump=ALIEN_DUMP, aof=aof(9)), AOF, [f"WARN {DUMP}"]),
    "default AOF, own dump": (DEFAULT, Contents(dump=rdb(1), aof=aof(9), is_dump_own=True), AOF, [SKIP_DUMP]),
    "default AOF, backup": (DEFAULT, Contents(dump=rdb(1), aof=aof(9), is_dump_own=False), DUMP, [KEEP_AOF]),
    "default AOF, adopted dump": (
        DEFAULT,
        Contents(dump=ALIEN_DUMP, aof=aof(9), is_dump_own=True),
        AOF,
        [SKIP_DUMP],
    ),
    "default AOF, removed dump": (DEFAULT, Contents(aof=aof(9), is_dump_own=False), AOF, []),
    "default AOF, removed dump that failed to load": (
        DEFAULT,
        Contents(aof=aof(9)._replace(files=[BASE]), is_dump_own=False),
        None,
        [f"SET_ASIDE_AOF {MANIFEST.name} {BASE.name}"],
    ),
    "default AOF, no record": (DEFAULT, Contents(dump=rdb(1), aof=aof(9)), AOF, [SKIP_DUMP]),
    "default AOF, no record, alien dump": (DEFAULT, Contents(dump=ALIEN_DUMP, aof=aof(9)), DUMP, [KEEP_AOF]),
}


def plan_for(rules: Rules, contents: Contents) -> Plan:
    snapshots = [Path(each.name) for each in (*contents.final, contents.dump) if each is not None]
    return plan(DataFiles(Path(DUMP), MANIFEST, contents.aof is not None, snapshots), contents, rules)


@pytest.mark.parametrize(("rules", "contents", "loaded", "steps"), CASES.values(), ids=CASES)
def test_plan_selects_one_file_and_keeps_every_possible_only_copy(
    rules: Rules, contents: Contents, loaded: str | None, steps: list[str]
) -> None:
    result = plan_for(rules, contents)
    assert (result.load and result.load.name) == loaded
    assert [
        " ".join([step.action.name, *(path.name for path in step.paths)]) for step in result.steps
    ] == steps


@pytest.mark.parametrize(
    ("rules", "contents", "flags"),
    [
        (STORE, Contents(aof=aof(1)), {"had_persistence"}),
        (MEMORY_ONLY, Contents(aof=aof(1)), {"had_persistence"}),
        (MEMORY_ONLY, Contents(dump=rdb(1), is_dump_persisted=True), {"had_persistence"}),
        (MEMORY_ONLY, Contents(dump=rdb(1)), set()),
        (CACHE, Contents([rdb(1, SHUTDOWN)]), {"is_from_shutdown"}),
        (MEMORY_ONLY, Contents(dump=rdb(1, shard=FORMER), moves=MOVED), {"is_foreign"}),
        (MEMORY_ONLY, Contents(dump=rdb(1, shard=UNKNOWN), moves=MOVED), set()),
        (MEMORY_ONLY, Contents(dump=ALIEN_DUMP, moves=MOVED), set()),
        (MEMORY_ONLY, Contents(dump=ALIEN_DUMP, moves=MOVED._replace(since_ms=8)), {"is_foreign"}),
        (MEMORY_ONLY, Contents(dump=ALIEN_DUMP, moves=MOVED._replace(since_ms=-1)), {"is_foreign"}),
        (MEMORY_ONLY, Contents(damage={Path("aof.damaged"): "cut"}), {"has_damaged_files"}),
        (MEMORY_ONLY, Contents(damage={Path("aof.damaged"): ""}), {"is_repaired"}),
    ],
)
def test_provenance_describes_the_selected_file(rules: Rules, contents: Contents, flags: set[str]) -> None:
    provenance = plan_for(rules, contents).provenance
    assert {name for name, value in provenance._asdict().items() if value is True} == flags
