"""The commits that have been decoded, but that some loader may not see yet. Does no I/O.

PostgreSQL streams a commit as soon as it is in the WAL, which is before other sessions see it. If its tags
were deleted at once, a loader could cache the old rows again.
"""

from collections import deque
from typing import Final

import attrs

BATCHES_MAX: Final = 10_000
ITEMS_MAX: Final = 500_000
"""With more waiting tags and transactions than this, whole tables are invalidated instead."""

_XID_COUNT: Final = 1 << 32


@attrs.frozen
class Snapshot:
    """A result of `pg_current_snapshot()`.

    Attributes:
        xmin: The oldest running transaction, as a 64-bit ID.
        xmax: One more than the newest finished transaction, as a 64-bit ID.
        running: The running transactions before `xmax`, as the 32-bit IDs that the stream uses.
    """

    xmin: int
    xmax: int
    running: frozenset[int]

    @classmethod
    def parse(cls, text: str) -> Snapshot:
        """Parse `XMIN:XMAX:XID,...`."""
        xmin, xmax, running = text.split(":")
        return cls(
            int(xmin), int(xmax), frozenset(int(one) % _XID_COUNT for one in running.split(",") if one)
        )

    def shows(self, xid: int) -> bool:
        """Return whether a committed transaction is visible. Its 32-bit ID may have wrapped around."""
        return 0 < (self.xmax - xid) % _XID_COUNT < _XID_COUNT // 2 and xid not in self.running


@attrs.define(eq=False)
class Batch:
    """Consecutive commits.

    Attributes:
        xids: Their 32-bit transaction IDs.
        lsn: The end of the last commit in the WAL.
        tags: The row tags to delete.
        changed_tables: The names of the tables that have changed.
        invalid_tables: The names of the tables in which any row may have changed.
        heartbeats: The contents of their heartbeat messages.
        as_of_ms: The reference time of the last of this follower's heartbeats among them, or 0.
    """

    xids: list[int] = attrs.Factory(list)
    lsn: int = 0
    tags: set[bytes] = attrs.Factory(set)
    changed_tables: set[str] = attrs.Factory(set)
    invalid_tables: set[str] = attrs.Factory(set)
    heartbeats: list[bytes] = attrs.Factory(list)
    as_of_ms: int = 0

    def extend(self, later: Batch) -> None:
        """Append the commits of the next batch."""
        self.xids += later.xids
        self.lsn, self.as_of_ms = later.lsn, later.as_of_ms or self.as_of_ms
        self.tags |= later.tags
        self.changed_tables |= later.changed_tables
        self.invalid_tables |= later.invalid_tables


class CommitQueue:
    """Releases batches in commit order, so that a heartbeat never overtakes an earlier commit."""

    def __init__(self) -> None:
        self._batches: deque[Batch] = deque()
        self._item_count = 0

    def __len__(self) -> int:
        return len(self._batches)

    @property
    def first_lsn(self) -> int:
        """The WAL position that replicas must reach for the next release. The queue must not be empty."""
        return self._batches[0].lsn

    @property
    def last_lsn(self) -> int:
        """The WAL position that replicas must reach for the queue to become empty. It must not be empty."""
        return self._batches[-1].lsn

    def append(self, batch: Batch) -> None:
        """Add the next batch of the stream."""
        self._batches.append(batch)
        self._item_count += len(batch.tags) + len(batch.xids)

    def release(self, snapshot: Snapshot, replayed_lsn: int) -> Batch | None:
        """Remove and merge the leading batches that all loaders can see. This also bounds the queue's size.

        Args:
            snapshot: A snapshot of the primary.
            replayed_lsn: The WAL position that all replicas have replayed.
        """
        batches, released = self._batches, None
        while batches and batches[0].lsn <= replayed_lsn and all(map(snapshot.shows, batches[0].xids)):
            batch = batches.popleft()
            self._item_count -= len(batch.tags) + len(batch.xids)
            if released is None:
                released = batch
            else:
                released.extend(batch)
        if len(batches) > BATCHES_MAX or self._item_count > ITEMS_MAX:
            self._compact(snapshot)
        return released

    def _compact(self, snapshot: Snapshot) -> None:
        merged = Batch()
        while self._batches:
            batch = self._batches.popleft()
            batch.tags.clear()
            merged.extend(batch)
        merged.invalid_tables |= merged.changed_tables
        # Each invisible commit occupies a session, so few remain.
        merged.xids = [xid for xid in merged.xids if not snapshot.shows(xid)]
        self._item_count = 0
        self.append(merged)
