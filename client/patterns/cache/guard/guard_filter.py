"""The Bloom filter of a penetration guard, which rules out an ID only while it is known to be complete.

A rebuild fills a staging filter, which receives concurrent additions too, and then seals and renames it. See
:mod:`~pycluster.client.patterns.cache.guard.guard_scripts` for the seal.
"""

import logging
import re
import uuid
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, Protocol

import attrs

from pycluster.client.errors import ClusterError, UsageError
from pycluster.client.key_names import describe_key
from pycluster.client.patterns.cache.guard import guard_scripts
from pycluster.client.patterns.errors import StaleCacheError
from pycluster.client.patterns.steps.keys import same_slot_key
from pycluster.client.patterns.steps.outages import is_available, record_failure
from pycluster.client.patterns.steps.steps import Send, Steps, write_request
from pycluster.client.protocol.resp import Argument
from pycluster.client.routing.circuit_breaker import CircuitBreaker
from pycluster.client.routing.outages import assess_failure

log = logging.getLogger(__name__)

type GuardId = str | int | uuid.UUID
"""An ID in a penetration guard. IDs are compared as text, so ``7`` and ``"7"`` are the same ID."""

BATCH_IDS_MAX: Final = 1_000
PENDING_IDS_MAX: Final = 10_000
"""The number of failed additions that a process retries. Beyond that, it deletes the filter."""
ERROR_RATE_MAX: Final = 0.1
CAPACITY_MAX: Final = 1 << 30
"""The limit of ``BF.RESERVE``."""
REBUILD_LEASE_MS: Final = 300_000
"""How long a staging filter outlives its latest batch. Until then, no other rebuild starts."""
_SEARCH_PLACEHOLDER: Final = re.compile(r"\{[^\W\d][\w.]*\}").search


class GuardFilter:
    """The steps of one penetration guard, shared by threads and tasks.

    Args:
        key: The filter's full key.
        breaker: The circuit breaker that tracks cluster outages.
        capacity: The expected number of IDs.
        error_rate: The false-positive rate.
        ttl_ms: How long a filter is used after its rebuild.

    Raises:
        UsageError: the capacity or the error rate is out of range.
    """

    def __init__(
        self, key: str, breaker: CircuitBreaker, capacity: int, error_rate: float, ttl_ms: int
    ) -> None:
        if not isinstance(capacity, int) or not 1 <= capacity <= CAPACITY_MAX:
            raise UsageError(f"capacity must be an integer from 1 to {CAPACITY_MAX:,}, got {capacity!r}")
        if not isinstance(error_rate, float) or not 0 < error_rate <= ERROR_RATE_MAX:
            raise UsageError(f"error_rate must be above 0 and at most {ERROR_RATE_MAX}, got {error_rate!r}")
        self.key, self._staging_key = key, same_slot_key(key, ":staging")
        self._record, self._staging_record = _record_key(key), _record_key(self._staging_key)
        self._keys_in_update_order = self._staging_key, key
        """The filters are updated separately, because a key-by-key migration rejects a command on both. The
        staging filter comes first, so that an update is not lost if a rebuild renames it in between.
        """
        self._breaker, self._ttl_ms = breaker, ttl_ms
        self._dimensions = error_rate, min(capacity + guard_scripts.MARKERS_PER_FILTER, CAPACITY_MAX)
        self._pending_ids: set[str] = set()
        self._overflow: object = None
        """Replaced by a new object whenever pending IDs are dropped."""
        self._handled_overflow: object = None
        """The value of `_overflow` before the latest deletion of the filters."""
        self._has_warned = self._has_warned_of_template = False

    def ruled_out(self, ids: Sequence[str]) -> Steps[set[str]]:
        """Return the IDs that certainly do not exist. If the filter cannot be used, return none."""
        absent = set[str]()
        try:
            for start in range(0, len(ids), BATCH_IDS_MAX):
                if self._breaker.is_open and not (yield from is_available(self._breaker, self.key)):
                    break
                batch = ids[start : start + BATCH_IDS_MAX]
                if (found := (yield from self._check(batch))) is None:
                    self._warn_once("it has no complete filter; call rebuild()")
                    break
                self._has_warned = False
                absent.update(one for one, may_exist in zip(batch, found, strict=True) if may_exist == 0)
        except ClusterError as exc:
            if assess_failure(exc).falls_back:
                record_failure(self._breaker, self.key, exc)
            self._warn_once(str(exc))
        return absent

    def is_ready(self) -> Steps[bool]:
        """Return whether the filter is complete. Raises ClusterError."""
        return (yield from self._check(())) is not None

    def add(self, ids: Sequence[str]) -> Steps[None]:
        """Add IDs to the filter and the staging filter, creating neither. Raises StaleCacheError."""
        try:
            yield from self._flush_pending()
            yield from self._add(ids)
        except BaseException as exc:  # a cancelled addition is lost too
            self.defer(ids)
            if isinstance(exc, ClusterError):
                raise StaleCacheError([self.key], exc) from exc
            raise

    def defer(self, ids: Sequence[str]) -> None:
        """Retain IDs that were not added. The next use of the filter adds them, or deletes the filter."""
        if len(self._pending_ids) + len(ids) <= PENDING_IDS_MAX:
            self._pending_ids.update(ids)
        else:
            self._overflow = object()

    def begin_rebuild(self, token: str) -> Steps[bool]:
        """Create the staging filter. Return False if another rebuild is running."""
        yield from self._flush_pending()
        args = self._staging_record, token, REBUILD_LEASE_MS, *self._dimensions
        return bool((yield from guard_scripts.BEGIN.call([self._staging_key], *args)))

    def fill(self, token: str, ids: Sequence[str]) -> Steps[bool]:
        """Add up to `BATCH_IDS_MAX` IDs to the staging filter. Return False if that filter was lost."""
        args: tuple[Argument, ...] = self._staging_record, token, REBUILD_LEASE_MS, *_encode(ids)
        return not ids or bool((yield from guard_scripts.FILL.call([self._staging_key], *args)))

    def publish(self, token: str) -> Steps[bool]:
        """Replace the filter with the staging filter. Return False if the staging filter was lost."""
        yield from self._flush_pending()
        keys = self._staging_key, self.key
        args = self._staging_record, token, self._ttl_ms, self._record
        return bool((yield from guard_scripts.PUBLISH.call(keys, *args)))

    def abort_rebuild(self, token: str) -> Steps[None]:
        """Delete this rebuild's staging filter, so that another rebuild can start at once."""
        try:
            yield from guard_scripts.ABORT.call(
                [self._staging_key], self._staging_record, token, cleanup=True
            )
        except ClusterError as exc:
            log.warning("failed to delete %s, which delays the next rebuild: %s", self._staging_key, exc)

    def _check(self, ids: Sequence[str]) -> Steps[list[int] | None]:
        yield from self._flush_pending()
        request = guard_scripts.CHECK.request([self.key], self._record, *_encode(ids))
        request.use_token = False  # the script changes nothing
        found: list[int] | None = yield Send(request)
        return found

    def _flush_pending(self) -> Steps[None]:
        """Retry the failed additions. If there were too many to retain, delete both filters instead."""
        pending, overflow = list(self._pending_ids), self._overflow
        if overflow is not self._handled_overflow:
            for key in self._keys_in_update_order:
                yield Send(write_request("UNLINK", key, repeatable=True))
            self._handled_overflow = overflow
        else:
            yield from self._add(pending)
        self._pending_ids.difference_update(pending)

    def _add(self, ids: Sequence[str]) -> Steps[None]:
        for start in range(0, len(ids), BATCH_IDS_MAX):
            batch = _encode(ids[start : start + BATCH_IDS_MAX])
            for key in self._keys_in_update_order:
                yield from guard_scripts.ADD.call([key], _record_key(key), *batch)

    def is_template(self, id: str) -> bool:
        """Return whether an ID looks like a template. It may be user input, so only log a warning."""
        is_template = _SEARCH_PLACEHOLDER(id) is not None
        if is_template and not self._has_warned_of_template:
            self._has_warned_of_template = True
            log.warning(
                "the penetration guard %s skips the literal ID %s; only cached() fills in templates",
                self.key,
                describe_key(id),
            )
        return is_template

    def _warn_once(self, reason: str) -> None:
        if not self._has_warned:
            self._has_warned = True
            log.warning("the penetration guard %s is failing open: %s", self.key, reason)


