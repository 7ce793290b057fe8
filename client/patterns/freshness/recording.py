"""Records the dependencies of a load with ``depends=db`` while its loader runs.

The version of each tag is read before the first statement that depends on it. A commit that the statement
misses therefore deletes the tag afterwards, which invalidates the value.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

import attrs

from pycluster.client.patterns.drivers.runners import Runner
from pycluster.client.patterns.freshness.checks import PartitionCheck, encode_dependencies, plan_key_checks
from pycluster.client.patterns.freshness.coverage import check_inner_tables
from pycluster.client.patterns.freshness.listing import decode_listing, encode_listing, listing_in
from pycluster.client.patterns.freshness.loads import (
    Load,
    detached_loads,
    may_work_for_other_thread,
    process_loads,
    running_loads,
    warn_about_unfollowed_input,
)
from pycluster.client.patterns.freshness.subscription import (
    LEASE_GENERATION_OFFSET,
    LEASE_TIME_OFFSET,
    Subscription,
)
from pycluster.client.patterns.freshness.tracker import Feature, FreshnessTracker, raise_errors
from pycluster.client.patterns.steps.steps import SendAll, Steps
from pycluster.client.patterns.steps.versions import create_versions

type Keys = Mapping[int, Sequence[bytes]]
"""The keys of tags, by partition."""
type Versions = dict[bytes, bytes]
"""The version of each tag and the generation of each lease, by key."""

ROW_TAGS_MAX: Final = 200
"""Once a load has this many tags, its further statements depend on whole tables."""
INPUTS_MAX: Final = 1_000

hidden_libraries: Final[list[str]] = []
"""For each imported library whose reads cannot be tracked, the reason."""


@attrs.frozen
class Input:
    """A value that an inner cached call got from the cache or from another caller's load.

    Attributes:
        keys: The tags of its dependencies.
        listing: Its listing, or b"" if its dependencies are declared.
        encoded_tags: The tag list that it was stored with.
    """

    keys: Keys
    listing: bytes
    encoded_tags: bytes


class Recording(Load):
    """A load that finds its own dependencies. Threads and tasks of its loader can share it.

    Args:
        tracker: The state of the database.
        subscription: The subscription that names the tags.
        ttl_ms: How long the value will be stored.
        name: The loader's name, for warnings.
        key: The full key of the value.
        runner: Sends commands to the cache from the loader's statements.

    Attributes:
        versions: The earliest reading of each tag and lease.
        is_outdated: Whether a dependency is known to have changed during the load.
        has_skipped_query: Whether an ORM has answered a query itself, because no row can match.
    """

    def __init__(
        self,
        tracker: FreshnessTracker,
        subscription: Subscription,
        ttl_ms: int,
        name: str,
        key: str,
        runner: Runner,
    ) -> None:
        super().__init__(name=name, key=key)
        self.trackers = {tracker}
        self.tracker, self.subscription, self.ttl_ms, self.runner = tracker, subscription, ttl_ms, runner
        self.versions: Versions = {}
        self.is_outdated = self.has_skipped_query = self._has_ended = False
        self._keys: dict[bytes, int] = {}
        self._inputs: list[Input] = []

    def __exit__(self, *exc_info: object) -> None:
        super().__exit__(*exc_info)
        self._has_ended = True

    @property
    def is_active(self) -> bool:
        """Whether the loader is running, and its result may still be stored."""
        return not (self.problem or self.is_outdated or self._has_ended)

    def add(self, keys: Keys, versions: Versions) -> None:
        """Depend on these tags, whose versions were read before the rows."""
        for index, partition_keys in keys.items():
            for key in (self.subscription.lease_key(index), *partition_keys):
                version = versions.get(key)
                if version is None or self.versions.setdefault(key, version) != version:
                    self.is_outdated = True
            self._keys.update(dict.fromkeys(partition_keys, index))

    def add_input(self, one: Input) -> None:
        """Depend on the dependencies of another value. :meth:`finish` verifies them."""
        if len(self._inputs) < INPUTS_MAX:
            self._inputs.append(one)
        else:
            self.reject(f"its loader has made more than {INPUTS_MAX} cached calls")

    def read_versions(self, keys: Keys, ttl_ms: int, may_wait: bool = True) -> Steps[Versions]:
        """Create the missing tags, and read their versions in one round trip. Raises ClusterError.

        A tag that was deleted in between is omitted, and so is a partition whose lease is not fresh.
        """
        checks = plan_key_checks(self.tracker, self.subscription, keys, is_for_loader=True)
        writes = create_versions([key for check in checks for key in check.keys[1:]], ttl_ms)
        replies = yield SendAll([*writes, *(check.command for check in checks)])
        raise_errors(replies)
        versions: Versions = {}
        has_waited = False
        for check, (lease, *found) in zip(checks, replies[len(writes) :], strict=True):
            if check.is_fresh(lease):
                versions[check.keys[0]] = lease[LEASE_GENERATION_OFFSET:LEASE_TIME_OFFSET]
                versions.update(
                    pair for pair in zip(check.keys[1:], found, strict=True) if pair[1] is not None
                )
            elif may_wait:  # for a commit of this process
                may_wait = has_waited = yield from check.catch_up(lease)
        return (yield from self.read_versions(keys, ttl_ms, False)) if has_waited else versions

    def finish(self, size_max: int) -> Steps[bytes | None]:
        """Return the dependencies in their stored form, or None if the result must not be stored.

        Call it after the ``with`` block. Raises ClusterError.
        """
        if hidden_libraries:
            self.reject(hidden_libraries[0])
        yield from self.tracker.poll_unless_followed(self.primaries)
        self.check_sources([(self.tracker, self.subscription)])
        if self._inputs and not (self.problem or self.is_outdated):
            yield from self._inherit()
        if self.problem or self.is_outdated:
            return None
        keys = group_keys(self._keys.items())
        listing = encode_listing(self.subscription, keys)
        if not keys and self.has_skipped_query:
            return None
        if not keys:
            self.reject("its loader has read no table through a watched connection")
        encoded = self._encode(keys, self.versions, listing)
        if len(encoded) > size_max:
            self.reject("it has too many dependencies")
        if b"\n" in listing:
            self.reject("the name of a table or a column has a line break")
        return None if self.problem else encoded

    def _inherit(self) -> Steps[None]:
        """Add the inputs' tags. A valid input's current versions were set before its rows were read."""
        pairs = ((key, index) for one in self._inputs for index, keys in one.keys.items() for key in keys)
        keys = group_keys(pairs)
        versions = yield from self.read_versions(keys, self.ttl_ms)
        self.add(keys, versions)
        self.is_outdated = self.is_outdated or not all(
            one.encoded_tags.endswith(self._encode(one.keys, versions, one.listing)) for one in self._inputs
        )

    def _encode(self, keys: Keys, versions: Versions, listing: bytes) -> bytes:
        lease_key = self.subscription.lease_key
        found = (versions[key] for index, group in keys.items() for key in (lease_key(index), *group))
        return encode_dependencies(b"".join(found), listing)


def recordings() -> list[Recording]:
    """Return the caller's active recordings, outermost first."""
    return [load for load in running_loads.get() if isinstance(load, Recording) and load.is_active]


