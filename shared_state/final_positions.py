"""`final-positions/`: the replication position at which each node last shut down with all its data saved.

A node also reports this position to the bus. The file covers the case that the bus is not running, or exits
before the failover. The next bus would otherwise assume a crash, and could promote a lagging replica.

After a full stop, the nodes are compared by their files instead. The position is then saved under another
name. It is used if the node fails to start, and to record in the history whether the start lost writes.
"""

import json
import logging
from pathlib import Path

from pycluster.cluster.messages.incarnations import FinalPosition
from pycluster.cluster.view import NodeId
from pycluster.cluster.wire import MessageError, from_plain, to_plain
from pycluster.runtime.files import replace_file

log = logging.getLogger(__name__)

FINAL_POSITIONS_DIRECTORY_NAME = "final-positions"


def save_final_position(directory: Path, position: FinalPosition, *, is_full_stop: bool = False) -> None:
    """Replace a node's file in the cluster directory. A failure is logged."""
    path = _path(directory, position.incarnation.node_id, is_full_stop)
    try:
        path.parent.mkdir(mode=0o700, exist_ok=True)
        replace_file(path, json.dumps(to_plain(position)).encode())
    except OSError as exc:
        log.warning("cannot save the final replication position: %s", exc)


def load_final_position(
    directory: Path, node_id: NodeId, *, is_full_stop: bool = False
) -> FinalPosition | None:
    """Read a node's file. Return None if it is missing or unreadable."""
    path = _path(directory, node_id, is_full_stop)
    try:
        return from_plain(FinalPosition, json.loads(path.read_bytes()), "position")
    except FileNotFoundError:
        return None
    except (OSError, ValueError, MessageError) as exc:
        log.warning("ignoring %s: %s", path, exc)
        return None


def delete_final_positions(directory: Path, node_id: NodeId) -> None:
    """Delete the files of a removed node. Raises `OSError`."""
    for is_full_stop in (False, True):
        _path(directory, node_id, is_full_stop).unlink(missing_ok=True)


def _path(directory: Path, node_id: NodeId, is_full_stop: bool) -> Path:
    suffix = ".stopped.json" if is_full_stop else ".json"
    return directory / FINAL_POSITIONS_DIRECTORY_NAME / f"{node_id}{suffix}"
