"""The pycluster version and file format versions that a process stores in its pid record."""

from pathlib import Path
from typing import Any

from pycluster.node.file_names import RESTART_FILE_NAME
from pycluster.runtime.lifecycle.namespaces import RECORD_FIELD, current_namespaces
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.lifecycle.release import VERSION
from pycluster.shared_state.state_format import FORMAT_VERSION_MIN
from pycluster.supervisor.directory.config_format import CONFIG_FORMAT_VERSION

RDB_VERSION = 80
"""The highest RDB version that nodes write. Must match the engine's `rdb/opcode.rs`."""
FORMAT_VERSION_BY_FILE = {
    "cluster.json": CONFIG_FORMAT_VERSION,
    # Release 0.10.0 reads all versions of this layout, but refuses a rollback if a higher one is reported.
    "bus.state": FORMAT_VERSION_MIN,
    "dump.rdb": RDB_VERSION,
    RESTART_FILE_NAME: RDB_VERSION,
}
"""The format version written for each file. This version and all earlier ones can be read."""


def pid_record(directory: Path | None = None) -> dict[str, Any]:
    """Return the fields that identify the calling process, its version and its namespaces in a pid record.

    A supervisor or witness also records the path by which it knows the cluster `directory`.
    """
    return {
        "version": VERSION,
        "formats": FORMAT_VERSION_BY_FILE,
        RECORD_FIELD: current_namespaces(),
        **({"directory": str(directory.resolve())} if directory else {}),
        **ProcessIdentity.current().to_record(),
    }
