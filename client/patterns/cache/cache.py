# Generated from async_cache.py by scripts/generate blocking. Do not edit.
"""The blocking cache."""

import functools
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Concatenate, Self, Unpack, cast, overload

from pycluster.client.cluster import Cluster
from pycluster.client.errors import ClusterError, UsageError
from pycluster.client.events import StaleHit
from pycluster.client.forks import defer_forks, preload_for_c_forks
from pycluster.client.patterns.cache.functions.background import (
    check_background_without_dependencies,
    check_immutable,
    pin_loader,
)
from pycluster.client.patterns.cache.functions.cached_function import (
    CachedFunction,
    DecoratedFunction,
    check_blocking,
    check_guard_without_dependencies,
    copy_function_metadata,
)
from pycluster.client.patterns.cache.guard.guard_filter import Guard, GuardCheck, GuardId, validate_guard
from pycluster.client.patterns.cache.keys.function_registry import FunctionRegistry
from pycluster.client.patterns.cache.keys.key_templates import BatchKeys
from pycluster.client.patterns.cache.loading.batch_load import BatchLoad, check_mapping
from pycluster.client.patterns.cache.loading.lookup import CacheOutage, CacheRequest, name_of_loader
from pycluster.client.patterns.cache.loading.read_through import ReadThrough, wait_limits
from pycluster.client.patterns.cache.loading.verification import HitVerifier
from pycluster.client.patterns.cache.policy import Policy, PolicySettings
from pycluster.client.patterns.cache.settings import is_switched_off
from pycluster.client.patterns.cache.store import Store
from pycluster.client.patterns.cache.tags import Tags
from pycluster.client.patterns.cache.unwritten import delete_outdated
from pycluster.client.patterns.drivers.blocking_driver import BlockingDriver
from pycluster.client.patterns.drivers.dropped import record_dropped
from pycluster.client.patterns.freshness.loads import process_loads
from pycluster.client.patterns.freshness.recording import check_plain_read
from pycluster.client.patterns.freshness.rows import DependencySource, Rows, literal_dependencies
from pycluster.client.patterns.near.near_cache import NearCache
from pycluster.client.patterns.near.store import MISSING
from pycluster.client.patterns.steps.durations import Duration
from pycluster.client.patterns.steps.keys import key_text
from pycluster.client.patterns.steps.outages import OutagePolicy
from pycluster.client.patterns.steps.scan_deletion import DELETE_BATCH_SIZE, ScanDeletion
from pycluster.client.patterns.steps.steps import Steps
from pycluster.client.patterns.values.envelope import FLAG_FINGERPRINT, parse_if_tagged
from pycluster.client.patterns.values.results import codec_of_loader
from pycluster.client.patterns.values.serializers import (
    JSON,
    Codec,
    Serializer,
    resolve_serializer,
)
from pycluster.client.patterns.values.values import COMPRESS_ABOVE_DEFAULT_BYTES, ValueCodec