@attrs.frozen(eq=False)
class GuardCheck:
    """The ID that a guard checks before a loader runs. Created by ``PenetrationGuard.for_id``.

    Attributes:
        filter: The guard's filter.
        id: The ID. For a cached function, a template with parameter names in braces.
        error: Builds the exception for an ID that is ruled out. If None, the result is None instead.
    """

    filter: GuardFilter
    id: str
    error: Callable[[str], Exception] | None = None

    def is_ruled_out(self) -> Steps[bool]:
        """Return whether the ID certainly does not exist."""
        return bool((yield from self.filter.ruled_out([self.id])))


class Guard(Protocol):
    """A blocking or async penetration guard."""

    def for_id(self, id: GuardId) -> GuardCheck:
        """Return the check of one ID."""
        ...


def validate_guard(guard: Any, absent_errors: Sequence[type[Exception]]) -> None:
    """Raise UsageError unless ``guard`` is a check that reports an absence in the same way as the loader."""
    if not isinstance(guard, GuardCheck):
        raise UsageError('guard must name the ID to check, such as guard=users.for_id("{user_id}")')
    if absent_errors and guard.error is None:
        raise UsageError(
            "the loader has absent_errors, so its guard must raise too; "
            f"pass error={absent_errors[0].__name__} to for_id()"
        )


def is_guard_id(value: object) -> bool:
    """Return whether ``value`` is a `GuardId` with the same text as the plain value that it equals.

    This excludes ``True`` and enum members that format as their name, which a database treats as their value.
    """
    if isinstance(value, str):
        return format(value) == str.__str__(value)
    if isinstance(value, int):
        return format(value) == int.__repr__(value)
    return isinstance(value, uuid.UUID) and format(value) == uuid.UUID.__str__(value)


def id_texts(ids: Iterable[Any]) -> list[str]:
    """Format IDs as a key template does. Raises UsageError for other types, such as database rows."""
    texts = []
    for one in ids:
        if not is_guard_id(one):
            raise UsageError(f"the ID of a guard must be a plain str, int or UUID, got {type(one).__name__}")
        texts.append(format(one))
    return texts


def _record_key(filter_key: str) -> str:
    return same_slot_key(filter_key, ":record")


def _encode(ids: Sequence[str]) -> list[bytes]:
    # An unencodable ID would stay pending forever, and block all later additions.
    return [one.encode("utf-8", "surrogatepass") for one in ids]
