"""The cache side of a follower: deletes tags, and renews the leases that state how fresh the tags are.

A forced failover, a restart from older files or a restore can undo deletions that have been answered. Each
write to a partition therefore also advances the follower's *cursor* in that partition. If the cursor is not
where the follower left it, the follower no longer extends the lease, but starts a new generation. It keeps
the generation only if another follower has covered the gap.
"""

import logging
from collections.abc import Collection, Iterable
from typing import Any, Final

import attrs

from pycluster.cdc.errors import NameInUseError, SupersededError
from pycluster.client.patterns.freshness.subscription import (
    CLOCK_EXPIRY_MS,
    LEASE_GENERATION_OFFSET,
    LEASE_TIME_OFFSET,
    FollowedTable,
    Subscription,
)
from pycluster.client.patterns.steps.scripts import AWAIT_DELETION_LUA, Script
from pycluster.client.patterns.steps.steps import SendAll, Steps
from pycluster.client.patterns.values.envelope import PROTECTED_PREFIX
from pycluster.runtime import clock

log = logging.getLogger(__name__)

TAKEOVER_DELAY_MS: Final = 1_500
"""A follower that has not renewed its leases for this long is considered dead by other followers."""
LEASE_TTL_MS: Final = 600_000
"""Removes the leases and cursors of stopped followers. Clients stop trusting a lease much earlier."""

_NOT_COVERED: Final = CLOCK_EXPIRY_MS
_GAP, _NEW_GENERATION, _RENEWED = b"gap", b"new", b"renewed"

# Both scripts start with a deletion, because a script that has written is not stopped by a full memory.

# KEYS: the subscription, its holder and its primary. ARGV: the subscription, its source, the follower's start
# time, which is 0 at first, and the primary's identity. The holder's value is its stamp, its start time and
# its source. An encoded subscription ends with its timeline.
_CLAIM_SCRIPT: Final = Script(
    f"""
local stamp, source, started = ARGV[1]:sub(1, {LEASE_GENERATION_OFFSET}), ARGV[2], tonumber(ARGV[3])
local holder = redis.call('GET', KEYS[2])
if holder then
    local other_started, other_source = holder:match('^(%d+) (.*)', {LEASE_GENERATION_OFFSET + 1})
    if other_source and other_source ~= source then return 'source' end
    local timeline = tonumber(ARGV[1]:match('(%d+)}}$'))
    local other_timeline = tonumber((redis.call('GET', KEYS[1]) or ''):match('(%d+)}}$') or timeline)
    if other_timeline > timeline then return 'timeline' end
    if other_source and other_timeline == timeline and started > 0 and tonumber(other_started) > started then
        if holder:sub(1, #stamp) ~= stamp then return 'newer' end
        started = tonumber(other_started)
    end
end
redis.call('UNLINK', KEYS[2])
if redis.call('GET', KEYS[1]) ~= ARGV[1] or redis.call('PEXPIRETIME', KEYS[1]) ~= {CLOCK_EXPIRY_MS} then
    redis.call('SET', KEYS[1], ARGV[1], 'PXAT', '{CLOCK_EXPIRY_MS}')
end
local now = {CLOCK_EXPIRY_MS} - redis.call('PTTL', KEYS[1])
if started == 0 then started = now end
redis.call('SET', KEYS[2], stamp .. string.format('%.0f ', started) .. source, 'PX', {TAKEOVER_DELAY_MS})
redis.call('SET', KEYS[3], stamp .. ARGV[4], 'PX', {LEASE_TTL_MS})
return now
""",
    repeatable=True,
)

