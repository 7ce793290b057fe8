"""A client process's knowledge of one followed database: its subscription, the reference time, and the
commits that the process must see.
"""

import enum
import logging
import time
from collections.abc import Callable, Collection, Iterable
from typing import Final

import attrs

from pycluster.client.errors import NoPermissionError, ResponseError, WrongTypeError
from pycluster.client.patterns.errors import UnreadableValueError
from pycluster.client.patterns.freshness import commits
from pycluster.client.patterns.freshness.subscription import (
    CLOCK_EXPIRY_MS,
    LEASE_GENERATION_OFFSET,
    LEASE_TIME_OFFSET,
    DatabaseKeys,
    Subscription,
)
from pycluster.client.patterns.steps.steps import Send, SendAll, Sleep, Steps, read_request, write_request

log = logging.getLogger(__name__)

POLL_INTERVAL_NS: Final = 1_000_000_000
"""How often calls read the subscription and the reference time."""
RETRY_INTERVAL_NS: Final = 50_000_000
"""The same, while the cache is bypassed."""
CLOCK_TOLERANCE_MS: Final = 50
"""A node reads its clock once for many commands, so a reading can be this much older than its request."""
_MARGIN_MS: Final = CLOCK_TOLERANCE_MS + 2  # the two readings are also rounded down
WARNING_INTERVAL_NS: Final = 60_000_000_000
WARNINGS_MAX: Final = 1_000
_ACL_FIX: Final = (
    "database dependencies read and write the keys cdc:* with GET, MGET, PTTL, SET, PEXPIREAT and XADD, so "
    "allow those commands and add ~cdc:* to the ACL user"
)

known_databases: Final[set[str]] = set()
"""The databases of this process's SQLAlchemy engines and watched connections, or "" if one is unnamed."""
known_servers: Final[dict[str, str]] = {}
"""For each database with a follower's name, the identity of the server where this process first used it."""


class TransactionState(enum.IntEnum):
    """How the caller's open database transaction differs from the latest committed state."""

    CURRENT = 0
    SNAPSHOT = 1
    """It may not see recent commits."""
    WRITING = 2
    """It may have uncommitted writes."""


class Feature(enum.Enum):
    """A feature that needs its own database hooks. ``AUTOMATIC`` needs the hooks of all features."""

    DATABASE = enum.auto()
    LOADS = enum.auto()
    THREADS = enum.auto()
    """A cached call in a thread that another thread's loader may have started."""
    AUTOMATIC = enum.auto()


_CURRENT: Final = TransactionState.CURRENT  # an enum's attributes are slow to look up


@attrs.define(eq=False)
class Barrier:
    """A moment in this process, after which calls must reflect all earlier commits.

    Attributes:
        at_ns: The moment, on the monotonic clock.
        times_ms: For each database, a reference time that is known to be after the moment.
        requested_ns: When the first heartbeat was requested for it, or 0.
    """

    at_ns: int = attrs.field(factory=lambda: time.monotonic_ns())
    times_ms: dict[FreshnessTracker, int] = attrs.field(factory=dict)
    requested_ns: int = 0


