"""Tracks which shard a node's data came from, because a node that changes shards still has its old data.

After all nodes of a shard have stopped, their files are compared and the node with the newest data becomes
primary. Data from another shard must not win that comparison. Files therefore record their shard, and a node
that has moved records the shards that it has left.
"""

import json
import logging
from pathlib import Path

from pycluster.cluster.view import ShardId
from pycluster.node.data_files.contents import MOVE_RECORD_FILE_NAME
from pycluster.node.data_files.plan import Provenance
from pycluster.runtime import clock
from pycluster.runtime.files import replace_file

log = logging.getLogger(__name__)


class DataOrigin:
    """Tracks which shard a node's data came from, across restarts.

    Args:
        directory: The node's directory.
        data: The provenance of the data that the node loads.
        shard_id: The node's shard in its last saved view, or None if it has none. The node may have been
            moved while it was down.
    """

    def __init__(self, directory: Path, data: Provenance, shard_id: ShardId | None = None) -> None:
        self._path = directory / MOVE_RECORD_FILE_NAME
        self._record = self._saved_record = b""
        self._former_shards = set() if data.moves is None else set(data.moves.former_shards)
        # A node that has moved may have exited before it saved a view that shows the move.
        is_view_current = shard_id == data.shard_id if data.shard_id else data.moves is None
        self._shard_id = shard_id if is_view_current else None
        self.is_foreign = data.is_foreign
        """Whether the data belongs to another shard."""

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
