"""The cache policy: how long a value is kept and when it is refreshed."""

import math
from collections.abc import Callable, Iterable
from typing import Any, Final, TypedDict

import attrs

from pycluster.client.errors import UsageError
from pycluster.client.patterns.steps.durations import Duration, to_milliseconds
from pycluster.client.patterns.values.envelope import FLAG_JOURNALED, FLAG_UNWRITTEN, Entry


class PolicySettings(TypedDict, total=False):
    """The keyword arguments that control how values are cached. Durations are seconds or timedeltas.

    Attributes:
        stale: How long an expired value is still served while one caller refreshes it. Default: 0.
        refresh_ahead: A read within this time before expiry triggers a refresh. Default: 0.
        early: How eagerly a value is refreshed at random before it expires (the XFetch algorithm). Values
            with slower loaders are refreshed earlier. 0 disables early refresh. Default: 1.0.
        absent_ttl: How long a None result is cached. 0 disables negative caching. Default: ``ttl``.
        absent_errors: One or more exception classes that mean the value does not exist. They are cached like
            None and raised again on a hit.
        keep: A function that receives the value and returns True to cache it for ``ttl``, a duration to cache
            it for that long, or False to skip caching.
        load_timeout: A caller stops waiting for another caller's loader after twice this duration. If you set
            the option explicitly, an async loader is also cancelled at that point. A caller that may
            hold a database connection can stop after a tenth of it, within 1 to 5 s. Default: 10 seconds.
        background: Whether refreshes run in a background thread or task, with a copy of the caller's context,
            while the cache is entered with ``with``. The loader's arguments must then be immutable. Default:
            False, so the caller that triggers a refresh runs the loader.
        version: Any text or number. Change it to turn the earlier results into misses, as when a function
            that the loader calls has changed. The key stays the same. Default: None.
        compare_code: Whether a decorated function reloads the results of other code, such as its previous
            release. Pass False if different functions share results on purpose. Default: True.
        schema: With ``depends``, the database schema in which the loader finds its tenant's tables. In
            ``cached`` it is a template, such as ``"{tenant}"``, whose parameters must be in the key. Without
            it, a result from a table or view whose name several schemas have is not stored.
        fixed_dates: With ``depends=db``, declares that the dates and times in the loader's queries do not
            come from the clock. Default: False, so a result is stored only if they are among its arguments.
    """

    stale: Duration
    absent_ttl: Duration | None
    absent_errors: type[Exception] | Iterable[type[Exception]]
    early: float
    refresh_ahead: Duration
    load_timeout: Duration | None
    keep: Callable[[Any], Duration | bool]
    background: bool
    version: str | int | None
    schema: str | None
    fixed_dates: bool
    compare_code: bool


EARLY_REFRESH_BETA_DEFAULT: Final = 1.0
LOAD_TIMEOUT_DEFAULT_S: Final = 10.0
# Upper bound of -log(x) for the smallest possible random float x.
_NEGATIVE_LOG_RANDOM_MAX: Final = 37


