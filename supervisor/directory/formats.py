"""The version of pycluster in a process's record, and the versions of the file formats that it writes."""

from typing import Any

from pycluster.files.state_format import FORMAT_VERSION
from pycluster.node.file_names import RESTART_NAME
from pycluster.runtime.release import VERSION
from pycluster.supervisor.directory.config_format import FORMAT

DUMP_VERSION = 80
"""The highest version of dump files that nodes write; the same as in the engine's ``rdb/opcode.rs``."""
FORMATS = {
    "cluster.json": FORMAT,
    "bus.state": FORMAT_VERSION,
    "dump.rdb": DUMP_VERSION,
    RESTART_NAME: DUMP_VERSION,
}
"""The version of each file that is written. This and earlier ones can be read."""


def release_record() -> dict[str, Any]:
    """The fields for a process's record."""
    return {"version": VERSION, "formats": FORMATS}
