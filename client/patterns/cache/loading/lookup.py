"""The cache's read path: decides whether a stored value is usable, and handles cluster outages."""

import functools
import logging
from collections.abc import Callable, Sequence
from typing import Any, Final, Literal, get_args

import attrs

from pycluster.client.errors import (
    AuthenticationError,
    ClusterError,
    NoPermissionError,
    UsageError,
    WrongTypeError,
)
from pycluster.client.key_names import describe_key
from pycluster.client.patterns.cache import unwritten
from pycluster.client.patterns.cache.counts import UNDECORATED_COUNTS, CacheCounters
from pycluster.client.patterns.cache.guard.guard_filter import GuardCheck
from pycluster.client.patterns.cache.loading.failures import OMITTED_KEY_MARKER, decode_absent_error
from pycluster.client.patterns.cache.loading.grants import (
    GRANTED_LOCK_TTL_MS,
    LockGrants,
    is_unsupported_error,
)
from pycluster.client.patterns.cache.policy import Policy
from pycluster.client.patterns.cache.tags import Tags
from pycluster.client.patterns.errors import OutdatedResultError, PatternError, UnreadableValueError
from pycluster.client.patterns.freshness import schemas
from pycluster.client.patterns.freshness.loads import running_loads
from pycluster.client.patterns.freshness.recording import pass_outwards
from pycluster.client.patterns.freshness.rows import Dependency, DependencySource
from pycluster.client.patterns.freshness.tracker import FreshnessTracker
from pycluster.client.patterns.locks.shared_names import preserve_lock
from pycluster.client.patterns.near.state import Decode
from pycluster.client.patterns.steps.keys import LOCK_OWNER_PREFIX, is_redis_py_lock_token
from pycluster.client.patterns.steps.outages import is_available, record_failure, send_to_available
from pycluster.client.patterns.steps.steps import (
    Send,
    SendAll,
    Steps,
)
from pycluster.client.patterns.values.envelope import (
    FLAG_ERROR,
    FLAG_MULTIPART,
    FLAG_UNCONFIRMED,
    FLAG_UNWRITTEN,
    Entry,
    LoadLock,
    parse_envelope,
    parse_if_tagged,
)
from pycluster.client.patterns.values.results import UNANNOTATED, ResultCodec
from pycluster.client.patterns.values.values import ValueCodec
from pycluster.client.protocol.command_table import IDEMPOTENT
from pycluster.client.protocol.request import KeyReads, PackedRead, Request, packed_read
from pycluster.client.protocol.resp import encode
from pycluster.client.routing.circuit_breaker import CircuitBreaker, RetryBudget
from pycluster.client.routing.outages import assess_failure

log = logging.getLogger(__name__)

type CacheOutage = Literal["allow", "raise"]

EARLY_REFRESH_FACTOR: Final = 5
"""Nearly all early refreshes happen within this multiple of the load duration before expiry."""
FLAGS_WITH_MORE_READS: Final = FLAG_MULTIPART | FLAG_UNWRITTEN


@attrs.define(eq=False)
class CacheRequest:
    """A request for one cached value. Concurrent calls may share a request.

    Attributes:
        key: The value's full key.
        tags: Tags that must not have been invalidated.
        policy: The expiry and refresh policy.
        results: Encodes and decodes the loader's results.
        guard: The penetration guard to check before the loader runs, if any.
        dependencies: The database rows that the value depends on.
        databases: The databases of the dependencies.
        checked: The last copy of this request whose tags include the checks of the dependencies. Later calls
            reuse it while the checks are current.
        resolution: The tables that the checks are for, if a name in the dependencies is ambiguous.
        source: The database, if the dependencies are automatic.
        loader_name: The name of the loader, for warnings and events.
        counts: The counters of the loader's function.
        passed_databases: The databases that the call's arguments connect to, if it has dependencies.
        key_arguments: The arguments that the key identifies, if the value has dependencies.
        schema: The schema that the call has declared, or "".
        is_superseded: Whether the value has had other automatic dependencies than those in ``tags``.
        command: The GET command for the key, once a read has built it.
    """

    key: str
    tags: Tags
    policy: Policy
    results: ResultCodec = UNANNOTATED
    guard: GuardCheck | None = None
    dependencies: tuple[Dependency, ...] = ()
    databases: frozenset[FreshnessTracker] = frozenset()
    checked: CacheRequest | None = None
    command: PackedRead | None = None
    resolution: schemas.Resolution | None = None
    source: DependencySource | None = None
    loader_name: str = ""
    counts: CacheCounters = UNDECORATED_COUNTS
    is_superseded: bool = False
    passed_databases: tuple[str, ...] = ()
    key_arguments: tuple[object, ...] = ()
    schema: str = ""

    @property
    def failure_variant(self) -> bytes:
        """Identifies the calls in other processes that may share a loader's exception with this one.

        It names the databases, because a call checks only its transactions in those.
        """
        databases = "".join(sorted({f"{one.keys.name}\n" for one in self.databases})).encode()
        return self.tags.variant + databases + self.results.version_fingerprint

    @property
    def copy_variant(self) -> bytes:
        """Identifies the calls that may share a near cache's copy with this one."""
        return self.tags.variant + self.results.local_variant

    def depend_on(
        self, depends: tuple[Dependency, ...] | DependencySource, schema: str | None = None
    ) -> None:
        """Set the dependencies of a new request. Only calls with the same ``schema`` get its value."""
        if schema:
            self.schema, self.tags = schema, self.tags.with_marks(f"schema {schema}")
        if isinstance(depends, tuple):
            self.dependencies, self.databases = depends, frozenset([one.tracker for one in depends])
        else:
            self.source, self.databases = depends, frozenset([depends._tracker])


