"""Stops a node from starting without `value-compression` if its files fit only with that setting.

RDB and AOF files hold uncompressed values, and do not record the setting. A marker file exists while
the node compresses. Deleting the marker confirms that the node may evict keys after its next start.
"""

import logging
import shlex
from pathlib import Path

from pycluster.node._engine import Engine, EngineError
from pycluster.node.file_names import RESTART_FILE_NAME
from pycluster.node.marker_name import COMPRESSION_MARKER_SUFFIX
from pycluster.runtime.parsing.info import configured_maxmemory

log = logging.getLogger(__name__)

_CONTENTS = (
    "value-compression was on, so the data files may not fit in maxmemory without it.\n"
    "Delete this file to let the node start without the setting even if it then evicts keys.\n"
)
_SWITCHED_OFF = "It has been switched off, so this file applies only to snapshots that are older than it.\n"


class CompressionMarker:
    """Keeps the marker file in step with the setting, and checks the startup load against `maxmemory`.

    Args:
        engine: An engine that has not served a client or started to load yet.
        cluster_path: The cluster directory, or None for a standalone node.
    """

    def __init__(self, engine: Engine, *, cluster_path: Path | None) -> None:
        self._engine = engine
        self._cluster_path = cluster_path
        self._written: Path | None = None
        settings = engine.config_get("*")
        self._path = _marker_path(settings)
        # A standalone node without persistence may share its directory with the node that writes the files.
        is_persistent = bool(settings["save"]) or settings["appendonly"] == "yes"
        self._owns_files = cluster_path is not None or is_persistent
        self._is_checking = settings["value-compression"] == "no" and _applies(self._path)
        if self._is_checking:
            # The iteration that finishes the load would already evict keys, and append that to the AOF.
            engine.pause_writes("shutdown")
        self.record_setting()

    def check_load(self) -> None:
        """Check the data loaded so far. Call this after each iteration until one has finished the load.

        Raises:
            EngineError: the data exceeds `maxmemory` without compression.
        """
        if not self._is_checking:
            return
        info = self._engine.info("memory")
        is_off, limit_bytes = info["value_compression"] == "no", configured_maxmemory(info)
        used_bytes = int(info["used_memory"]) - int(info["mem_not_counted_for_evict"])
        # Failing before the end of the load keeps the process from outgrowing the machine's memory.
        if is_off and 0 < limit_bytes < used_bytes:
            raise EngineError(self._describe_refusal(limit_bytes, info["maxmemory_policy"]))
        if not self._engine.is_loading:
            self._is_checking = False
            self._engine.resume_writes("shutdown")
            if is_off and self._owns_files:
                _remove(self._path)

    def record_setting(self) -> None:
        """Create or remove the marker if the setting or the location of the files has changed."""
        settings = self._engine.config_get("*")
        path = _marker_path(settings) if settings["value-compression"] == "yes" else None
        if path == self._written:
            return
        if path is not None:
            try:
                # No fsync, which would block clients. The next save fsyncs the directory.
                path.write_text(_CONTENTS)
            except OSError as exc:
                level = logging.WARNING if self._owns_files else logging.DEBUG
                log.log(level, "a restart without value-compression may evict keys: %s", exc)
        elif self._written is not None and not self._is_checking:
            # CONFIG SET has checked the current data, or the user has confirmed the change. An AOF has that
            # data, but the last snapshot can have more.
            if settings["appendonly"] == "no" and _snapshots(self._written):
                _limit_to_older_snapshots(self._written)
            else:
                _remove(self._written)
        self._written = path

    def _describe_refusal(self, limit_bytes: int, policy: str) -> str:
        option = "--value-compression yes"
        switch_on = f"start with `{option}`"
        if self._cluster_path is not None:
            switch_on = f"run `pycluster up {option} --dir {shlex.quote(str(self._cluster_path))}`"
        consequence = "writes fail with OOM" if policy == "noeviction" else "keys are evicted"
        return (
            f"the data was saved with value-compression on, and exceeds maxmemory ({limit_bytes / 2**20:.1f} "
            f"MiB) without it; {switch_on}, or raise maxmemory, or delete "
            f"{self._path} to accept that {consequence}"
        )


def _marker_path(settings: dict[str, str]) -> Path:
    return Path(settings["dir"], settings["dbfilename"] + COMPRESSION_MARKER_SUFFIX)


def _snapshots(marker: Path) -> list[Path]:
    names = (marker.name.removesuffix(COMPRESSION_MARKER_SUFFIX), RESTART_FILE_NAME)
    return [path for path in map(marker.with_name, names) if path.is_file()]


def _applies(marker: Path) -> bool:
    """Return whether the marker exists, and no snapshot was saved after the setting was switched off."""
    if not marker.is_file():
        return False
    if not marker.read_bytes().endswith(_SWITCHED_OFF.encode()):
        return True
    return all(path.stat().st_mtime_ns <= marker.stat().st_mtime_ns for path in _snapshots(marker))


def _limit_to_older_snapshots(marker: Path) -> None:
    try:
        # A confirmed change of the whole cluster has already removed the marker.
        if marker.is_file():
            marker.write_text(_CONTENTS + _SWITCHED_OFF)
    except OSError as exc:
        log.warning("cannot write %s: %s", marker, exc.strerror)


def _remove(path: Path) -> None:
    try:
        path.unlink(missing_ok=True)
    except OSError as exc:
        log.warning("cannot remove %s: %s", path, exc.strerror)
