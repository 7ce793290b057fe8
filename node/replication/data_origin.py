"""Tracks which shard a node's data came from, because a node that changes shards still has its old data.

After all nodes of a shard have stopped, their files are compared and the node with the newest data becomes
primary. Data from another shard must not win that comparison. Files therefore record their shard, and a node
that has moved records the shards that it has left.
"""

import json
import logging
from pathlib import Path
from typing import NamedTuple

from pycluster.cluster.view import ShardId
from pycluster.node.process.loading import StoredData
from pycluster.runtime import clock
from pycluster.runtime.files import replace_file

log = logging.getLogger(__name__)

MOVE_RECORD_FILE_NAME = "moved.json"


class DataOrigin:
    """Tracks which shard a node's data came from, across restarts.

    Args:
        directory: The node's directory.
        stored: The data that the node loads, if any.
        shard_id: The node's shard in its last saved view, or None if it has none. The node may have been
            moved while it was down.
    """

    def __init__(self, directory: Path, stored: StoredData | None, shard_id: ShardId | None = None) -> None:
        self._path = directory / MOVE_RECORD_FILE_NAME
        self._record = self._saved_record = b""
        moved = _read_move_record(self._path)
        self._former_shards = set() if moved is None else set(moved.former_shards)
        stored_shard_id = "" if stored is None else stored.shard_id
        if stored_shard_id:
            # Data from a shard that the node never belonged to was copied here deliberately.
            self._shard_id = shard_id if shard_id == stored_shard_id else None
            self.is_foreign = stored_shard_id in self._former_shards
            """Whether the data belongs to another shard."""
        else:
            # A node that has moved may have exited before it saved a view that shows the move.
            self._shard_id = shard_id if moved is None else None
            written_ms = 0 if stored is None else stored.written_ms
            self.is_foreign = moved is not None and (moved.since_ms < 0 or written_ms < moved.since_ms)

    def record_shard(self, shard_id: ShardId) -> None:
        """Record that the node belongs to this shard."""
        if self._shard_id not in (None, shard_id):
            self._former_shards = {*self._former_shards, str(self._shard_id)} - {shard_id}
            self._set_foreign(is_foreign=True)
        self._shard_id = shard_id

    def record_complete_copy(self) -> None:
        """Record that the node, and any file that it writes from now on, has a complete copy of its shard's
        data.
        """
        if self.is_foreign:
            self._set_foreign(is_foreign=False)

    def save(self) -> None:
        """Write the record of moves if it has changed. Blocks, and may run in another thread.

        Call this before a view is saved. Until then, a restart detects the move from the older saved view.
        """
        if (record := self._record) == self._saved_record:
            return
        try:
            replace_file(self._path, record)
        except OSError as exc:
            log.error("cannot write %s: %s", self._path, exc)
        else:
            self._saved_record = record

    def _set_foreign(self, *, is_foreign: bool) -> None:
        self.is_foreign = is_foreign
        record = {"whole_unix_ms": -1 if is_foreign else clock.unix_ms(), "left": sorted(self._former_shards)}
        self._record = json.dumps(record).encode()


def former_shards(directory: Path) -> frozenset[ShardId]:
    """Return the shards that the node has left."""
    moved = _read_move_record(directory / MOVE_RECORD_FILE_NAME)
    return frozenset() if moved is None else frozenset(moved.former_shards)


class _MoveRecord(NamedTuple):
    """A node's persistent record of its moves between shards.

    ``former_shards`` lists the shards whose data is now obsolete. ``since_ms`` applies to files without a
    shard id, such as those from older versions: files written since that time belong to the current shard.
    ``since_ms`` is negative if no such file belongs to it yet.
    """

    since_ms: int
    former_shards: tuple[ShardId, ...]


def _read_move_record(path: Path) -> _MoveRecord | None:
    """Read the record, or return None if the node has never moved."""
    try:
        record = json.loads(path.read_bytes())
        return _MoveRecord(int(record["whole_unix_ms"]), tuple(map(str, record.get("left", ()))))
    except FileNotFoundError:
        return None
    except (OSError, ValueError, KeyError, TypeError, AttributeError) as exc:
        log.warning("ignoring invalid file %s: %s", path, exc)
        return None
