"""The default persistence of a standalone node, and the names of its files in a shared directory."""

import logging
import os
from pathlib import Path

from pycluster.node._engine import DirectoryLockedError, Engine
from pycluster.node.data_files.contents import read_aof
from pycluster.node.data_files.scan import scan
from pycluster.node.standalone.spec import StandaloneSpec

log = logging.getLogger(__name__)


def default_aof_settings(spec: StandaloneSpec) -> dict[str, str]:
    """Return the settings that enable the AOF of a node that was given neither `save` nor `appendonly`."""
    has_aof = spec.saves_by_default and "appendonly" not in spec.settings and _is_directory_writable()
    return {"appendonly": "yes"} if has_aof else {}


def lock_data_files(engine: Engine, port: int, spec: StandaloneSpec) -> Path | None:
    """Name and lock the data files. A node that saves only by default can share its directory with others.

    Returns the shared snapshot if the node saves to another one. That snapshot may hold the data of the
    node's earlier runs, so the node must load it until it has data of its own.

    Raises `DirectoryLockedError` if another node has locked the files that this node was told to use.
    """
    settings = engine.config_get("*")
    if settings["save"] and not _is_directory_writable():
        # If saving were enabled but impossible, the node would refuse to shut down.
        consequence = "saving is disabled" if spec.saves_by_default else "saves will fail"
        log.warning("%s is not writable, so %s; set `dir` to use another directory", Path.cwd(), consequence)
        if spec.saves_by_default:
            engine.config_set({"save": ""})
    shared = Path(settings["dbfilename"])
    names = (str(shared), _aof_name(engine, settings, spec))
    if not spec.saves_by_default or spec.settings.get("appendonly", "").lower() == "yes":
        engine.lock_directory(names=names)
        return None
    own = shared.with_stem(f"{shared.stem}-{port or Path(settings['unixsocket']).name}")
    # A node keeps its own name, in whichever order the nodes start the next time.
    if not (own.exists() or Path(f"{own}.lock").exists()):
        try:
            engine.lock_directory(names=names)
        except DirectoryLockedError:
            log.info("another node uses %s, so this node saves to %s", shared, own)
        else:
            return None
    engine.lock_directory(names=(str(own), f"{own}.aof"))
    return None if own.exists() else shared


def _aof_name(engine: Engine, settings: dict[str, str], spec: StandaloneSpec) -> str:
    """Return `appendfilename`. The default AOF is named after the snapshot, so that no two nodes share it.

    A node keeps the name of its existing AOF when `save` or `appendonly` is added or removed.
    """
    configured, own = settings["appendfilename"], f"{settings['dbfilename']}.aof"
    if configured != "appendonly.aof" or not (settings["save"] or settings["appendonly"] == "yes"):
        return configured
    has_own = scan(Path(), settings | {"appendfilename": own}).has_manifest
    if not spec.saves_by_default or "appendonly" in spec.settings:
        return own if has_own and read_aof(engine) is None else configured
    # One lock protects both default names. An AOF without a position is another server's.
    earlier = None if has_own or settings["dbfilename"] != "dump.rdb" else read_aof(engine)
    return own if earlier is None or earlier.position is None else configured


def _is_directory_writable() -> bool:
    return os.access(".", os.W_OK | os.X_OK, effective_ids=True)
