"""The Django backend's ``cached`` decorator. It imports the ORM, so the backend loads it on first use."""

import functools
import inspect
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Concatenate, Self, overload

from asgiref.sync import markcoroutinefunction, sync_to_async
from django.db.models.query import QuerySet, RawQuerySet
from django.http.response import HttpResponseBase

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.functions.cached_function import (
    CachedFunction,
    DecoratedFunction,
    check_async,
    check_blocking,
    copy_function_metadata,
)
from pycluster.client.patterns.cache.keys.function_registry import FunctionRegistry
from pycluster.client.patterns.cache.keys.signatures import signature_of
from pycluster.client.patterns.cache.loading.lookup import CacheRequest
from pycluster.client.patterns.cache.policy import Policy, PolicySettings
from pycluster.client.patterns.django.backend import Backend
from pycluster.client.patterns.django.clients import CLIENTS
from pycluster.client.patterns.django.near_registry import drop_all_copies
from pycluster.client.patterns.freshness.rows import DependencySource, Rows
from pycluster.client.patterns.steps.durations import Duration

_registries: dict[tuple[str, str], FunctionRegistry] = {}


def make_decorator[**P, R](
    backend: Backend,
    ttl: Duration,
    key: str | None,
    ignore: Sequence[str],
    supplied: Sequence[str] | None,
    tags: Sequence[str],
    depends: Sequence[Rows] | DependencySource,
    policy: PolicySettings,
) -> Callable[[Callable[P, R]], DjangoCached[P, R]]:
    """Implement :meth:`ClusterCache.cached`."""
    cache_policy = Policy.of(ttl, **policy)
    if cache_policy.background:
        raise UsageError(
            "the Django backend has no background refreshes, because Django closes database connections only "
            "at the end of a request; remove background=True"
        )
    registry = _registries.setdefault((backend._config.name, backend.key_prefix), FunctionRegistry())

    def decorate(function: Callable[P, R]) -> DjangoCached[P, R]:
        is_async = inspect.iscoroutinefunction(function)
        (check_async if is_async else check_blocking)(function)
        if key is None and next(iter(signature_of(function).parameters), None) == "request":
            raise _view_error(function)
        prefix, serializer = backend._values.tag_prefix, backend._cache_options["serializer"]
        site = CachedFunction(
            function, key, tags, prefix, cache_policy, registry, serializer, None, depends, ignore, supplied
        )
        return DjangoCached(backend, site, is_async)

    return decorate


class DjangoCached[**P, R](DecoratedFunction):
    """A function whose results are stored in a Django cache. All threads use the backend that created it."""

    def __init__(self, backend: Backend, site: CachedFunction, is_async: bool) -> None:
        copy_function_metadata(self, site.function)
        if is_async:
            markcoroutinefunction(self)
        self._backend, self._site, self._is_async, self._bound = backend, site, is_async, ()
        self._near = None if backend.near_cache is None else backend.near_cache.for_functions

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R:
        """Return the cached result, or call the function on a miss."""
        call_args = self._bound + args
        if self._is_async:
            return self._call_async(call_args, kwargs)  # type: ignore[return-value]  # R is a coroutine
        if not self._backend.enabled:
            return self._load(call_args, kwargs)  # type: ignore[no-any-return]
        cache = CLIENTS.blocking_cache(self._backend._config, self._backend._cache_options, self._near)
        result: R = cache.fetch(
            self._request(call_args, kwargs), functools.partial(self._load, call_args, kwargs)
        )
        return result

    async def _call_async(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> Any:
        if not self._backend.enabled:
            return await self._load_async(args, kwargs)
        cache = CLIENTS.async_cache(self._backend._config, self._backend._cache_options, self._near)
        return await cache.fetch(
            self._request(args, kwargs), functools.partial(self._load_async, args, kwargs)
        )

    def key(self, *args: P.args, **kwargs: P.kwargs) -> str:
        """Return the key for these arguments, as the cache's other methods expect it."""
        return self._site.key(self._bound + args, kwargs).removeprefix(self._backend._values.tag_prefix)

    def invalidate(self, *args: P.args, **kwargs: P.kwargs) -> None:
        """Delete the cached result for these arguments. A result that is being computed is not stored."""
        backend, name = self._backend, self._backend.make_key(self.key(*args, **kwargs))
        backend._run(name, backend._values.delete([name]), [], backend._suppressed_deletion([name]))

    async def ainvalidate(self, *args: P.args, **kwargs: P.kwargs) -> None:
        """Async version of :meth:`invalidate`."""
        backend, name = self._backend, self._backend.make_key(self.key(*args, **kwargs))
        await backend._arun(name, backend._values.delete([name]), [], backend._suppressed_deletion([name]))

    def clear(self) -> int:
        """Delete the cached results for all arguments, and return their number. See :meth:`Cached.clear`.

        Raises:
            UsageError: the key template starts with a placeholder, or KEY_FUNCTION hashes keys.
        """
        deletion = self._site.start_deletion(*self._backend._key_affixes(None))
        try:
            deleted = self._backend._run_deletion(deletion)
        finally:
            drop_all_copies()
        self._backend._check_no_hashed_keys(None)
        return deleted

    async def aclear(self) -> int:
        """Async version of :meth:`clear`."""
        deletion = self._site.start_deletion(*self._backend._key_affixes(None))
        try:
            deleted = await self._backend._arun_deletion(deletion)
        finally:
            drop_all_copies()
        await self._backend._acheck_no_hashed_keys(None)
        return deleted

    @overload
    def __get__(self, instance: None, owner: type) -> Self: ...
    @overload
    def __get__[S, **Q](
        self: DjangoCached[Concatenate[S, Q], R], instance: S, owner: type
    ) -> DjangoCached[Q, R]: ...
    def __get__(self, instance: Any, owner: type) -> Any:
        if instance is None:
            return self
        method = DjangoCached[..., R](self._backend, self._site, self._is_async)
        method._bound = (instance,)
        return method

    def _request(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> CacheRequest:
        key, _ = self._site.identify(args, kwargs)
        # KEY_FUNCTION runs for each call, because it may depend on the request, as with tenants.
        name = self._backend.make_key(key.removeprefix(self._backend._values.tag_prefix))
        return self._site.request_for(args, kwargs, name)

    def _load(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> Any:
        result = self._site.function(*args, **kwargs)
        return _evaluate(result) if self._is_lazy(result) else result

    async def _load_async(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> Any:
        result = await self._site.function(*args, **kwargs)
        return await sync_to_async(_evaluate)(result) if self._is_lazy(result) else result

    def _is_lazy(self, result: object) -> bool:
        """Return whether a result is an unevaluated query. Raises UsageError for a response."""
        if isinstance(result, HttpResponseBase):
            raise _view_error(self._site.function)
        return isinstance(result, (QuerySet, RawQuerySet)) and result._result_cache is None


def _evaluate(query: Any) -> Any:
    """Run a copy of the query. The original may be a global, which would keep its rows forever."""
    evaluated = query.all() if isinstance(query, QuerySet) else query._clone()
    len(evaluated)
    if isinstance(evaluated, RawQuerySet):
        evaluated.query = evaluated.query.clone(evaluated.db)  # without its cursor, which pickle rejects
    return evaluated


def _view_error(function: Callable[..., object]) -> UsageError:
    return UsageError(
        f"cannot cache the view {getattr(function, '__qualname__', function)}, because a response can depend "
        "on the request's method, user and headers; move its queries to a cached function that the view calls"
    )
