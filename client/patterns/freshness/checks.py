"""Checks the dependencies of one call: reads their tags together with the leases of their partitions.

One MGET reads a partition's lease and tags, so the lease describes exactly the state that the tags are from.
That holds on a replica that was promoted too early, on a deposed primary, and after a restore.
"""

from __future__ import annotations

import contextlib
import shlex
from collections.abc import Iterator, Sequence
from contextvars import ContextVar
from typing import Any, Final

import attrs

from pycluster.client.patterns.freshness.rows import Dependency
from pycluster.client.patterns.freshness.subscription import (
    LEASE_GENERATION_OFFSET,
    LEASE_TIME_OFFSET,
    Subscription,
)
from pycluster.client.patterns.freshness.tracker import Barrier, FreshnessTracker, TransactionState
from pycluster.client.patterns.steps.steps import Steps, read_request
from pycluster.client.protocol.request import Request

BARRIER_TIMEOUT_MS: Final = 250
"""How long calls wait for the follower to pass a commit of this process, before they run their loaders."""

_enclosing_load: ContextVar[Barrier | None] = ContextVar("_enclosing_load", default=None)


@attrs.frozen
class PartitionCheck:
    """The keys that one call reads from one partition.

    Attributes:
        tracker: The state of the database.
        stamp: The stamp of the subscription that named the tags.
        partition: The partition's index.
        keys: The key of the lease, followed by those of the tags.
        barrier: The barrier that the lease must have passed, if any.
    """

    tracker: FreshnessTracker
    stamp: bytes
    partition: int
    keys: tuple[bytes, ...]
    barrier: Barrier | None

    def read_command(self) -> Request[Any]:
        """Return the command that reads the lease and the tags."""
        return read_request("MGET", *self.keys)

    def versions(self, reply: Sequence[Any]) -> bytes | None:
        """Return the generation and the tags' versions, or None if one is missing or the lease is stale."""
        if None in reply or not self.is_fresh(reply[0]):
            return None
        return b"".join([reply[0][LEASE_GENERATION_OFFSET:LEASE_TIME_OFFSET], *reply[1:]])

    def is_fresh(self, lease: bytes | None) -> bool:
        """Return whether the lease allows this call to use the cache."""
        return (
            lease is not None
            and lease.startswith(self.stamp)
            and self.tracker.is_fresh(int(lease[LEASE_TIME_OFFSET:]), self.barrier)
        )

    def catch_up(self, lease: bytes | None) -> Steps[bool]:
        """Handle a lease that is not fresh. Return True if it has become fresh after a short wait."""
        tracker = self.tracker
        if (
            lease is not None
            and self.barrier is not None
            and attrs.evolve(self, barrier=None).is_fresh(lease)
        ):
            return (yield from tracker.wait_for(self.barrier, [self.partition], BARRIER_TIMEOUT_MS))
        tracker.poll_soon()
        if lease is None or lease.startswith(self.stamp):  # else the next poll finds the new subscription
            tracker.warn_once(
                f"bypassing the cache, because the follower is down or lags by more than "
                f"{tracker.max_lag_ms / 1_000:g} s; see `pycluster status`"
            )
        return False


def plan_checks(dependencies: Sequence[Dependency]) -> Steps[tuple[PartitionCheck, ...] | None]:
    """Return the checks for a call that starts now, or None if a dependency is not followed."""
    for dependency in dependencies:
        if dependency.tracker.is_poll_due():
            yield from dependency.tracker.poll()
    groups: dict[tuple[FreshnessTracker, bytes, int], dict[bytes, None]] = {}
    for dependency in dependencies:
        tracker = dependency.tracker
        subscription = tracker.subscription
        table = None if subscription is None else subscription.tables_by_name.get(dependency.selection.table)
        tags = None if table is None else dependency.tags(table)
        if subscription is None or table is None or tags is None:
            tracker.poll_soon()
            tracker.warn_once(_describe_unfollowed(dependency, subscription))
            return None
        for tag in tags:
            index = subscription.partition_of(tag)
            keys = groups.setdefault(
                (tracker, subscription.stamp, index), {subscription.lease_key(index): None}
            )
            keys[subscription.prefixes[index] + tag] = None
            if tag != table.tag:
                keys[subscription.prefixes[index] + table.all_rows_tag] = None
    return tuple(
        PartitionCheck(tracker, stamp, index, tuple(keys), _latest_barrier(tracker))
        for (tracker, stamp, index), keys in groups.items()
    )


def transaction_state(dependencies: Sequence[Dependency]) -> TransactionState:
    """Return the worst state of the caller's transactions in the databases of these dependencies."""
    return max(tracker.transaction_state() for tracker in {one.tracker for one in dependencies})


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


def _latest_barrier(tracker: FreshnessTracker) -> Barrier | None:
    commit, load = tracker.last_commit, _enclosing_load.get()
    return commit if load is None or (commit is not None and commit.at_ns > load.at_ns) else load


def _describe_unfollowed(dependency: Dependency, subscription: Subscription | None) -> str:
    name, columns = dependency.selection.table, [one.column for one in dependency.selection.conditions[:1]]
    table = None if subscription is None else subscription.tables_by_name.get(name)
    followed = [*(() if table is None else table.columns), *columns]
    option = f"--table {shlex.quote(name + (':' if followed else '') + ','.join(followed))}"
    if subscription is None:
        database = shlex.quote(dependency.tracker.keys.name)
        return (
            "bypassing the cache, because no follower has run; start one with "
            f"`pycluster follow DSN --name {database} {option}`"
        )
    missing = f"table {name}" if table is None else f"column {name}.{columns[0]}"
    return f"bypassing the cache, because {missing} is not followed; restart the follower with `{option}`"
