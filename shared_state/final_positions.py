"""`final-positions/`: the replication position at which each node last shut down with all its data saved.

A node also reports this position to the bus. The file covers the case that the bus is not running, or exits
before the failover. The next bus would otherwise assume a crash, and could promote a lagging replica.

After a full stop, the nodes are compared by their files instead. The position is then saved under another
name. It is used if the node fails to start, and to record in the history whether the start lost writes.

A file names its own inode, which reveals that it was put back from a copy, even over a newer file.
"""

import errno
import fcntl
import json
import logging
import os
from pathlib import Path

import attrs

from pycluster.cluster.messages.incarnations import FinalPosition
from pycluster.cluster.view import NodeId
from pycluster.cluster.wire import MessageError, from_plain, to_plain
from pycluster.runtime.files import replace_file

log = logging.getLogger(__name__)

FINAL_POSITIONS_DIRECTORY_NAME = "final-positions"
_FS_IOC_GETVERSION = 0x80087601
"""From linux/fs.h: returns the generation of an inode, which changes when its number is reused."""


def save_final_position(directory: Path, position: FinalPosition, *, is_full_stop: bool = False) -> None:
    """Replace a node's file in the cluster directory. A failure is logged."""
    path = _path(directory, position.incarnation.node_id, is_full_stop)
    try:
        path.parent.mkdir(mode=0o700, exist_ok=True)
        replace_file(path, lambda file: json.dumps({**to_plain(position), "inode": _identify(file)}).encode())
    except OSError as exc:
        log.warning("cannot save the final replication position: %s", exc)


def load_final_position(
    directory: Path, node_id: NodeId, *, is_full_stop: bool = False
) -> FinalPosition | None:
    """Read a node's file. Return None if it is missing or unreadable."""
    path = _path(directory, node_id, is_full_stop)
    try:
        with path.open("rb") as file:
            position = from_plain(FinalPosition, plain := json.load(file), "position")
            return attrs.evolve(
                position, is_copied=plain.get("inode") not in (None, _identify(file.fileno()))
            )
    except FileNotFoundError:
        return None
    except (OSError, ValueError, MessageError) as exc:
        log.warning("ignoring %s: %s", path, exc)
        return None


def delete_final_positions(directory: Path, node_id: NodeId) -> None:
    """Delete the files of a removed node. Raises `OSError`."""
    for is_full_stop in (False, True):
        _path(directory, node_id, is_full_stop).unlink(missing_ok=True)


def _identify(descriptor: int) -> str:
    """Return the inode number of a file, with its generation if the file system has one."""
    try:
        generation = fcntl.ioctl(descriptor, _FS_IOC_GETVERSION, bytes(8)).hex()
    except OSError as exc:
        if exc.errno not in (errno.ENOTTY, errno.EOPNOTSUPP, errno.ENOSYS, errno.EINVAL, errno.EACCES):
            raise
        generation = ""
    return f"{os.fstat(descriptor).st_ino}:{generation}"


def _path(directory: Path, node_id: NodeId, is_full_stop: bool) -> Path:
    suffix = ".stopped.json" if is_full_stop else ".json"
    return directory / FINAL_POSITIONS_DIRECTORY_NAME / f"{node_id}{suffix}"
