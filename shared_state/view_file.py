"""The latest view that a node has received, saved in its directory so that a lost `bus.state` can be
rebuilt.
"""

import hashlib
from pathlib import Path
from typing import Any

import cbor2

from pycluster.cluster.view import ClusterView, NodeId, ShardId
from pycluster.cluster.wire import MessageError, from_plain, to_plain
from pycluster.runtime.files import replace_file
from pycluster.runtime.frames import FrameError, decode_body

VIEW_FILE_NAME = "cluster.view"
_DIGEST_BYTES = 16


def save_view(directory: Path, view: ClusterView) -> None:
    """Replace the saved view atomically and durably. Raises `OSError` on failure.

    A power failure must not destroy the view. Without it, a node that was moved to another shard while it was
    down would not notice that its data belongs to its former shard.
    """
    body = cbor2.dumps(to_plain(view))
    digest = hashlib.blake2b(body, digest_size=_DIGEST_BYTES).digest()
    replace_file(directory / VIEW_FILE_NAME, digest + body)


def load_view(directory: Path) -> ClusterView | None:
    """Read the view that a node has saved. Return None if it is missing or corrupt."""
    try:
        fields = _load(directory)
        return None if fields is None else from_plain(ClusterView, fields, "view")
    except MessageError:
        return None


def saved_map_version(directory: Path, cluster_id: str) -> int:
    """Return the cluster map version of the saved view, or 0 if no view of this cluster is saved.

    This is cheaper than :func:`load_view`.
    """
    fields = _load(directory) or {}
    version = fields.get("current_epoch")
    return version if fields.get("cluster_id") == cluster_id and isinstance(version, int) else 0


def saved_shard_id(directory: Path, node_id: NodeId) -> ShardId | None:
    """Return a node's shard according to its saved view, or None if there is no view or the node is not in
    it.
    """
    nodes = (_load(directory) or {}).get("nodes", ())
    shard_id = next((each["shard_id"] for each in nodes if each["node_id"] == node_id), None)
    return None if shard_id is None else str(shard_id)


def _load(directory: Path) -> dict[str, Any] | None:
    try:
        data = (directory / VIEW_FILE_NAME).read_bytes()
        digest, body = data[:_DIGEST_BYTES], data[_DIGEST_BYTES:]
        is_intact = digest == hashlib.blake2b(body, digest_size=_DIGEST_BYTES).digest()
        return decode_body(body) if is_intact else None
    except OSError, FrameError:
        return None
