"""The application's handle for a PostgreSQL database that ``pycluster follow`` follows."""

import inspect
from typing import Any, Final, Protocol, cast, overload

import anyio.to_thread

from pycluster.client.errors import ClusterError, UsageError
from pycluster.client.patterns.database import installation, libraries, transactions
from pycluster.client.patterns.freshness import django_caches
from pycluster.client.patterns.freshness.rows import Condition, DependencySource, Rows, Selection
from pycluster.client.patterns.freshness.subscription import DatabaseKeys
from pycluster.client.patterns.freshness.tracker import Barrier, Feature, FreshnessTracker
from pycluster.client.patterns.steps.durations import Duration, to_milliseconds
from pycluster.client.patterns.steps.steps import Sleep, Steps
from pycluster.client.routing.outages import assess_failure

MAX_LAG_MIN_MS: Final = 500
"""A shorter ``max_lag`` would expire between two of the follower's heartbeats."""
OUTAGE_RETRY_MS: Final = 50


class StepRunner[Done](Protocol):
    """A blocking or async cache."""

    @property
    def enabled(self) -> bool:
        """False if the cache is bypassed, as in tests."""

    def run(self, steps: Steps[None], /) -> Done:
        """Run the steps. An async cache returns a coroutine."""


class DjangoCache(Protocol):
    """A Django cache backend, or its proxy ``django.core.cache.cache``, which declares only this method."""

    def __contains__(self, key: str, /) -> bool: ...