# KEYS: the lease, the cursor, and the tags to delete. ARGV: the expected cursor (empty when joining), the new
# cursor, and with a heartbeat also the stamp, a new generation, three reference times, and another stamp
# whose generation may continue. The times are the one that the lease must exceed to be extended, the
# heartbeat's, and now. While the lease does not exceed the first, the reply is its time.
_WRITE_SCRIPT: Final = Script(
    f"""
local cursor = redis.call('GET', KEYS[2])
for first = 2, #KEYS, 1000 do redis.call('UNLINK', unpack(KEYS, first, math.min(first + 999, #KEYS))) end
if #KEYS > 2 then {AWAIT_DELETION_LUA} end
if ARGV[1] ~= '' and cursor ~= ARGV[1] and cursor ~= ARGV[2] then return '{_GAP.decode()}' end
redis.call('SET', KEYS[2], ARGV[2], 'PX', {LEASE_TTL_MS})
if #ARGV == 2 then return 'deleted' end
local stamp, since, as_of, now = ARGV[3], tonumber(ARGV[5]), tonumber(ARGV[6]), tonumber(ARGV[7])
local lease = redis.call('GET', KEYS[1])
local found = lease and lease:sub(1, #stamp)
local previous = (found == stamp or found == ARGV[8]) and tonumber(lease:sub({LEASE_TIME_OFFSET + 1}))
if previous and previous <= now + {TAKEOVER_DELAY_MS} then
    if previous > since then
        if as_of > previous or found ~= stamp then
            local generation = lease:sub(#stamp + 1, {LEASE_TIME_OFFSET})
            redis.call('SET', KEYS[1], stamp .. generation .. ARGV[6], 'PX', {LEASE_TTL_MS})
        end
        return '{_RENEWED.decode()}'
    end
    if previous > now - {TAKEOVER_DELAY_MS} then return previous end
end
redis.call('SET', KEYS[1], stamp .. ARGV[4] .. ARGV[6], 'PX', {LEASE_TTL_MS})
return '{_NEW_GENERATION.decode()}'
""",
    repeatable=True,
)


@attrs.define(eq=False)
class _Partition:
    """This follower's state in one partition.

    Attributes:
        sequence: The number of writes so far.
        since_ms: A reference time after the last gap, which the lease must exceed to be extended. It
            then follows the renewals, so that an older lease, such as an imported one, also counts as a gap.
        has_seen_lease: Whether ``since_ms`` is at least the lease's time after the gap. Only another follower
            can then make the lease exceed it, even if the reference time has jumped.
        has_cursor: Whether the partition should hold this follower's cursor.
        as_of_ms: The time of the last heartbeat that the lease has reached.
        earlier_stamp: The stamp of the last renewal, if tables have only been added since.
    """

    sequence: int = 0
    since_ms: int = _NOT_COVERED
    has_seen_lease: bool = False
    has_cursor: bool = False
    as_of_ms: int = 0
    earlier_stamp: bytes = b""