@attrs.frozen(kw_only=True)
class Policy:
    """A validated cache policy. All durations are in milliseconds.

    Attributes:
        ttl_ms: How long a value stays fresh.
        stale_ms: ``stale``: how long an expired value is still served while one caller refreshes it
            (stale-while-revalidate).
        absent_ttl_ms: ``absent_ttl``: how long None or one of the ``absent_errors`` stays fresh. Defaults to
            ``ttl``.
        omitted_ttl_ms: How long to cache the absence of a key that a batch loader omitted: ``absent_ttl`` if
            set, otherwise 0.
        absent_errors: Loader exceptions (including subclasses) that mean the value does not exist. They are
            cached like None and re-raised.
        early: How eagerly a value is refreshed before it expires, to prevent a stampede (XFetch). Slower
            loads are refreshed earlier. 0 disables early refresh.
        ahead_ms: ``refresh_ahead``: a read within this time before expiry triggers a refresh.
        load_timeout_ms: ``load_timeout``: a caller waits up to twice this long for another caller's load. It
            then loads the value itself.
        keep: Returns the TTL for a given value, True for the default TTL, or False to skip caching it.
        cancel_after_ms: How long an async loader may run before it is cancelled. Set only if ``load_timeout``
            was given.
        background: Whether a refresh may run after its caller has returned.
        version: ``version`` as text, which is part of each result's fingerprint.
        compare_code: Whether a decorated function's results have a digest of its code.
        schema: ``schema``, which may be a template.
        fixed_dates: Whether the loader's dates and times are independent of the clock.
    """

    ttl_ms: int
    stale_ms: int = 0
    absent_ttl_ms: int = 0
    omitted_ttl_ms: int = 0
    absent_errors: tuple[type[Exception], ...] = ()
    early: float = EARLY_REFRESH_BETA_DEFAULT
    ahead_ms: int = 0
    load_timeout_ms: int = round(LOAD_TIMEOUT_DEFAULT_S * 1_000)
    cancel_after_ms: int | None = None
    keep: Callable[[Any], Duration | bool] | None = None
    background: bool = False
    version: str | None = None
    schema: str | None = None
    fixed_dates: bool = False
    compare_code: bool = True

    @classmethod
    def of(
        cls,
        ttl: Duration,
        *,
        stale: Duration = 0,
        absent_ttl: Duration | None = None,
        absent_errors: type[Exception] | Iterable[type[Exception]] = (),
        early: float = EARLY_REFRESH_BETA_DEFAULT,
        refresh_ahead: Duration = 0,
        load_timeout: Duration | None = None,
        keep: Callable[[Any], Duration | bool] | None = None,
        background: bool = False,
        version: str | int | None = None,
        compare_code: bool = True,
        schema: str | None = None,
        fixed_dates: bool = False,
    ) -> Policy:
        """Validate the caller's arguments and build a policy. Raises UsageError."""
        if callable(ttl):
            raise UsageError("cached() requires a ttl, such as @cache.cached(ttl=60)")
        ttl_ms = to_milliseconds(ttl, "ttl")
        ahead_ms = to_milliseconds(refresh_ahead, "refresh_ahead", allow_zero=True)
        if ahead_ms >= ttl_ms:
            raise UsageError("refresh_ahead must be shorter than ttl")
        if not (math.isfinite(early) and early >= 0):
            raise UsageError(f"early must be a finite number of at least 0, got {early}")
        if version is not None and not isinstance(version, str | int):
            raise UsageError(f"version must be a string or an integer, got {version!r}")
        if schema is not None and not (schema and isinstance(schema, str)):
            raise UsageError(f'schema must be a name or a template, such as "{{tenant}}", got {schema!r}')
        absent_ttl_ms = (
            None if absent_ttl is None else to_milliseconds(absent_ttl, "absent_ttl", allow_zero=True)
        )
        explicit_timeout_ms = None if load_timeout is None else to_milliseconds(load_timeout, "load_timeout")
        return cls(
            ttl_ms=ttl_ms,
            stale_ms=to_milliseconds(stale, "stale", allow_zero=True),
            absent_ttl_ms=ttl_ms if absent_ttl_ms is None else absent_ttl_ms,
            omitted_ttl_ms=absent_ttl_ms or 0,
            absent_errors=_exception_classes(absent_errors),
            early=early,
            ahead_ms=ahead_ms,
            load_timeout_ms=explicit_timeout_ms or round(LOAD_TIMEOUT_DEFAULT_S * 1_000),
            cancel_after_ms=None if explicit_timeout_ms is None else 2 * explicit_timeout_ms,
            keep=keep,
            background=background,
            version=None if version is None else str(version),
            schema=schema,
            fixed_dates=fixed_dates,
            compare_code=compare_code,
        )

    def check_without_dependencies(self) -> None:
        """Raise UsageError if there is a ``schema``, which only a load with dependencies can verify."""
        if self.schema is not None:
            raise UsageError("schema has no effect without depends; add depends, or remove schema")

    def fresh_duration_ms(self, value: Any) -> int:
        """Return how long ``value`` stays fresh, or 0 if it should not be cached."""
        decision = True if self.keep is None else self.keep(value)
        if isinstance(decision, bool):
            return self.ttl_ms if decision else 0
        return to_milliseconds(decision, "the return value of keep", allow_zero=True)

    def wants_refresh(self, entry: Entry, now_ms: int, random_fraction: float) -> bool:
        """Return whether this caller should refresh a value that is still usable.

        Args:
            entry: The cached value.
            now_ms: The Unix time.
            random_fraction: A new random number between 0 and 1 for each call.

        Source: Vattani, Chierichetti, Lowenstein, "Optimal Probabilistic Cache Stampede Prevention".
        """
        remaining_ms = entry.fresh_until_ms - now_ms
        if entry.flags & FLAG_JOURNALED and remaining_ms > 0 and entry.has_unique_id:
            return False  # another caller's refresh has marked the value as fresh
        if remaining_ms <= self.ahead_ms:
            return not entry.flags & FLAG_UNWRITTEN
        window_ms = self.early * entry.cost_us / 1_000
        # Far from expiry, no random number can trigger a refresh, so most reads skip the logarithm.
        return remaining_ms < window_ms * _NEGATIVE_LOG_RANDOM_MAX and remaining_ms <= window_ms * -math.log(
            1.0 - random_fraction
        )


def _exception_classes(errors: type[Exception] | Iterable[type[Exception]]) -> tuple[type[Exception], ...]:
    """Normalize one or more exception classes to a tuple. Raises UsageError for anything else."""
    given = errors if isinstance(errors, Iterable) and not isinstance(errors, (str, type)) else (errors,)
    classes: tuple[Any, ...] = tuple(given)
    for one in classes:
        if not (isinstance(one, type) and issubclass(one, Exception)):
            raise UsageError(f"absent_errors must contain only exception classes, got {one!r}")
    return classes
