"""Format version 1 of `bus.state`, in which release 0.1.0 stored the view of its single host.

The magic number and the version are followed by the body's length, a checksum of the rest, and the body.
"""

import struct

import attrs

from pycluster.cluster.consensus.persistent_state import PersistentState, cluster_map_from_view, initial_state
from pycluster.cluster.view import ClusterView, is_counter
from pycluster.runtime import clock
from pycluster.shared_state.state_format import MAGIC, StateFileError, checksum, decode_record

_SIGNATURE = MAGIC + (1).to_bytes(4, "big")
_HEADER = struct.Struct(f">{len(_SIGNATURE)}xI16s")


@attrs.frozen(kw_only=True)
class _Body:
    incarnation: int = attrs.field(validator=is_counter)
    view: ClusterView


def convert_version_1(data: bytes) -> PersistentState | None:
    """Return the state with a new host id, or None for a file of another format. Raises `StateFileError`."""
    if not data.startswith(_SIGNATURE) or len(data) < _HEADER.size:
        return None
    (length, expected), body = _HEADER.unpack_from(data), data[_HEADER.size :]
    if length != len(body):
        raise StateFileError(f"the body has {len(body)} bytes instead of {length}")
    if expected != checksum(data[: _HEADER.size - len(expected)] + body):
        raise StateFileError("checksum mismatch: the file is corrupt")
    saved, host_id = decode_record(_Body, body), clock.new_node_id()
    return initial_state(cluster_map_from_view(saved.view, host_id), host_id, incarnation=saved.incarnation)
