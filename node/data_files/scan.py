"""Lists the data files in a node's directory. Opens none of them, so it is safe while the node runs."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from pycluster.node.data_files.obsolete import latest_cutoff
from pycluster.node.data_files.set_aside import aof_files, set_aside_paths
from pycluster.node.file_names import DAMAGED_SUFFIX, RESTART_FILE_NAME, SHUTDOWN_FILE_NAME


class DataFiles(NamedTuple):
    """The data files in a node's directory.

    Attributes:
        dump: The path of the regular snapshot, which may not exist.
        manifest: The path of the AOF's manifest, which may not exist.
        snapshots: The existing files among the restart file, the shutdown file and `dump`, in this order.
        aof_parts: The AOF's base and incremental files, whatever its manifest lists.
        damaged: The snapshots and AOF directories that an earlier incarnation could not load.
        set_aside: The snapshots and AOF directories that no start loads.
        obsolete_cutoff: The replication position up to which the shard's files are obsolete.
    """

    dump: Path
    manifest: Path
    has_manifest: bool = False
    snapshots: Sequence[Path] = ()
    aof_parts: Sequence[Path] = ()
    damaged: Sequence[Path] = ()
    set_aside: Sequence[Path] = ()
    obsolete_cutoff: tuple[int, int] = (0, 0)

    @property
    def loadable(self) -> list[Path]:
        """The files that a start may load."""
        return [*self.snapshots, *self.aof_parts]

    @property
    def header_record(self) -> Path:
        """The record of the `dump` that the node last wrote. `disk/header_record.rs` updates it."""
        return self.manifest.with_name(f"{self.manifest.stem}-{self.dump.name}.header")


def scan(directory: Path, settings: Mapping[str, str]) -> DataFiles:
    """List the data files of a node with these settings. A missing directory has none."""
    dump = directory / settings.get("dbfilename", "dump.rdb")
    folder = directory / settings.get("appenddirname", "appendonlydir")
    manifest = folder / f"{settings.get('appendfilename', 'appendonly.aof')}.manifest"
    snapshots = (directory / RESTART_FILE_NAME, directory / SHUTDOWN_FILE_NAME, dump)
    return DataFiles(
        dump=dump,
        manifest=manifest,
        has_manifest=manifest.is_file(),
        snapshots=[*filter(Path.is_file, snapshots)],
        aof_parts=aof_files(folder, manifest.stem),
        damaged=sorted(directory.glob(f"*{DAMAGED_SUFFIX}")),
        set_aside=set_aside_paths(directory),
        obsolete_cutoff=latest_cutoff(directory),
    )