class Cached[**P, R](DecoratedFunction):
    """A function whose results are cached in the cluster. Created by :meth:`Cache.cached`."""

    def __init__(self, cache: Cache, site: CachedFunction, bound: tuple[Any, ...] = ()) -> None:
        copy_function_metadata(self, site.function)
        self._cache, self._site, self._bound = cache, site, bound
        self._identify, self._results = site.identify, site.results
        near = None if site.has_dependencies or cache._verifier is not None else cache.near
        self._lookup = None if near is None else near.lookup

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R:
        """Return the cached result, or call the function on a miss."""
        call_args = self._bound + args if self._bound else args
        if (lookup := self._lookup) is not None and self._cache.enabled:
            key, variant = self._identify(call_args, kwargs)
            results = self._results.codec or self._results.codec_for(call_args)
            if (local_value := lookup(key, variant + results.local_variant)) is not MISSING:
                self._cache.counts.hits += 1
                self._site.counts.hits += 1
                if process_loads:
                    check_plain_read(key)
                return local_value  # type: ignore[no-any-return]
        cache, site = self._cache, self._site
        request = site.request_for(call_args, kwargs)
        result: R
        if cache.enabled and cache.near is None and cache._verifier is None:
            result = cache._fetch_remote(request, site.function, call_args, kwargs)
        else:
            result = cache.fetch(request, functools.partial(site.function, *call_args, **kwargs))
        return result

    def refresh(self, *args: P.args, **kwargs: P.kwargs) -> R:
        """Invalidate the cached result, then call the function and cache its new result."""
        self.invalidate(*args, **kwargs)
        return self(*args, **kwargs)

    def invalidate(self, *args: P.args, **kwargs: P.kwargs) -> None:
        """Delete the cached result for these arguments. A result that is being computed is not stored
        either.
        """
        self._cache.forget(self.key(*args, **kwargs))

    def clear(self) -> int:
        """Delete the cached results for all arguments, and return their number. This scans all keys.

        Results that are being computed are not stored either. Values from ``set`` and from the write patterns
        remain.

        Raises:
            UsageError: the key template starts with a placeholder.
        """
        return self._cache._run_deletion(self._site.start_deletion(self._cache.prefix))

    def key(self, *args: P.args, **kwargs: P.kwargs) -> str:
        """Return the full cluster key for these arguments, including the prefix."""
        return self._site.key(self._bound + args, kwargs)

    @overload
    def __get__(self, instance: None, owner: type) -> Self: ...
    @overload
    def __get__[S, **Q](self: Cached[Concatenate[S, Q], R], instance: S, owner: type) -> Cached[Q, R]: ...
    def __get__(self, instance: Any, owner: type) -> Any:
        return self if instance is None else Cached(self._cache, self._site, (instance,))


