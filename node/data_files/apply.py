"""Carries out the plan of a starting node."""

import logging
from pathlib import Path

from pycluster.node._engine import Engine, EngineError
from pycluster.node.data_files.contents import find_damage, read_contents
from pycluster.node.data_files.obsolete import delete_predecessors, migrate_markers, read_header
from pycluster.node.data_files.plan import Action, Plan, Rules, plan
from pycluster.node.data_files.scan import DataFiles, scan
from pycluster.node.data_files.set_aside import set_aside, set_aside_files
from pycluster.runtime.files import replace_file, sync_directory
from pycluster.runtime.shard_kind import PERSISTENCE_DEFAULT_SETTING, saves_only_at_stop

log = logging.getLogger(__name__)


def prepare_files(engine: Engine, directory: Path, *, is_member: bool, has_default_aof: bool = False) -> Plan:
    """Scan a starting node's directory, plan and apply. The node must then load `Plan.load`.

    Raises:
        OSError: a file cannot be read or moved.
        EngineError: a damaged snapshot would replace the default AOF.
    """
    settings = engine.config_get("*") | engine.config_get(PERSISTENCE_DEFAULT_SETTING)
    has_aof, has_save_points = settings["appendonly"] == "yes", bool(settings["save"])
    rules = Rules(is_member, has_aof, has_save_points, saves_only_at_stop(settings), has_default_aof)
    if is_member:
        migrate_markers(directory / settings["dbfilename"], settings["appenddirname"])
    files = scan(directory, settings)
    contents = read_contents(engine, files, is_member=is_member)
    result = plan(files, contents, rules)
    if result.provenance.is_repaired:
        apply(result)
        result = prepare_files(engine, directory, is_member=is_member)
        return result._replace(provenance=result.provenance._replace(is_repaired=True))
    replaces_default_aof = has_default_aof and contents.dump and contents.aof not in (None, result.load)
    if replaces_default_aof and (damage := find_damage(files.dump, files)):
        raise EngineError(f"{files.dump} is damaged: {damage}; remove it to load the append-only file")
    apply(result)
    if has_default_aof:
        _record_header(files)
    return result


def apply(result: Plan) -> None:
    """Rename and delete files as planned, and log why the others are not loaded. Raises `OSError`."""
    for action, paths, reason in result.steps:
        if not (existing := [*filter(Path.exists, paths)]):
            continue
        path = existing[0]
        match action:
            case Action.SKIP | Action.WARN:
                (log.info if action is Action.SKIP else log.warning)("not loading %s: %s", path, reason)
            case Action.RESTORE:
                log.info("restoring %s: %s", path.rename(path.with_suffix("")), reason)
                sync_directory(path.parent)
            case Action.SET_ASIDE:
                set_aside(path, reason)
            case Action.SET_ASIDE_AOF:
                set_aside_files(path.parent, existing, reason)
            case Action.DELETE:
                log.info("deleting %s: %s", path, reason)
                # A log without its base would be set aside, so the base is deleted last.
                delete_predecessors(sorted(existing, key=lambda each: ".base" in each.suffixes))


def _record_header(files: DataFiles) -> None:
    """Record that the AOF continues from the current snapshot. The engine records each later one."""
    record, slots = files.header_record, 2 * read_header(files.dump)
    if not record.is_file() or record.read_bytes() != slots:
        record.parent.mkdir(exist_ok=True)
        replace_file(record, slots)
