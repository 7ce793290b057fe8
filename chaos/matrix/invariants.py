"""The invariants of the workloads, as models without I/O that raise `ViolationError` for a bad history.

A write that ended in an error is indeterminate: it may take effect at any later time, or never.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

import attrs

CURSOR_LIMIT = 2**53
"""JavaScript clients parse cursors as doubles, which are exact only below this limit."""
LOSS_WINDOW_S = 2.0
"""With the default settings, a crash may undo writes up to this age."""


class ViolationError(Exception):
    """A client has observed a wrong result or a loss that no error reported."""


@attrs.define
class GrowingSet:
    """A set whose elements are never removed. A listing has all acknowledged elements and no unknown ones."""

    what: str
    attempted: set[str] = attrs.field(factory=set)
    acknowledged: set[str] = attrs.field(factory=set)

    @contextmanager
    def adding(self, *elements: str) -> Iterator[None]:
        """Record the block as an addition, which is acknowledged unless the block raises."""
        self.attempted.update(elements)
        yield
        self.acknowledged.update(elements)

    def check(self, listed: Iterable[str], *, required: Iterable[str] | None = None) -> None:
        """Check a listing. ``required`` replaces the acknowledged elements if it covers only some of them."""
        found = set(listed)
        expected = self.acknowledged if required is None else set(required)
        if missing := expected - found:
            raise ViolationError(
                f"{len(missing)} of {len(expected)} {self.what} are missing, such as {min(missing)}"
            )
        if foreign := found - self.attempted:
            raise ViolationError(f"{len(foreign)} {self.what} were never written, such as {min(foreign)}")


@attrs.define
class AgingWrites:
    """Acknowledged writes, of which a crash may undo only those younger than `LOSS_WINDOW_S`."""

    _writes: list[tuple[str, float, float]] = attrs.field(factory=list)
    _crashes: list[tuple[float, float]] = attrs.field(factory=list)

    def record(self, name: str, *, sent_s: float, acknowledged_s: float) -> None:
        """Record an acknowledged write."""
        self._writes.append((name, sent_s, acknowledged_s))

    def record_crash(self, begin_s: float, end_s: float) -> None:
        """Record a crash that happened at some time between ``begin_s`` and ``end_s``."""
        self._crashes.append((begin_s, end_s))

    def durable(self) -> list[str]:
        """Return the writes that no crash may have undone."""
        return [
            name
            for name, sent_s, acknowledged_s in self._writes
            if all(
                acknowledged_s < begin_s - LOSS_WINDOW_S or end_s < sent_s for begin_s, end_s in self._crashes
            )
        ]


@attrs.define
class CounterBounds:
    """A counter with one writer. It counts every acknowledged increment, and no increment twice."""

    lowest: int = 0
    attempts: int = 0

    @contextmanager
    def incrementing(self) -> Iterator[None]:
        """Record the block as an increment, which is acknowledged unless the block raises."""
        self.attempts += 1
        yield
        self.lowest += 1

    def check(self, value: int) -> None:
        """Check a value that was read. Later reads must not return a lower value."""
        if value < self.lowest:
            raise ViolationError(f"a counter is {value} instead of at least {self.lowest}")
        if value > self.attempts:
            raise ViolationError(f"a counter is {value} after only {self.attempts} increments")
        self.lowest = value


@attrs.define
class JobQueue:
    """A queue that delivers each job once, except that an indeterminate pop may lose one."""

    jobs: GrowingSet = attrs.field(factory=lambda: GrowingSet("jobs"))
    delivered: list[str] = attrs.field(factory=list)
    failed_pops: int = 0
    disconnected_pops: int = 0
    """The pops that failed because the server closed the connection. They are not in ``failed_pops``."""

    def check(self, queued: Iterable[str], *, is_planned: bool) -> None:
        """Check the jobs that remain queued. A planned event must deliver a reply before it disconnects."""
        counts = Counter([*self.delivered, *queued])
        if repeated := [job for job, count in counts.items() if count > 1]:
            raise ViolationError(f"{len(repeated)} jobs were duplicated, such as {repeated[0]}")
        self.jobs.check(counts, required=())
        lost = self.jobs.acknowledged - counts.keys()
        if len(lost) > self.failed_pops + (0 if is_planned else self.disconnected_pops):
            raise ViolationError(
                f"{len(lost)} jobs are neither delivered nor queued, such as {min(lost)}; "
                f"{self.disconnected_pops} pops were disconnected and {self.failed_pops} failed otherwise"
            )


@attrs.define
class ExclusiveGrants:
    """Locks that are never released, or limits that never refill. Each is granted at most once."""

    what: str
    granted: list[str] = attrs.field(factory=list)

    def record(self, name: str, *, is_granted: bool) -> None:
        """Record the result of a request."""
        if is_granted and name in self.granted:
            raise ViolationError(f"{self.what} {name} was granted twice")
        if is_granted:
            self.granted.append(name)


@attrs.define
class Register:
    """A value with one writer. A read returns the last acknowledged write or an indeterminate one."""

    what: str
    _last: str | None = None
    _indeterminate: set[str] = attrs.field(factory=set)

    @contextmanager
    def writing(self, value: str) -> Iterator[None]:
        """Record the block as a write of a unique value, which is acknowledged unless the block raises."""
        self._indeterminate.add(value)
        yield
        self._indeterminate.remove(value)
        self._last = value

    def check(self, value: str | None) -> None:
        """Check a value that was read. None is a miss."""
        if value != self._last and value not in self._indeterminate:
            raise ViolationError(f"{self.what} is {value} instead of {self._last}")


@attrs.define
class CachedRow:
    """A database row behind a cache. A read that starts after an invalidation returns no older version."""

    version: int = 0
    invalidated: int = 0

    @contextmanager
    def updating(self) -> Iterator[None]:
        """Commit a new version, and record the block as its invalidation unless the block raises."""
        self.version += 1
        yield
        self.invalidated = self.version

    def check(self, version: int) -> None:
        """Check the result of a read that started after the last update."""
        if not self.invalidated <= version <= self.version:
            raise ViolationError(
                f"the cache returned version {version} after the invalidation for version {self.invalidated}"
            )


@attrs.define
class AtMostOnce:
    """A channel that never repeats or invents a message, and drops none without reporting a gap."""

    published: set[str] = attrs.field(factory=set)
    received: set[str] = attrs.field(factory=set)
    confirmed: set[str] = attrs.field(factory=set)
    """The published messages whose command has succeeded."""
    excused: set[str] = attrs.field(factory=set)
    """The messages that were published before the subscriber's latest reported gap."""

    def report_gap(self) -> None:
        """Record that the subscriber has learned of a gap, and is subscribed again."""
        self.excused = set(self.published)

    def receive(self, message: str) -> None:
        """Record a message that the subscriber has received."""
        if message not in self.published:
            raise ViolationError(f"message {message} was never published")
        if message in self.received:
            raise ViolationError(f"message {message} was delivered twice")
        self.received.add(message)

    def check_no_silent_loss(self) -> None:
        """Check that every confirmed message has arrived, or precedes a reported gap."""
        if lost := self.confirmed - self.received - self.excused:
            raise ViolationError(f"a connected subscriber missed {len(lost)} messages, such as {min(lost)}")

    def check_complete(self) -> None:
        """Check that every confirmed message has arrived."""
        if lost := self.confirmed - self.received:
            raise ViolationError(f"a planned step lost {len(lost)} messages, such as {min(lost)}")