def name_of_loader(loader: object) -> str:
    """Return the ``CacheRequest.loader_name`` of a function."""
    while isinstance(loader, functools.partial):
        loader = loader.func
    return getattr(loader, "__qualname__", "a loader")


@attrs.define(eq=False)
class KeyRead:
    """One read of a key and its tags.

    Attributes:
        request: The request, with the checks of its dependencies.
        lock: The load lock that the read offers, if any.
        args: The command that reads the key.
        started_at: For a call's first read, the logical time at which the call began.
        raw: The reply to that command, or its error.
        versions: The replies to the ``read_commands`` of the tags.
    """

    request: CacheRequest
    lock: bytes | None
    args: tuple[Any, ...]
    started_at: int
    raw: Any = None
    versions: Sequence[Any] = ()

    def command(self) -> Request[Any]:
        """Return ``args`` as a request."""
        if self.lock is not None:
            return Request(self.args, self.args[1], IDEMPOTENT, None, True)
        if self.request.command is None:
            self.request.command = packed_read(*self.args)
        return self.request.command


@attrs.define(eq=False)
class ReadResult:
    """The result of reading a key: a usable value, a load lock, unusable data to be replaced, or nothing.

    Attributes:
        raw: The stored bytes.
        entry: The usable value, if any.
        load_lock: The lock of the caller that is loading the value, if any.
        is_granted: Whether this read stored the lock, which must then be withdrawn from the grants.
    """

    raw: bytes | None = None
    entry: Entry | None = None
    load_lock: LoadLock | None = None
    is_granted: bool = False


@attrs.define(eq=False)
class Result:
    """A value, or the loader's exception that signals a nonexistent value."""

    value: Any = None
    error: Exception | None = None

    def get(self) -> Any:
        """Return the value, or raise the error."""
        if self.error is not None:
            raise self.error
        return self.value