class Database[Done](DependencySource):
    """A PostgreSQL database whose changes invalidate cached values. Requires ``pycluster follow``.

    A cached call that starts more than ``max_lag`` after a commit reflects that commit. While that cannot be
    established, for example because the follower is down, calls run their loader.

    With ``depends=db``, a result depends on whatever its loader reads through watched connections. If that
    is in doubt, the result is not cached, and the reason is logged. :meth:`rows` is the alternative.

    Django's and SQLAlchemy's connections are watched automatically. See :meth:`watch`.

    Args:
        cache: A :class:`Cache`, an :class:`AsyncCache`, or Django's ``cache``. With another backend than
            ``ClusterCache``, cached functions always run their body.
        name: The follower's ``--name``, which defaults to the name of the database.
        max_lag: The bound on staleness, in seconds or as a timedelta. At least 0.5 s.
        keys_identify_tenant: States that every key identifies its tenant, for example by Django's
            ``KEY_FUNCTION``, so that no function needs ``schema=``. Nothing checks this statement.

    Raises:
        UsageError: an argument is invalid.
    """

    @overload
    def __init__(
        self, cache: StepRunner[Done], name: str, *, max_lag: Duration = 2, keys_identify_tenant: bool = False
    ) -> None: ...
    @overload
    def __init__(
        self: Database[None],
        cache: DjangoCache,
        name: str,
        *,
        max_lag: Duration = 2,
        keys_identify_tenant: bool = False,
    ) -> None: ...
    def __init__(
        self,
        cache: StepRunner[Done] | DjangoCache,
        name: str,
        *,
        max_lag: Duration = 2,
        keys_identify_tenant: bool = False,
    ) -> None:
        libraries.adapt_cache(cache)
        cache = cast("StepRunner[Done]", cache)
        if not hasattr(cache, "enabled"):
            raise UsageError(
                f"expected a Cache, an AsyncCache or a Django cache, got a {type(cache).__name__}"
            )
        max_lag_ms = to_milliseconds(max_lag, "max_lag")
        if max_lag_ms < MAX_LAG_MIN_MS:
            raise UsageError(
                f"max_lag must be at least {MAX_LAG_MIN_MS / 1_000:g} s; use sync() to read a commit sooner"
            )
        self._cache = cache
        self._tracker = FreshnessTracker(
            DatabaseKeys(name), max_lag_ms, keys_identify_tenant=keys_identify_tenant
        )
        self._is_async = inspect.iscoroutinefunction(cache.run)
        self._tracker.install_hooks = installation.install
        transactions.register(self._tracker)
        installation.install(Feature.DATABASE)

    def rows(self, table: object, /, **equal: Any) -> Rows:
        """Return a dependency on a table, or on its rows whose columns equal the given values.

        Args:
            table: The table's name as PostgreSQL stores it, optionally with its schema. Alternatively, a
                Django model, or a SQLAlchemy mapped class or table.
            equal: A value, or a list of alternatives, for each column. In ``cached``, a string is a template
                with parameter names in braces, such as ``user_id="{user_id}"``. With a model, the names are
                those of its attributes, optionally followed by ``__exact`` or ``__in``.

        Raises:
            UsageError: the model has no such column, or the lookup is not an equality.
        """
        installation.install(Feature.DATABASE)
        if not isinstance(table, str):
            return Rows(self._tracker, libraries.model_selections(table, equal))
        if not table:
            raise UsageError(f"expected the name of a table, got {table!r}")
        conditions = tuple(Condition(column, value) for column, value in equal.items())
        return Rows(self._tracker, (Selection(table, conditions),))

    def watch[S](self, connection: S) -> S:
        """Watch the transactions of a psycopg connection or pool, blocking or async, and return it.

        Calls in a watched transaction bypass the cache if it may have written, or if it is REPEATABLE READ or
        SERIALIZABLE. After a watched commit, all calls in this process reflect it. A Django connection or a
        SQLAlchemy engine needs this call only if its library was imported after the ``Database`` was created
        and after the last call of :meth:`rows`.

        Raises:
            UsageError: the argument is not a supported connection, pool, session or engine.
        """
        libraries.watch(connection)
        return connection

    def sync(self, connection: object = None) -> Done:
        """Wait until cached calls in all processes reflect everything that has been committed by now.

        With an :class:`AsyncCache`, await the result. The wait usually takes a few milliseconds. If the
        follower or the cluster is down, it takes ``max_lag``, after which no process uses older values. If
        a cache failover then loses recent writes, only ``max_lag`` applies to other processes. It does
        nothing if the cache is disabled, or if Django's tests use another database.

        Args:
            connection: The psycopg, Django or SQLAlchemy connection or session that has committed.

        Raises:
            UsageError: ``connection`` has uncommitted writes.
        """
        if self._is_async:
            return cast(Done, self.sync_async(connection))
        if self._is_unused():
            return cast(Done, None)
        if connection is not None and libraries.has_uncommitted_writes(connection):
            raise transactions.uncommitted_writes_error()
        return self._cache.run(self._wait_for_follower(self._tracker.record_commit()))

    async def sync_async(self, connection: object = None) -> None:
        """Like :meth:`sync`, but awaitable with every kind of cache, such as Django's in an async view."""
        if self._is_unused():
            return
        if connection is not None and await libraries.has_uncommitted_writes_async(connection):
            raise transactions.uncommitted_writes_error()
        steps = self._wait_for_follower(self._tracker.record_commit())
        await (
            cast(Any, self._cache.run(steps))
            if self._is_async
            else anyio.to_thread.run_sync(self._cache.run, steps)
        )

    def _install_hooks(self) -> int:
        return installation.install(Feature.AUTOMATIC) + django_caches.watch_backends()

    def _is_unused(self) -> bool:
        return not self._cache.enabled or transactions.is_replaced_by_tests(self._tracker.keys.name)

    def _wait_for_follower(self, barrier: Barrier) -> Steps[None]:
        while self._cache.enabled:
            try:
                yield from self._tracker.wait_for(barrier, None, self._tracker.max_lag_ms + 1)
                return
            except ClusterError as exc:
                if not assess_failure(exc).falls_back:
                    raise
            yield Sleep(OUTAGE_RETRY_MS)  # the barrier's timeout keeps running
