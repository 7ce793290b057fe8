"""The parts of a cached function that are common to both clients: keys, tags and introspection support."""

import functools
import inspect
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.counts import FUNCTION_TOTALS, CacheCounters
from pycluster.client.patterns.cache.functions.background import (
    check_background_without_dependencies,
    check_immutable,
)
from pycluster.client.patterns.cache.functions.function_results import FunctionResults
from pycluster.client.patterns.cache.functions.pickling import PicklableFunction
from pycluster.client.patterns.cache.functions.result_deletion import ResultDeletion
from pycluster.client.patterns.cache.guard.guard_filter import GuardCheck, is_guard_id, validate_guard
from pycluster.client.patterns.cache.keys.arguments import TEXT_LENGTH_MAX
from pycluster.client.patterns.cache.keys.call_keys import CallKeys
from pycluster.client.patterns.cache.keys.function_registry import FunctionRegistry
from pycluster.client.patterns.cache.keys.passed_connections import database_names
from pycluster.client.patterns.cache.loading.holders import watch_pools
from pycluster.client.patterns.cache.loading.lookup import CacheRequest, name_of_loader
from pycluster.client.patterns.cache.policy import Policy
from pycluster.client.patterns.cache.tags import Tags
from pycluster.client.patterns.freshness.rows import Dependency, DependencySource, Rows, selections_of
from pycluster.client.patterns.values.annotations import receiver_class
from pycluster.client.patterns.values.serializers import Serializer

MEMOIZED_REQUESTS_MAX: Final = 1_024
"""Maximum number of calls for which a cached function memoizes the key, the tags and the encoded commands."""


class DecoratedFunction(PicklableFunction):
    """Base class of decorated functions."""

    _site: CachedFunction

    @property
    def counts(self) -> CacheCounters:
        """This function's hits and misses in this process."""
        return self._site.counts

    def __repr__(self) -> str:
        return f"<cached function {self.__qualname__}>"


def check_async(function: Callable[..., object]) -> None:
    """Raise UsageError unless ``function`` is a coroutine function, as the async cache requires."""
    _check_kind(function)
    if not inspect.iscoroutinefunction(function):
        if inspect.iscoroutinefunction(inspect.unwrap(function)):
            raise UsageError(
                f"{function} has a decorator that is not async; put `cached` below that decorator"
            )
        raise UsageError(f"{function} is not async; use Cache instead of AsyncCache")


def check_blocking(function: Callable[..., object]) -> None:
    """Raise UsageError if ``function`` is async or a generator, which the blocking cache cannot handle."""
    _check_kind(function)
    if inspect.iscoroutinefunction(function):
        raise UsageError(f"{function} is async; use AsyncCache instead of Cache")


def _check_kind(function: object) -> None:
    if isinstance(function, (classmethod, staticmethod)):
        raise UsageError(f"cannot cache {function}; put `cached` below `@{type(function).__name__}`")
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise UsageError(f"{function} is a generator and cannot be cached; return a list instead")


def copy_function_metadata(decorated: DecoratedFunction, function: Callable[..., Any]) -> None:
    """Copy the metadata of ``function`` to its wrapper, like ``functools.update_wrapper``."""
    functools.update_wrapper(decorated, function)  # type: ignore[arg-type]  # its subclasses can be called
    inner = function
    while isinstance(inner, functools.partial):
        inner = inner.func
    for name in ("__name__", "__qualname__"):
        if name not in vars(decorated):  # a callable object has no name of its own
            setattr(decorated, name, getattr(inner, name, type(inner).__qualname__))