class Lookup:
    """The steps for reading from a cache.

    Args:
        values: Encodes and decodes stored values.
        breaker: The circuit breaker that tracks cluster outages.
        now_ms: Returns the Unix time.
        monotonic_ms: The monotonic clock.
        outage: Whether a failed read bypasses the cache or raises its error.

    Attributes:
        listings: The automatic dependencies of recently used keys.
    """

    def __init__(
        self,
        values: ValueCodec,
        breaker: CircuitBreaker,
        now_ms: Callable[[], int],
        monotonic_ms: Callable[[], int],
        outage: CacheOutage,
    ) -> None:
        if outage not in get_args(CacheOutage.__value__):
            raise UsageError(
                f"invalid outage {outage!r}; expected one of {', '.join(get_args(CacheOutage.__value__))}"
            )
        self.values, self._breaker, self.may_bypass = values, breaker, outage == "allow"
        self._now_ms, self.monotonic_ms = now_ms, monotonic_ms
        self.grants = LockGrants(monotonic_ms)
        self.listings: dict[str, bytes] = {}

    @property
    def budget(self) -> RetryBudget | None:
        """The fail-fast limits for commands, or None if the loader is no substitute for a failed read."""
        return self._breaker.budget if self.may_bypass else None

    @property
    def has_outage(self) -> bool:
        """Whether some shard is known to be unavailable."""
        return self._breaker.is_open

    def near_cache_decoder(self, request: CacheRequest) -> Decode:
        """Return the function with which a near cache decodes the value from its key and its tag keys."""

        def decode(values: Sequence[Any]) -> tuple[Callable[[], Any], int] | None:
            raw, *versions = (None if value is None else encode(value) for value in values)
            found = (
                None
                if raw is None
                else request.tags.parse_if_valid(raw, request.tags.encode_versions(versions))
            )
            if found is None or found.flags & (FLAG_ERROR | FLAG_MULTIPART | FLAG_UNCONFIRMED):
                return None
            if not request.results.accepts(found):
                return None
            # Expire the local copy early, so that reads reach the server in time to trigger an early refresh.
            early_ms = round(EARLY_REFRESH_FACTOR * request.policy.early * found.cost_us / 1_000)
            valid_ms = found.fresh_until_ms - self._now_ms() - max(request.policy.ahead_ms, early_ms)
            return (functools.partial(self.decode_value, found, request), valid_ms) if valid_ms > 0 else None

        return decode

    def read_plain(
        self, request: CacheRequest, locking: bool = False, first: KeyRead | None = None
    ) -> Steps[ReadResult | None]:
        """Read a key without dependencies. Return None if the cluster is unavailable.

        With ``locking``, a server that supports GETORLOCK stores a load lock if the key is missing.
        With ``first``, the commands have already been sent.
        """
        must_check = first is None and self._breaker.is_open
        if must_check and not (yield from self.is_available(request.key, request.tags.read_commands)):
            return None
        try:
            return (yield from self._read(request, locking, first))
        except ClusterError as exc:
            self.handle_read_error(exc, request.key)
            return None

    def is_available(self, key: str, tags: Sequence[Request[Any]] = ()) -> Steps[bool]:
        """Return whether to read ``key``, or to bypass the cache because its shard or a tag's is down."""
        for one in (key, *(read.key or key for read in tags)) if self._breaker.is_open else ():
            if not (yield from is_available(self._breaker, one)):
                return not self.may_bypass
        return True

    def _plan_read(self, request: CacheRequest, locking: bool, started_at: int = 0) -> KeyRead:
        if locking and self.grants.is_supported:
            lock = self.grants.offer_lock()
            return KeyRead(request, lock, ("GETORLOCK", request.key, lock, GRANTED_LOCK_TTL_MS), started_at)
        return KeyRead(request, None, ("GET", request.key), started_at)

    def _read(
        self, request: CacheRequest, locking: bool, first: KeyRead | None = None
    ) -> Steps[ReadResult | None]:
        """Read the key. Return None if the cache must not write to it."""
        read = first or self._plan_read(request, locking)
        tags, lock = request.tags, read.lock
        try:
            if first is not None:
                raw, versions = first.raw, first.versions
            elif tags.read_commands:
                raw, *versions = yield SendAll([read.command(), *tags.read_commands])
            else:
                raw, versions = (yield Send(read.command())), ()
            if isinstance(raw, Exception):
                raise raw
            tag_versions = tags.encode_versions(versions)
        except BaseException as exc:
            if lock is None:
                raise
            self.grants.withdraw_lock(lock)
            if not is_unsupported_error(exc):
                raise
            seen = yield from self._read(request, locking=False)
            # set only now: if GET had failed too, the error was not specific to GETORLOCK
            self.grants.is_supported = False
            return seen
        if lock is not None:
            if type(raw) is int or raw == lock:  # `raw == lock` if the command was retried after a lost reply
                return ReadResult(lock, load_lock=LoadLock.from_bytes(lock), is_granted=True)
            self.grants.withdraw_lock(lock)
        entry = None if raw is None else parse_if_tagged(raw, tag_versions)
        if entry is not None and not entry.flags & FLAGS_WITH_MORE_READS:
            return ReadResult(raw, entry)
        return (yield from self.parse_stored_value(request, raw, tag_versions))

    def read_many(self, request: Sequence[CacheRequest]) -> Steps[list[ReadResult | None]]:
        """Read several keys with the same tags, any variants and no dependencies in one round trip."""
        tags = request[0].tags.read_commands
        reads = KeyReads(request[0].tags.keys + [one.key for one in request])
        may_skip = self.may_bypass and self._breaker.is_open
        replies = (yield from send_to_available(self._breaker, reads)) if may_skip else (yield SendAll(reads))
        common = request[0].tags.without_variant().encode_versions(replies[: len(tags)])
        seen: list[ReadResult | None] = []
        for one, raw in zip(request, replies[len(tags) :], strict=True):
            if isinstance(raw, ClusterError):  # an unavailable shard, or a key of another data type
                self.handle_read_error(raw, one.key)
                seen.append(None)
                continue
            tag_versions = None if common is None else one.tags.variant + common
            entry = None if raw is None else parse_if_tagged(raw, tag_versions)
            if entry is not None and not entry.flags & FLAGS_WITH_MORE_READS:
                seen.append(ReadResult(raw, entry))
            else:
                seen.append((yield from self.parse_stored_value(one, raw, tag_versions)))
        return seen

    def parse_stored_value(
        self, request: CacheRequest, raw: bytes | None, tag_versions: bytes | None
    ) -> Steps[ReadResult | None]:
        """Interpret the bytes ``raw`` stored under the key. See :meth:`_read`."""
        if raw is None:
            return ReadResult()
        try:
            found = parse_envelope(raw)
            if isinstance(found, LoadLock):
                return ReadResult(raw, load_lock=found)
            if found.flags & FLAG_UNWRITTEN:
                is_current = yield from unwritten.verify(request.key, found, self._now_ms())
                return ReadResult(raw, found) if is_current else ReadResult()
            if request.tags.parse_if_valid(raw, tag_versions) is not None:
                return ReadResult(raw, (yield from self.values.reassemble(request.key, found)))
        except UnreadableValueError as exc:
            if is_redis_py_lock_token(raw):
                log.warning("not caching %s: a lock with the same name exists", describe_key(request.key))
                return None
            if not raw.startswith(LOCK_OWNER_PREFIX.encode()):
                log.warning("reloading %s: %s", describe_key(request.key), exc)
            yield from preserve_lock(request.key, raw)
        return ReadResult(raw)

    def decode_result(self, entry: Entry, request: CacheRequest) -> Result | None:
        """Decode a stored entry into the caller's result. Return None if it must be reloaded.

        Raises:
            UnreadableValueError: the entry is an unwritten value, which the loader cannot reproduce.
        """
        if running_loads.get():
            pass_outwards(request.tags.checks, request.source is not None, entry.tags)
        try:
            value = self.decode_value(entry, request)
            if not entry.flags & FLAG_ERROR:
                return Result(value)
            if value == OMITTED_KEY_MARKER:
                return None
            return Result(error=decode_absent_error(value, request.policy.absent_errors))
        except OutdatedResultError:
            return None
        except UnreadableValueError as exc:
            if entry.flags & FLAG_UNWRITTEN:
                raise UnreadableValueError(
                    f"{describe_key(request.key)} has a write-behind value that is not in the database "
                    f"yet, and cannot be decoded: {exc.reason}"
                ) from exc
            log.warning("reloading %s: %s", describe_key(request.key), exc)
            return None

    def is_omitted(self, entry: Entry, request: CacheRequest) -> bool:
        """Return whether the entry records that a batch loader omitted this key."""
        try:
            return bool(entry.flags & FLAG_ERROR) and self.decode_value(entry, request) == OMITTED_KEY_MARKER
        except UnreadableValueError:
            return False

    def decode_value(self, entry: Entry, request: CacheRequest) -> Any:
        """Return an entry's value as its loader returned it. Raises UnreadableValueError."""
        return request.results.loads(self.values.codec, entry)

    def handle_read_error(self, error: ClusterError, key: str) -> None:
        """Like :meth:`handle_cluster_error`, for a read that may have missed an unwritten value."""
        if not self.may_bypass and not isinstance(error, WrongTypeError):
            raise error
        self.handle_cluster_error(error, key)

    def handle_cluster_error(self, error: ClusterError, key: str) -> None:
        """Handle a cluster error so that the caller can bypass the cache.

        Usage, authentication, permission and pattern errors are re-raised.
        """
        if isinstance(error, (UsageError, AuthenticationError, NoPermissionError, PatternError)):
            raise error
        if assess_failure(error).falls_back:
            record_failure(self._breaker, key, error)
        else:
            log.warning("bypassing the cache for %s: %s", describe_key(key), error)