class FreshnessTracker:
    """Decides whether a lease is fresh enough for this process. Threads and tasks can share an instance.

    Args:
        keys: The database's keys.
        max_lag_ms: The maximum age of a usable lease.
        keys_identify_tenant: Whether the user has stated that each key identifies its loader's schemas.

    Attributes:
        subscription: The subscription at the last poll, if there was one.
        primary: The identity of the followed server at the last poll, or "" if it is unknown.
        last_commit: The latest commit of this process that may have changed any table, if any.
        moved_names: The table names that a loader has resolved differently from the follower.
        transaction_checks: Functions that report on the calling thread's or task's transactions.
        install_hooks: Installs the database hooks that a feature needs.
        is_confirmed: Whether a loader of this process is known to read the followed database.
        stalled_ms: The time of the last lease that did not advance while a call waited for it.
    """

    def __init__(self, keys: DatabaseKeys, max_lag_ms: int, *, keys_identify_tenant: bool = False) -> None:
        self.keys, self.max_lag_ms, self.keys_identify_tenant = keys, max_lag_ms, keys_identify_tenant
        self.subscription: Subscription | None = None
        self.primary = ""
        self.last_commit: Barrier | None = None
        self._table_barriers: dict[str, Barrier] = {}
        self.moved_names: set[str] = set()
        self.transaction_checks: list[Callable[[], TransactionState]] = []
        self.install_hooks: Callable[[Feature], object] = lambda _feature: None
        self.is_confirmed, self.stalled_ms, self._knows_engines = False, 0, False
        self._reading = (0, 0, 0)  # the reference time, and the monotonic and wall clocks before it was read
        self._polled_ns = self._poll_due_ns = 0
        self._warned_ns: dict[str, int] = {}

    def record_commit(self) -> Barrier:
        """Make later calls in this process reflect everything that has been committed by now. Does no I/O."""
        with commits.lock():
            self.last_commit = barrier = Barrier()
        return barrier

    def latest_commit(self, tables: Iterable[str]) -> Barrier | None:
        """Return the latest commit of this process that may have changed one of these tables, if any."""
        latest = None
        for table in tables:
            if (at_ns := commits.table_times_ns.get(table)) and (latest is None or at_ns > latest.at_ns):
                latest = self._table_barriers.get(table)
                if latest is None or latest.at_ns != at_ns:
                    latest = self._table_barriers[table] = Barrier(at_ns)
        other = self.last_commit  # read last, because it is recorded before the tables' times are discarded
        return other if latest is None or (other is not None and other.at_ns >= latest.at_ns) else latest

    def transaction_state(self) -> TransactionState:
        """Return the worst state of the caller's transactions."""
        worst = _CURRENT
        for check in self.transaction_checks:
            if (state := check()) > worst:
                worst = state
        return worst

    def is_fresh(self, lease_ms: int, barrier: Barrier | None) -> bool:
        """Return whether a lease with this time is within ``max_lag``, and has passed the barrier."""
        reference_ms, read_ns, read_wall_ns = self._reading
        # The monotonic clock stops while the machine is suspended, and the wall clock can be set back.
        now_ns = time.monotonic_ns()
        elapsed_ns, wall_ns = now_ns - read_ns, time.time_ns() - read_wall_ns
        # An upper bound of the reference time, if the clocks' rates differ by at most 0.1 %.
        now_ms = reference_ms + (elapsed_ns if elapsed_ns > wall_ns else wall_ns) // 999_000 + _MARGIN_MS
        if not 0 <= now_ms - lease_ms <= self.max_lag_ms:
            return False
        if barrier is None or lease_ms >= barrier.times_ms.get(self, CLOCK_EXPIRY_MS):
            return True
        return lease_ms >= now_ms - (now_ns - barrier.at_ns) // 1_000_000

    def may_use_other_database(self) -> bool:
        """Return whether this process's loaders may read another database, as those of a test do."""
        if self.is_confirmed or (subscription := self.subscription) is None:
            return False
        if not self._knows_engines:
            self.install_hooks(Feature.AUTOMATIC)
            self._knows_engines = True
        names = {subscription.dbname, self.keys.name}
        return not known_databases <= names or not all(
            self.follows(known_servers[name]) for name in names if name in known_servers
        )

    def follows(self, server: str) -> bool:
        """Return whether the primary with this identity may be the followed one."""
        return self.primary in ("", server)

    def poll_unless_followed(self, servers: Iterable[str]) -> Steps[None]:
        """Poll if any of these primaries is unknown, because the followed server may just have restarted."""
        if not all(map(self.follows, servers)):
            yield from self.poll()

    def is_poll_due(self) -> bool:
        """Return whether :meth:`poll` should run before the subscription is used."""
        return time.monotonic_ns() >= self._poll_due_ns

    def poll_soon(self) -> None:
        """Shorten the time until the next poll, because its last result may be outdated."""
        self._poll_due_ns = self._polled_ns + RETRY_INTERVAL_NS

    def poll(self) -> Steps[int | None]:
        """Read the subscription. Return the reference time, or None if there is no subscription."""
        key, before = self.keys.subscription, (time.monotonic_ns(), time.time_ns())
        if self.subscription is not None:  # concurrent calls use the last result, unless it is too old
            self._poll_due_ns = min(before[0] + RETRY_INTERVAL_NS, self._polled_ns + 2 * POLL_INTERVAL_NS)
        reads = [read_request("MGET", key, self.keys.primary), read_request("PTTL", key)]
        raise_errors(replies := (yield SendAll(reads)))
        (raw, primary), ttl_ms = replies
        self.primary = (primary or b"")[LEASE_GENERATION_OFFSET:].decode(errors="replace")
        subscription, reference_ms = self.subscription, CLOCK_EXPIRY_MS - int(ttl_ms)
        if raw is None or ttl_ms < 0:
            subscription = None
        elif subscription is None or subscription.encoded != raw:
            try:
                subscription = Subscription.decode(self.keys, raw)
            except UnreadableValueError as exc:
                self.warn_once(f"bypassing the cache: {exc.reason}")
                subscription = None
        if subscription is not None:
            self._reading = (reference_ms, *before)
        self.subscription, self._polled_ns = subscription, time.monotonic_ns()
        self._poll_due_ns = self._polled_ns + (POLL_INTERVAL_NS if subscription else RETRY_INTERVAL_NS)
        return None if subscription is None else reference_ms

    def wait_for(self, barrier: Barrier, partitions: Collection[int] | None, timeout_ms: int) -> Steps[bool]:
        """Request a heartbeat and wait until the leases have passed the barrier. Return False on timeout.

        Args:
            barrier: The barrier. All callers that wait for it share one timeout.
            partitions: The partitions to wait for, or None for all.
            timeout_ms: The maximum time since the first request.
        """
        barrier.requested_ns = barrier.requested_ns or time.monotonic_ns()
        while (waited_ms := (time.monotonic_ns() - barrier.requested_ns) // 1_000_000) < timeout_ms:
            if self not in barrier.times_ms:
                yield from self._request_heartbeat(barrier)
            elif self.is_poll_due():
                yield from self.poll()
            yield Sleep(1 + min(waited_ms // 8, 50))
            if (yield from self._have_passed(barrier, partitions)):
                return True
        return False

    def _request_heartbeat(self, barrier: Barrier) -> Steps[None]:
        if time.monotonic_ns() <= barrier.at_ns:
            return  # on a coarse clock, as on Windows, a later commit could still get the barrier's time
        # A heartbeat with a later time was sent after this reading, whatever the hosts' clocks show.
        reference_ms = yield from self.poll()
        if reference_ms is None:
            return
        barrier.times_ms.setdefault(self, reference_ms + 1)
        yield Sleep(1)  # a heartbeat within the same millisecond would not pass the barrier
        try:
            yield Send(write_request("XADD", self.keys.barriers, "MAXLEN", 1, "*", "", "", repeatable=True))
        except ResponseError as exc:
            fix = f"; {_ACL_FIX}" if isinstance(exc, NoPermissionError) else ""
            self.warn_once(
                f"waiting for the follower's next periodic heartbeat: XADD failed with {exc.code}{fix}"
            )

    def _have_passed(self, barrier: Barrier, partitions: Collection[int] | None) -> Steps[bool]:
        subscription = self.subscription
        if subscription is None:
            return False
        indexes = range(subscription.partitions) if partitions is None else partitions
        keys = [subscription.lease_key(index) for index in indexes if index < subscription.partitions]
        leases = yield SendAll([read_request("GET", key) for key in keys])
        leases = [None if isinstance(lease, WrongTypeError) else lease for lease in leases]
        raise_errors(leases)
        times_ms = [lease_time_ms(lease, subscription.stamp) for lease in leases]
        if not all(times_ms):
            self.poll_soon()
        return all(self.is_fresh(lease_ms, barrier) for lease_ms in times_ms)

    def warn_once(self, message: str, detail: str = "") -> None:
        """Log a warning, at most once a minute. ``detail`` is appended, but ignored by the rate limit."""
        now_ns, last_ns = time.monotonic_ns(), self._warned_ns.get(message)
        if last_ns is None or now_ns - last_ns >= WARNING_INTERVAL_NS:
            if len(self._warned_ns) >= WARNINGS_MAX:
                self._warned_ns.clear()
            self._warned_ns[message] = now_ns
            log.warning("database %s: %s%s", self.keys.name, message, detail)


def lease_time_ms(lease: bytes | None, stamp: bytes) -> int:
    """Return the time of a lease, or 0 if it is missing, unreadable or of another subscription."""
    if lease is None or not lease.startswith(stamp):
        return 0
    try:
        return int(lease[LEASE_TIME_OFFSET:])
    except ValueError:
        return 0


def raise_errors(replies: Iterable[object]) -> None:
    """Raise the first error among the replies to commands on a database's keys."""
    for reply in replies:
        if isinstance(reply, NoPermissionError):
            raise NoPermissionError(f"{reply.message}: {_ACL_FIX}") from reply
        if isinstance(reply, Exception):
            raise reply