class CachedFunction:
    """The cache configuration of one decorated function.

    Args:
        function: The function, which serves as the loader.
        key: The key template, or None.
        tags: The tag templates.
        prefix: The cache's key prefix.
        policy: The expiry and refresh policy.
        registry: The registry of the cache's functions, used to detect key collisions.
        serializer: The cache's serializer.
        guard: The penetration guard, whose ID is a template, or None.
        depends: The database rows that the results depend on. Their values may be templates. A database
            selects automatic dependencies.
        ignore: The parameters and captured variables to leave out of the key.
        supplied: The parameters that the function's decorators supply, or None if they are not declared.
    """

    def __init__(
        self,
        function: Callable[..., Any],
        key: str | None,
        tags: Sequence[str],
        prefix: str,
        policy: Policy,
        registry: FunctionRegistry,
        serializer: Serializer,
        guard: GuardCheck | None = None,
        depends: Iterable[Rows] | DependencySource = (),
        ignore: Sequence[str] = (),
        supplied: Sequence[str] | None = None,
    ) -> None:
        watch_pools()
        self.function, self._name = function, name_of_loader(function)
        self._keys = CallKeys(function, key, tags, prefix, registry, ignore, supplied)
        self.identify = self._keys.identify
        """Builds the cache key and the variant of a call."""
        self.key = self._keys.key
        """Builds the key that ``invalidate`` deletes."""
        self._prefix, self._policy = prefix, policy
        self.counts = FUNCTION_TOTALS.add(self, _module_of(function), self._name)
        self.results = FunctionResults(function, serializer, policy)
        self._requests: dict[tuple[Any, ...], CacheRequest] = {}
        self._untagged = None if tags else Tags(prefix, ())
        self._guard = guard
        self._source = depends if isinstance(depends, DependencySource) else None
        self.selections = [
            (tracker, selection, [self._keys.value_getter(one.value) for one in selection.conditions])
            for tracker, selection in selections_of(() if isinstance(depends, DependencySource) else depends)
        ]
        self.has_dependencies = bool(self.selections or self._source)
        check_guard_without_dependencies(guard, self.has_dependencies)
        check_background_without_dependencies(policy.background, self.has_dependencies)
        if not self.has_dependencies:
            policy.check_without_dependencies()
        self._schema = None if policy.schema is None else self._keys.schema_getter(policy.schema)
        if self._source is not None:
            self._source._install_hooks()
        if guard is not None:
            validate_guard(guard, policy.absent_errors)
            # The text of another type, such as bytes, may differ from that of the same ID in the filter.
            self._guard_id = self._keys.formatter(guard.id, is_guard_id)

    def request_for(self, args: tuple[Any, ...], kwargs: Mapping[str, Any], key: str = "") -> CacheRequest:
        """Return the cache request for a call. Calls with the same simple arguments share a request.

        ``key``, if given, replaces the key that the arguments produce.
        """
        if self._policy.background:
            check_immutable((*args, *kwargs.values()), self._name)
        memo_key = self._keys.memo_key(args, kwargs)
        passed: tuple[str, ...] = ()
        if self.has_dependencies and (kwargs or memo_key is not args):
            passed = database_names((*args, *kwargs.values()))
        if memo_key is None:
            return self._build_request(args, kwargs, key, passed)
        if passed:
            memo_key = (memo_key, passed)
        codec = self.results.codec or self.results.codec_for(args)
        if self.results.depends_on_receiver and args:
            memo_key = (memo_key, receiver_class(args[0]))
        if key:
            memo_key = (memo_key, key)
        request = self._requests.get(memo_key)
        if request is None or request.results is not codec:
            request = self._build_request(args, kwargs, key, passed)
            if sum([len(one) for one in (*args, *kwargs.values()) if type(one) is str]) <= TEXT_LENGTH_MAX:
                if len(self._requests) >= MEMOIZED_REQUESTS_MAX:
                    self._requests.clear()
                self._requests[memo_key] = request
        return request

    def start_deletion(self, before: str, after: str = "") -> ResultDeletion:
        """Return the deletion of all results, given the cache's text around each key. Raises UsageError."""
        return ResultDeletion(self._keys.pattern, self._keys.fixed_prefix, before, after)

    def _build_request(
        self, args: tuple[Any, ...], kwargs: Mapping[str, Any], key: str, passed: tuple[str, ...]
    ) -> CacheRequest:
        own_key, variant = self.identify(args, kwargs)
        if (pattern := self._keys.pattern) is not None:
            pattern.check(own_key.removeprefix(self._prefix))
        tags = self._untagged
        if tags is None or variant:
            tags = Tags.of(self._prefix, self._keys.tags(args, kwargs), variant)
        guard = self._guard
        if guard is not None:
            id_text = self._guard_id(args, kwargs)
            guard = None if id_text is None else GuardCheck(guard.filter, id_text, guard.error)
        request = CacheRequest(
            key or own_key,
            tags,
            self._policy,
            self.results.codec or self.results.codec_for(args),
            guard,
            loader_name=self._name,
            counts=self.counts,
            passed_databases=passed,
            key_arguments=self._keys.key_arguments(args, kwargs) if self.has_dependencies else (),
        )
        if self.has_dependencies:
            depends = self._source or tuple(
                [
                    Dependency(tracker, selection, tuple([get(args, kwargs) for get in getters]))
                    for tracker, selection, getters in self.selections
                ]
            )
            request.depend_on(depends, None if self._schema is None else self._schema(args, kwargs))
        return request


def _module_of(function: Callable[..., Any]) -> str:
    while isinstance(function, functools.partial):
        function = function.func
    return getattr(function, "__module__", None) or ""


def check_guard_without_dependencies(guard: GuardCheck | None, has_dependencies: bool) -> None:
    """Raise UsageError if there are both: a guard would hide the rows that other programs insert."""
    if guard is not None and has_dependencies:
        raise UsageError(
            "guard cannot be combined with depends, because the follower does not add inserted rows to the "
            "guard; remove the guard, and cache missing rows with absent_ttl"
        )