class Publisher:
    """The steps that publish one uninterrupted stream of changes. Not thread-safe.

    Create a publisher once the stream has started and all commits before its start are visible to loaders.
    After any gap in the stream, create a new publisher.

    Args:
        subscription: The followed tables.
        started_ms: The :attr:`started_ms` of this follower's previous publisher, if any.
        primary: The identity of the followed server, which clients compare with their loaders' servers.

    Attributes:
        started_ms: The reference time at which the follower started. If live followers have different
            subscriptions, the one with the latest timeline is used, and then the one that started last.
        generations: The number of times that a partition's dependent values were discarded.
    """

    def __init__(self, subscription: Subscription, started_ms: int = 0, primary: str = "") -> None:
        self._primary = primary
        self.subscription, self.started_ms, self.generations = subscription, started_ms, 0
        self._cursor_name = b"cursor:" + clock.new_token().encode()
        self._partitions = [_Partition() for _ in subscription.prefixes]
        self._now_ms = 0

    @property
    def as_of_ms(self) -> int:
        """The reference time that the leases of all partitions have reached, or 0."""
        return min(one.as_of_ms for one in self._partitions)

    def change_tables(self, tables: Iterable[FollowedTable]) -> None:
        """Follow these tables from now on. Any change except an addition starts new generations."""
        earlier, self.subscription = self.subscription, attrs.evolve(self.subscription, tables=tuple(tables))
        if _extends(self.subscription, earlier):
            for partition in self._partitions:
                partition.earlier_stamp = partition.earlier_stamp or earlier.stamp
        else:
            self._partitions = [_Partition(one.sequence) for one in self._partitions]

    def begin_heartbeat(self) -> Steps[int]:
        """Announce the subscription and return the reference time. Send the heartbeat to the database next.

        Raises:
            SupersededError: another follower uses this name.
            ClusterError: the cluster is unavailable.
        """
        database = self.subscription.database
        reply = yield from _CLAIM_SCRIPT.call(
            [database.subscription, database.holder, database.primary],
            self.subscription.encoded,
            self.subscription.source,
            self.started_ms,
            self._primary,
        )
        if reply in (b"source", b"newer", b"timeline"):
            self._partitions = [_Partition(one.sequence) for one in self._partitions]
        if reply == b"source":
            raise NameInUseError(
                f"another PostgreSQL database is already followed under the name {database.name!r}; "
                "choose another name with --name"
            )
        if reply == b"timeline":
            raise SupersededError(
                f"another follower of {database.name!r} has reached a primary with a later timeline; check "
                "that the connection string leads to the current primary"
            )
        if reply == b"newer":
            raise SupersededError(
                f"a newer follower of {database.name!r} has other tables or options; start all followers of "
                "a database with the same arguments"
            )
        self._now_ms = int(reply)
        self.started_ms = self.started_ms or self._now_ms
        for partition in self._partitions:
            if partition.since_ms == _NOT_COVERED:
                partition.since_ms, partition.has_seen_lease = self._now_ms, False
        return self._now_ms

    def publish(
        self, tags: Iterable[bytes] = (), tables: Collection[FollowedTable] = (), as_of_ms: int | None = None
    ) -> Steps[None]:
        """Delete tags, and optionally renew the leases, in one round trip.

        The publisher remains usable after an error. The deletions need not be repeated, because the affected
        partitions start a new generation.

        Args:
            tags: The row tags and table tags of changes that all loaders can see.
            tables: Tables in which any row may have changed.
            as_of_ms: The result of :meth:`begin_heartbeat` for a heartbeat that has come back through the
                stream. All changes before it must be in this call or in earlier calls.

        Raises:
            ClusterError: at least one partition could not be written.
        """
        subscription, prefixes = self.subscription, self.subscription.prefixes
        keys = [[prefix + table.all_rows_tag for table in tables] for prefix in prefixes]
        partition_of = subscription.partition_of
        for tag in (*tags, *(table.tag for table in tables)):
            index = partition_of(tag)
            keys[index].append(prefixes[index] + tag)
        written = [index for index, deleted in enumerate(keys) if deleted or as_of_ms is not None]
        requests = [self._write_request(index, keys[index], as_of_ms) for index in written]
        coverage = [self._partitions[index].since_ms for index in written]
        for index in written:  # a write without a reply counts as a gap
            self._partitions[index].since_ms, self._partitions[index].has_cursor = _NOT_COVERED, False
        replies = (yield SendAll(requests)) if requests else []
        for index, since_ms, reply in zip(written, coverage, replies, strict=True):
            if reply == _GAP or isinstance(reply, Exception) or since_ms == _NOT_COVERED:
                continue
            partition = self._partitions[index]
            partition.since_ms, partition.has_cursor = since_ms, True
            if isinstance(reply, int):
                if not partition.has_seen_lease:
                    partition.since_ms, partition.has_seen_lease = max(since_ms, reply), True
            elif as_of_ms is not None:
                partition.since_ms, partition.as_of_ms = as_of_ms - 1, as_of_ms
                partition.has_seen_lease, partition.earlier_stamp = True, b""
                self.generations += reply == _NEW_GENERATION
        if lost := replies.count(_GAP):
            log.warning("%d of %d partitions have lost recent invalidations", lost, len(prefixes))
        for reply in replies:
            if isinstance(reply, Exception):
                raise reply

    def _write_request(self, index: int, tag_keys: list[bytes], as_of_ms: int | None) -> Any:
        partition, subscription = self._partitions[index], self.subscription
        expected = _cursor(partition.sequence) if partition.has_cursor else b""
        partition.sequence += 1
        args: list[bytes | str | int] = [expected, _cursor(partition.sequence)]
        if as_of_ms is not None and partition.since_ms != _NOT_COVERED:
            since_ms = partition.since_ms if partition.has_seen_lease else _NOT_COVERED
            args += subscription.stamp, clock.new_token(), since_ms, as_of_ms, self._now_ms
            has_gap = partition.since_ms != partition.as_of_ms - 1
            args.append(subscription.stamp if has_gap else partition.earlier_stamp or subscription.stamp)
        cursor_key = subscription.prefixes[index] + self._cursor_name
        return _WRITE_SCRIPT.request([subscription.lease_key(index), cursor_key, *tag_keys], *args)


def _extends(new: Subscription, old: Subscription) -> bool:
    """Return whether `new` has all tags of `old`, and its table names have kept their meaning."""
    tables = new.tables_by_name
    if not {*new.tenant_relations, *new.repeated_names} <= {*old.tenant_relations, *old.repeated_names}:
        return False  # a value may have been stored although its key does not identify the tenant
    return (new.ambiguous_names - old.ambiguous_names).isdisjoint(old.tables_by_name) and all(
        name in tables
        and tables[name].name == one.name
        and one.columns.items() <= tables[name].columns.items()
        for name, one in old.tables_by_name.items()
    )


def _cursor(sequence: int) -> bytes:
    return PROTECTED_PREFIX + b"%d" % sequence