def reject_recordings(problem: str) -> None:
    """Prevent the results of the caller's recordings from being stored."""
    for recording in recordings():
        recording.reject(problem)


def discard_recordings() -> None:
    """Like :func:`reject_recordings`, but without a warning, for a cause that does not recur."""
    for recording in recordings():
        recording.is_outdated = True


def pass_outwards(checks: Sequence[PartitionCheck], is_automatic: bool, encoded_tags: bytes) -> None:
    """Make the caller's recordings depend on a value that another load has produced, and check its tables.

    Args:
        checks: The checks of the call that got the value.
        is_automatic: Whether that call has automatic dependencies.
        encoded_tags: The value's tag list.
    """
    listing = listing_in(encoded_tags) if is_automatic else b""
    for load in running_loads.get():
        for tracker in load.trackers:
            subscription = load.subscription if isinstance(load, Recording) else tracker.subscription
            if subscription is None:
                continue
            keys: Keys = {one.partition: one.keys[1:] for one in checks if one.subscription == subscription}
            if is_automatic:
                keys = decode_listing(subscription, listing)
            if load.declared:
                prefixes = subscription.prefixes
                tags = [one.removeprefix(prefixes[index]) for index, group in keys.items() for one in group]
                check_inner_tables(load, subscription, tags)
            if isinstance(load, Recording) and load.is_active:
                if keys and (is_automatic or len(keys) == len(checks)):
                    load.add_input(Input(keys, listing, encoded_tags))
                else:
                    load.is_outdated = True


def check_inner_call(databases: Collection[FreshnessTracker]) -> None:
    """Reject the caller's loads that cannot use the result of a cached call with these databases."""
    if databases and may_work_for_other_thread():
        next(iter(databases)).install_hooks(Feature.THREADS)
    for load in detached_loads():
        # Without the context, the call also accepts a value from before the start of the outer load.
        if isinstance(load, Recording) or (databases and load.declared):
            load.reject(
                "its loader has used the cache in another thread; "
                "call it with `contextvars.copy_context().run`"
            )
    for recording in recordings():
        if not databases:
            recording.reject("its loader has used a cached value without `depends`")
        elif any(one.keys != recording.tracker.keys for one in databases):
            recording.reject("its loader has used a cached value that depends on another database")


def check_plain_read(key: str) -> None:
    """Reject or warn the caller's loads, which are reading a key that has no dependencies."""
    if process_loads:
        check_inner_call(())
        warn_about_unfollowed_input(key)


def group_keys(pairs: Iterable[tuple[bytes, int]]) -> dict[int, list[bytes]]:
    """Group keys by their partitions, in a stable order and without duplicates."""
    keys: dict[int, list[bytes]] = {}
    for key, index in sorted(set(pairs)):
        keys.setdefault(index, []).append(key)
    return keys
