"""Checks the dependencies of one call: reads their tags together with the leases of their partitions.

One MGET reads a partition's lease and tags, so the lease describes exactly the state that the tags are from.
That holds on a replica that was promoted too early, on a deposed primary, and after a restore.
"""

import contextlib
import hashlib
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextvars import ContextVar
from typing import Any, Final

import attrs

from pycluster.client.patterns.freshness.rows import Dependency
from pycluster.client.patterns.freshness.subscription import (
    LEASE_GENERATION_OFFSET,
    LEASE_TIME_OFFSET,
    Subscription,
    table_key,
)
from pycluster.client.patterns.freshness.tracker import (
    Barrier,
    FreshnessTracker,
    TransactionState,
    lease_time_ms,
)
from pycluster.client.patterns.steps.steps import Steps
from pycluster.client.patterns.steps.versions import INVALID_VERSION, VERSION_LENGTH
from pycluster.client.patterns.values.envelope import PROTECTED_PREFIX
from pycluster.client.protocol.request import PackedRead, packed_read

BARRIER_TIMEOUT_MS: Final = 250
"""How long calls wait for the follower to pass a commit of this process, before they run their loaders."""

_UNHASHED_BYTES_MAX: Final = 3 * VERSION_LENGTH
"""The versions of one dependency are stored as they are. Those of more are hashed, to save memory."""

_enclosing_load: ContextVar[Barrier | None] = ContextVar("_enclosing_load", default=None)


# Checks are never mutated, but frozen classes are slower to build.
@attrs.define(unsafe_hash=True)
class PartitionCheck:
    """The keys that one call reads from one partition.

    Attributes:
        tracker: The state of the database.
        subscription: The subscription that named the tags.
        partition: The partition's index.
        keys: The key of the lease, followed by those of the tags.
        command: The command that reads the keys.
        tables: The ``table_key`` of each table that the call depends on.
        barrier: The barrier that the lease must have passed, if any.
    """

    tracker: FreshnessTracker
    subscription: Subscription = attrs.field(hash=False)
    partition: int
    keys: tuple[bytes, ...]
    command: PackedRead = attrs.field(eq=False)
    tables: tuple[str, ...]
    barrier: Barrier | None

    def versions(self, reply: Sequence[Any]) -> bytes | None:
        """Return the generation and the tags' versions, or None if one is missing or the lease is stale."""
        if None in reply or not self.is_fresh(reply[0]):
            return None
        return b"".join([reply[0][LEASE_GENERATION_OFFSET:LEASE_TIME_OFFSET], *reply[1:]])

    def is_fresh(self, lease: bytes | None) -> bool:
        """Return whether the lease allows this call to use the cache."""
        return self.tracker.is_fresh(lease_time_ms(lease, self.subscription.stamp), self.barrier)

    def catch_up(self, lease: bytes | None) -> Steps[bool]:
        """Handle a lease that is not fresh. Return True if it has become fresh after a short wait."""
        tracker, stamp = self.tracker, self.subscription.stamp
        lease_ms = lease_time_ms(lease, stamp)
        if self.barrier is not None and tracker.is_fresh(lease_ms, None):
            # Without this, a stalled follower would delay the first calls after every commit.
            if lease_ms == tracker.stalled_ms:
                return False
            # A loader on a replica sees this process's commit only once the lease has passed it.
            needs_replicas = self.subscription.replicas and self.barrier is not _enclosing_load.get()
            timeout_ms = tracker.max_lag_ms if needs_replicas else BARRIER_TIMEOUT_MS
            if (yield from tracker.wait_for(self.barrier, [self.partition], timeout_ms)):
                return True
            tracker.stalled_ms = lease_ms
            return False
        tracker.poll_soon()
        # The lease of another subscription needs no warning, because the next poll finds that subscription.
        if lease is None or lease.startswith(stamp) or not lease.startswith(PROTECTED_PREFIX):
            tracker.warn_once(
                f"bypassing the cache, because the follower is down or lags by more than "
                f"{tracker.max_lag_ms / 1_000:g} s; see `pycluster status`"
            )
        return False


def are_current(checks: Sequence[PartitionCheck]) -> bool:
    """Return whether :func:`plan_checks` would return the same checks for a call that starts now."""
    for check in checks:
        tracker = check.tracker
        if (
            check.subscription is not tracker.subscription
            or check.barrier is not _latest_barrier(tracker, check.tables)
            or tracker.is_poll_due()
        ):
            return False
    return True


