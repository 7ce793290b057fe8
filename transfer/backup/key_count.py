"""Checks the number of keys in a snapshot against the number that its source reports. No I/O."""

from collections.abc import Mapping

from pycluster.runtime.parsing.info import keys_by_database
from pycluster.transfer.errors import SourceError
from pycluster.transfer.freshness import Position

STREAM_BYTES_PER_KEY_MIN = 7
"""Creating a key adds at least its name to the replication stream, as a bulk string such as `$1 k`."""


def keys_min(snapshot: Position, source_info: Mapping[str, str]) -> int:
    """Return the fewest keys that a complete snapshot can have.

    The result is exact if the source has received no write since the snapshot started.

    Args:
        snapshot: The snapshot's replication position.
        source_info: One INFO reply of the source, from after the snapshot started.

    Raises:
        SourceError: the source has begun another replication history, so its key count proves nothing.
    """
    current = Position.from_info(source_info)
    if current.replication_id != snapshot.replication_id:
        raise SourceError("the source's replication history changed during the copy")
    created_max = max(current.offset - snapshot.offset, 0) // STREAM_BYTES_PER_KEY_MIN
    return sum(keys_by_database(source_info).values()) - created_max