def check_cursor(command: str, cursor: int) -> None:
    """Check that a double represents ``cursor`` exactly."""
    if not 0 <= cursor < CURSOR_LIMIT:
        raise ViolationError(f"{command} returned the cursor {cursor}, which is not below 2^53")


class BoundedStaleness:
    """An increasing value. A read must reflect each commit that precedes its start by more than
    ``max_lag_s``, and each commit that was synced before its start.
    """

    def __init__(self, max_lag_s: float) -> None:
        self._max_lag_s = max_lag_s
        self._deadlines: list[tuple[int, float, str]] = []

    def committed(self, value: int, now_s: float) -> None:
        """Record that the commit of ``value`` has returned."""
        self._deadlines.append((value, now_s + self._max_lag_s, "max_lag had passed since the commit of"))

    def synced(self, value: int, now_s: float) -> None:
        """Record that a sync after the commit of ``value`` has returned."""
        self._deadlines.append((value, now_s, "sync had returned for"))

    def check(self, name: str, found: int, start_s: float) -> None:
        """Check the result of a read that started at ``start_s``."""
        for value, deadline_s, event in self._deadlines:
            if found < value and deadline_s < start_s:
                raise ViolationError(
                    f"{name} was read as {found}, {start_s - deadline_s:.3f} s after {event} {value}"
                )