def plan_checks(
    dependencies: Sequence[Dependency], previous: Sequence[PartitionCheck] = ()
) -> tuple[PartitionCheck, ...]:
    """Return the checks for a call that starts now, or none if a dependency is not followed.

    No poll may be due. ``previous`` is an earlier result for the same dependencies, whose keys are reused.
    """
    if previous and all(one.subscription is one.tracker.subscription for one in previous):
        return tuple(
            PartitionCheck(
                one.tracker,
                one.subscription,
                one.partition,
                one.keys,
                one.command,
                one.tables,
                _latest_barrier(one.tracker, one.tables),
            )
            for one in previous
        )
    subscriptions: dict[
        FreshnessTracker, Subscription | None
    ] = {}  # another thread may replace one meanwhile
    groups: dict[tuple[FreshnessTracker, int], tuple[Subscription, dict[bytes, None]]] = {}
    for dependency in dependencies:
        tracker = dependency.tracker
        subscription = subscriptions.setdefault(tracker, tracker.subscription)
        table = None if subscription is None else subscription.tables_by_name.get(dependency.selection.table)
        tags = None if table is None else dependency.tags(table)
        if subscription is None or table is None or tags is None:
            tracker.poll_soon()
            tracker.warn_once(_describe_unfollowed(dependency, subscription))
            return ()
        for tag in tags:
            index = subscription.partition_of(tag)
            _, keys = groups.setdefault(
                (tracker, index), (subscription, {subscription.lease_key(index): None})
            )
            keys[subscription.prefixes[index] + tag] = None
            if tag != table.tag:
                keys[subscription.prefixes[index] + table.all_rows_tag] = None
    tables = tuple(dict.fromkeys([table_key(one.selection.table) for one in dependencies]))
    return tuple(
        PartitionCheck(
            tracker,
            subscription,
            index,
            tuple(keys),
            packed_read("MGET", *keys),
            tables,
            _latest_barrier(tracker, tables),
        )
        for (tracker, index), (subscription, keys) in groups.items()
    )


def plan_key_checks(
    tracker: FreshnessTracker,
    subscription: Subscription,
    keys: Mapping[int, Sequence[bytes]],
    *,
    is_for_loader: bool = False,
) -> tuple[PartitionCheck, ...]:
    """Return the checks of these tag keys.

    With ``is_for_loader``, the start of the load is not a barrier, because the loader's statement reads the
    database directly.
    """
    tags = [key[len(subscription.prefixes[index]) :] for index, group in keys.items() for key in group]
    names = [tag.removesuffix(b":*").decode(errors="replace") for tag in tags]
    tables = tuple({table_key(name) for name in names if name in subscription.tables_by_name})
    barrier = _latest_barrier(tracker, tables, is_for_loader)
    groups = [(index, (subscription.lease_key(index), *group)) for index, group in keys.items()]
    return tuple(
        [
            PartitionCheck(tracker, subscription, index, group, packed_read("MGET", *group), tables, barrier)
            for index, group in groups
        ]
    )


def encode_dependencies(versions: bytes, listing: bytes) -> bytes:
    """Return the last line of a value's tag list, given the joined ``PartitionCheck.versions``."""
    if len(versions) > _UNHASHED_BYTES_MAX:
        versions = hashlib.blake2b(versions, digest_size=VERSION_LENGTH).hexdigest().encode()
    return INVALID_VERSION + versions + listing + b"\n"


def is_in_transaction(trackers: Iterable[FreshnessTracker], state: TransactionState) -> bool:
    """Return whether the caller has a transaction in this or a worse state in one of these databases."""
    for tracker in trackers:  # noqa: SIM110  # every hit runs this, and `any` is slower
        if tracker.transaction_checks and tracker.transaction_state() >= state:
            return True
    return False


def is_in_load() -> bool:
    """Return whether the caller is inside :func:`loading`."""
    return _enclosing_load.get() is not None


@contextlib.contextmanager
def loading() -> Iterator[None]:
    """Make cached calls inside the block reflect all commits before it. Enter it to run a loader.

    An inner value may otherwise be up to ``max_lag`` old, and the outer value would keep it until its TTL.
    """
    outer = _enclosing_load.get()
    _enclosing_load.set(Barrier())
    try:
        yield
    finally:
        _enclosing_load.set(outer)


def _latest_barrier(
    tracker: FreshnessTracker, tables: Iterable[str], ignores_load: bool = False
) -> Barrier | None:
    commit, load = tracker.latest_commit(tables), None if ignores_load else _enclosing_load.get()
    return commit if load is None or (commit is not None and commit.at_ns > load.at_ns) else load


def _describe_unfollowed(dependency: Dependency, subscription: Subscription | None) -> str:
    name, columns = dependency.selection.table, [one.column for one in dependency.selection.conditions[:1]]
    table = None if subscription is None else subscription.tables_by_name.get(name)
    followed = [*(() if table is None else table.columns), *columns]
    option = f"--table {shlex.quote(name + (':' if followed else '') + ','.join(followed))}"
    if subscription is None:
        database = shlex.quote(dependency.tracker.keys.name)
        return (
            "bypassing the cache, because no follower has this name; use a name that `pycluster status` "
            f"lists, or run `pycluster follow DSN --name {database} {option}`"
        )
    missing = f"table {name}" if table is None else f"column {name}.{columns[0]}"
    similar = [one for one in subscription.tables_by_name if table is None and one.lower() == name.lower()]
    addition = f"add `{option}` to the follower's other tables (the option of `up` is --follow-table)"
    fix = f"did you mean {similar[0]}?" if similar else addition
    return f"bypassing the cache, because {missing} is not followed; {fix}"