class Cache:
    """A cache for Python values, stored in a cluster. Threads can share an instance.

    The caller that triggers a refresh runs the loader, while other callers get the cached value. Refreshes
    with ``background=True`` run in the background inside a ``with`` block.

    Args:
        cluster: The client to use.
        prefix: Prepended to every key, so that several caches can share a cluster.
        serializer: Converts values to bytes: JSON, MSGPACK, PICKLE, the name of one of these (such as
            "pickle"), or a custom serializer.
        compress_above: Values larger than this many bytes are compressed with zstd. None disables
            compression.
        near: A near cache that keeps local copies of hot values in this process.
        enabled: If False, functions are always called and nothing is cached, which is useful in tests. Can be
            changed later. With ``PYCLUSTER_NO_CACHE=1`` in the environment, every cache starts disabled.
        outage: If the cache cannot be read, "allow" calls the loader, and "raise" raises the error. The
            default is "allow", or "raise" once a ``WriteBehind`` uses this cache.
        verify_hits: The share of hits, from 0 to 1, that also run their loader. If its result differs, the
            caller gets that result. If no invalidation explains the difference, the value is deleted, logged
            and reported as a :class:`StaleHit` event.

    Attributes:
        counts: Hit and miss counters for this process.
    """

    def __init__(
        self,
        cluster: Cluster[Any],
        *,
        prefix: str = "",
        serializer: Serializer | str = JSON,
        compress_above: int | None = COMPRESS_ABOVE_DEFAULT_BYTES,
        near: NearCache | None = None,
        enabled: bool = True,
        outage: CacheOutage | None = None,
        verify_hits: float = 0.0,
    ) -> None:
        self.prefix, self.near, self.enabled = prefix, near, enabled and not is_switched_off()
        serializer = resolve_serializer(serializer)
        self._registry, self._serializer = FunctionRegistry(), serializer
        values = ValueCodec(Codec(serializer), compress_above)
        self._driver = BlockingDriver(cluster)
        self._read_through = ReadThrough(
            values,
            cluster.breaker,
            threading.Event,
            outage="allow" if outage is None else outage,
            waiters=self._driver.waiters,
            **wait_limits(cluster.options),
        )
        self.store = Store(prefix, values, self._read_through.flights)
        self.counts, self.breaker = self._read_through.counts, cluster.breaker
        self._verifier = (
            None
            if verify_hits == 0
            else HitVerifier(self._read_through, verify_hits, self._on_stale_hit, self._delete_later)
        )
        self._chosen_outage, self._verify_hits = outage, verify_hits
        self._set_default_outage("allow")

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle the client and the settings. The near cache belongs to this process."""
        return functools.partial(
            type(self),
            prefix=self.prefix,
            serializer=self._serializer,
            compress_above=self.store.values.compress_above,
            enabled=self.enabled,
            outage="allow" if self._read_through.may_bypass else "raise",
            verify_hits=self._verify_hits,
        ), (self._driver.client,)

    def _set_default_outage(self, default: CacheOutage) -> None:
        """Apply this behaviour in an outage, unless the user has chosen one."""
        outage, read_through = self._chosen_outage or default, self._read_through
        self._outage, read_through.may_bypass = OutagePolicy(self.breaker, outage), outage == "allow"
        read_through.new_runner = functools.partial(self._driver.runner, read_through.budget)

    def cached[**P, R](
        self,
        ttl: Duration,
        *,
        key: str | None = None,
        ignore: Sequence[str] = (),
        supplied: Sequence[str] | None = None,
        tags: Sequence[str] = (),
        guard: GuardCheck | None = None,
        depends: Sequence[Rows] | DependencySource = (),
        **policy: Unpack[PolicySettings],
    ) -> Callable[[Callable[P, R]], Cached[P, R]]:
        """Return a decorator that caches a function's results, one per combination of arguments.

        Args:
            ttl: How long a result stays fresh, in seconds or as a timedelta.
            key: A key template with parameter names in braces, such as ``"user:{user_id}"``. By default, the
                key is derived from the function's name and all arguments.
            ignore: The parameters and captured variables to leave out of the key, such as ``["session"]``.
                The result must not depend on them.
            supplied: The parameters that the decorators below ``cached`` supply, such as ``["session"]``, or
                ``[]`` if they pass all arguments on unchanged. Most decorators require this option.
            tags: Tag templates in the same format. See :meth:`invalidate`.
            guard: Skips the function for IDs that do not exist, such as ``users.for_id("{user_id}")``.
            depends: A :class:`Database`, to invalidate the result whenever something changes that the
                function's queries have read. Alternatively, the rows to depend on, such as
                ``[db.rows("orders", user_id="{user_id}")]``. Such results are not kept in a near cache.
            policy: See :class:`~pycluster.client.patterns.cache.policy.PolicySettings`.

        Raises:
            UsageError: the settings are invalid.
        """
        cache_policy = Policy.of(ttl, **policy)

        def decorate(function: Callable[P, R]) -> Cached[P, R]:
            check_blocking(function)
            decorated: Cached[P, R] = Cached(
                self,
                CachedFunction(
                    function,
                    key,
                    tags,
                    self.prefix,
                    cache_policy,
                    self._registry,
                    self._serializer,
                    guard,
                    depends,
                    ignore,
                    supplied,
                ),
            )
            decorated._decorate = decorate
            return decorated

        return decorate

    def get_or_load[R](
        self,
        key: str,
        loader: Callable[[], R],
        ttl: Duration,
        *,
        tags: Iterable[str] = (),
        guard: GuardCheck | None = None,
        depends: Sequence[Rows] | DependencySource = (),
        **policy: Unpack[PolicySettings],
    ) -> R:
        """Return the cached value of ``key``. On a miss, call ``loader`` once for all concurrent callers.

        If ``guard``, such as ``users.for_id(7)``, rules out the ID, the loader is not called. The value is
        invalidated when a database row in ``depends``, such as ``[db.rows("orders", user_id=7)]``, changes.
        With ``depends=db``, those are the rows that the loader's queries have read.

        Raises:
            LoadTimeoutError: timed out waiting for another caller to load the value.
            SerializationError: the loaded value cannot be serialized.
            Exception: any exception that the loader raises.
        """
        if not callable(loader):
            raise UsageError(f"loader must be a function, not {loader!r}; pass `lambda: load(...)`")
        cache_policy = Policy.of(ttl, **policy)
        results = codec_of_loader(loader, cache_policy.version)
        request = CacheRequest(self.prefix + key, Tags.of(self.prefix, tags), cache_policy, results, guard)
        if depends or self._verifier is not None:
            request.loader_name = name_of_loader(loader)
        if depends:
            request.depend_on(
                depends if isinstance(depends, DependencySource) else literal_dependencies(depends),
                cache_policy.schema,
            )
            check_guard_without_dependencies(guard, bool(request.databases))
        elif cache_policy.schema:
            cache_policy.check_without_dependencies()
        if request.policy.background:
            check_background_without_dependencies(True, bool(request.databases))
            loader = pin_loader(loader, name_of_loader(loader))
        if guard is not None:
            validate_guard(guard, request.policy.absent_errors)
            if guard.filter.is_template(guard.id):
                request.guard = None
        result: R = self.fetch(request, loader)
        return result

    def get_or_load_many[K, R](
        self,
        keys: Iterable[K],
        loader: Callable[[Sequence[K]], Mapping[K, R]],
        ttl: Duration,
        *,
        key: str = "{}",
        tags: Iterable[str] = (),
        guard: Guard | None = None,
        **policy: Unpack[PolicySettings],
    ) -> dict[K, R]:
        """Return the values of several keys, in the order of ``keys``.

        ``loader`` is called once, with all missing keys that no other caller is already loading.

        Args:
            keys: Identifiers of the values, such as user IDs.
            loader: Takes the missing keys and returns a mapping of keys to values. Omitted keys are treated
                as nonexistent, which is cached for ``absent_ttl`` if that is set.
            ttl: How long the values stay fresh.
            key: The template for cluster keys, with ``{}`` for the identifier, such as ``"user:{}"``.
            tags: Tags applied to all the values.
            guard: Identifiers that this guard rules out are omitted without being loaded.
            policy: See :class:`~pycluster.client.patterns.cache.policy.PolicySettings`.

        Raises:
            UsageError: ``key`` has no placeholder for the identifier, a tag has one, or ``loader`` does not
                return a mapping.
        """
        batch_keys = BatchKeys(self.prefix, key, tags)
        if isinstance(guard, GuardCheck):
            raise UsageError("get_or_load_many() checks each identifier: pass the guard without for_id()")
        names = list(dict.fromkeys(keys))
        if not self.enabled:
            return dict(check_mapping(loader(names)))
        cache_policy = Policy.of(ttl, **policy)
        cache_policy.check_without_dependencies()
        common = cache_policy, codec_of_loader(loader, cache_policy.version, many=True)
        request = {
            name: CacheRequest(
                *batch_keys.identify(name),
                *common,
                None if guard is None else guard.for_id(cast(GuardId, name)),
            )
            for name in names
        }
        many, load = BatchLoad(self._read_through, request), loader
        if policy.get("background"):
            check_immutable(names, name_of_loader(loader))
            load = pin_loader(loader, name_of_loader(loader))
        if self._verifier is not None and self._verifier.is_sampled():
            many.verifier = self._verifier
            for one in request.values():
                one.loader_name = name_of_loader(loader)
        found: dict[K, R] = self._driver.run(
            many.fetch(), lambda: load(many.missing), self._read_through.budget
        )
        return found

    def fetch(self, wanted: CacheRequest, loader: Callable[[], Any]) -> Any:
        """Read through the cache, given a full key. Implements :meth:`cached` and :meth:`get_or_load`."""
        if not self.enabled:
            return loader()
        if self._verifier is not None and self._verifier.is_sampled():
            steps = self._read_through.fetch(wanted, self._verifier.verify)
            return self._driver.run(steps, loader, self._read_through.budget)
        near = self.near
        if near is None or wanted.databases:
            return self._fetch_remote(wanted, loader)
        if (local_value := near.lookup(wanted.key, wanted.copy_variant)) is not MISSING:
            self.counts.hits += 1
            wanted.counts.hits += 1
            if process_loads:
                check_plain_read(wanted.key)
            return local_value
        value = self._fetch_remote(wanted, loader)
        if near.is_hot(wanted.key) and not self._driver.client.breaker.is_open:
            near.remember(
                [wanted.key, *wanted.tags.keys],
                self._read_through.near_cache_decoder(wanted),
                variant=wanted.copy_variant,
            )
        return value

    def _fetch_remote(
        self,
        request: CacheRequest,
        loader: Callable[..., Any],
        args: tuple[Any, ...] = (),
        kwargs: Mapping[str, Any] | None = None,
    ) -> Any:
        """Read through the cluster. The first read is sent directly, so that a plain hit needs no steps."""
        read_through = self._read_through
        first = read_through.plan_first_read(request)
        if first is not None:
            driver, reads = self._driver, read_through.shared_reads.uncounted
            tags = first.request.tags
            reads.append(None)
            try:
                if tags.read_commands:
                    first.raw, *first.versions = driver.client.run_each(
                        [first.command(), *tags.read_commands], read_through.budget
                    )
                else:
                    first.raw = driver.client.run(first.command(), read_through.budget)
            except ClusterError as exc:
                first.raw = exc
            except BaseException:
                read_through.grants.withdraw_lock(first.lock or b"")
                raise
            finally:
                reads.pop()
            if (value := read_through.decode_plain_hit(first)) is not MISSING:
                return value
        if args or kwargs:
            loader = functools.partial(loader, *args, **(kwargs or {}))
        return self._driver.run(read_through.fetch(request, first=first), loader, read_through.budget)

    def run[R](self, steps: Steps[R], loader: Callable[[], Any] | None = None) -> R:
        """Run the steps of a pattern that is built on this cache."""
        return self._driver.run(steps, loader)

    def forget(self, full_key: str) -> None:
        """Delete one key, given with its prefix."""
        if not self.enabled:
            return
        self._driver.run(self.store.unlink([full_key]))
        if self.near is not None:
            self.near.drop([full_key])

    def _run_deletion(self, deletion: ScanDeletion) -> int:
        if not self.enabled:
            return 0
        driver, client = self._driver, self._driver.client
        try:
            client._ensure_loaded()
            for _ in deletion.passes(client):
                for key in client.scan_iter(deletion.glob, DELETE_BATCH_SIZE, deletion.type):
                    if deletion.add(key_text(key)):
                        driver.run(deletion.delete_batch())
                driver.run(deletion.finish_pass(client))
        finally:
            self.store.flights.forget()
            if self.near is not None:
                self.near.clear()
        return deletion.finish()

    def get(self, key: str, default: Any = None) -> Any:
        """Return the cached value of ``key``.

        Returns:
            The value, or ``default`` if the key is missing, one of its tags was invalidated, or the cluster
            is unavailable and ``outage`` is "allow". A value with ``depends`` counts as missing.

        Raises:
            UnreadableValueError: the key holds data that this cache cannot read.
        """
        if not self.enabled:
            return default
        full_key, driver = self.prefix + key, self._driver
        check_plain_read(full_key)
        raw = driver.send(("GET", full_key), self._outage.mode == "allow")
        if raw is None:
            return default
        if (entry := parse_if_tagged(raw, b"")) is not None and not entry.flags & ~FLAG_FINGERPRINT:
            return self.store.values.decode(entry)
        steps = self.store.resolve(key, raw, default)
        return driver.run(self._outage.run_with_fallback(full_key, steps, lambda _: default))

    def set(self, key: str, value: Any, ttl: Duration, *, tags: Iterable[str] = ()) -> None:
        """Store ``value`` under ``key``. Raises SerializationError if it cannot be serialized."""
        if not self.enabled:
            return
        self._driver.run(self.store.set(key, value, ttl, tags))
        self.drop_copies([key])

    def delete(self, *keys: str) -> int:
        """Delete keys and return how many existed. Values that are being loaded for them are not stored.

        A write-behind value is deleted only once the database has it.
        """
        if not self.enabled:
            return 0
        deleted = self._driver.run(self.store.delete(keys))
        self.drop_copies(keys)
        return deleted

    def invalidate(self, tag: str, *tags: str) -> None:
        """Invalidate all values that have any of these tags, in all processes. Costs one write per tag."""
        if not self.enabled:
            return
        self._driver.run(self.store.invalidate((tag, *tags)))
        self.drop_copies([f"tag:{one}" for one in (tag, *tags)])

    def drop_copies(self, keys: Iterable[str]) -> None:
        """Evict keys from the near cache, so that this process reads its own writes."""
        if self.near is not None:
            self.near.drop([self.prefix + key for key in keys])

    def _delete_later(self, full_key: str, error: Exception) -> None:
        """Queue a failed deletion whose error no caller receives."""
        with defer_forks():
            from pycluster.client.patterns.drivers.deletion_replay import queue_deletions

        record_dropped(queue_deletions(self._driver.client, [full_key], delete_outdated), error)
        if self.near is not None:
            self.near.drop([full_key])

    def _on_stale_hit(self, event: StaleHit) -> None:
        if self.near is not None:
            self.near.drop([event.key])
        self._driver.client._executor.options.tell(event)  # these options also report to OpenTelemetry

    def __enter__(self) -> Self:
        self._driver.open()
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._driver.close()


preload_for_c_forks("patterns.drivers.deletion_replay")
