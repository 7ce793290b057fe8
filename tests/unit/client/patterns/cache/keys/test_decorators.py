"""A decorator below `cached` is known to pass arguments on unchanged, or `supplied` declares what it adds."""

import contextlib
import functools
import inspect
from typing import Any

import decorator
import pytest
import wrapt
from asgiref.sync import sync_to_async
from django.db import transaction
from opentelemetry.sdk.trace import TracerProvider

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.errors import UsageError
from pycluster.client.patterns import AsyncCache, Cache
from pycluster.client.patterns.cache.keys.call_keys import CallKeys


def orders(session: Any, tenant: int, page: int = 1) -> None: ...


def items(tenant: int, page: int = 1) -> None: ...


def forwarding(function: Any) -> Any:
    return functools.wraps(function)(without_wraps(function))


def without_wraps(function: Any) -> Any:
    return lambda *args, **kwargs: function(*args, **kwargs)


def with_signature(function: Any) -> Any:
    wrapper = forwarding(function)
    wrapper.__signature__ = inspect.signature(items)
    return wrapper


class Forwarding:
    def __init__(self, function: Any) -> None:
        functools.update_wrapper(self, function)
        self.function = function

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        return self.function(*args, **kwargs)


@contextlib.contextmanager
def timed() -> Any:
    yield


@pytest.mark.parametrize(
    "decorate",
    [
        *(forwarding, without_wraps, with_signature, Forwarding),
        lambda function: timed()(forwarding(function)),
        lambda function: functools.partial(forwarding(function), page=2),
        lambda function: functools.wraps(function)(functools.partial(function, page=2)),
        lambda function: decorator.decorate(function, lambda inner, *a, **k: inner(*a, **k)),
        lambda function: wrapt.FunctionWrapper(function, lambda inner, _, a, k: inner(*a, **k)),
    ],
)
@pytest.mark.parametrize("template", [None, "all"])
def test_unknown_decorator_requires_supplied(decorate: Any, template: str | None) -> None:
    option = "" if template else r' with ignore=\["session"\]'
    with pytest.raises(
        UsageError, match=rf'`cached` below .* supplied=\["session"\]{option}, or supplied=\[\]'
    ):
        CallKeys(decorate(items), template, ())
    assert CallKeys(decorate(items), "all", (), supplied=[]).key((7,), {}) == "all"


@pytest.mark.parametrize(
    "decorate",
    [
        *(timed(), transaction.atomic, functools.cache, sync_to_async, Cache(Cluster()).cached(1)),
        TracerProvider(shutdown_on_exit=False).get_tracer("shop").start_as_current_span("items"),
    ],
    ids=["contextmanager", "atomic", "functools", "asgiref", "cached", "opentelemetry"],
)
def test_known_decorator_needs_no_declaration(decorate: Any) -> None:
    assert CallKeys(decorate(items), "{tenant}:{page}", ()).identify((7,), {}) == ("7:1", b"")


def test_supplied_parameter_must_be_ignored_and_in_no_template() -> None:
    function = forwarding(orders)
    with pytest.raises(UsageError, match=r'put `cached` below .* ignore=\["page", "session"\]'):
        CallKeys(function, None, (), ignore=["page"], supplied=["session"])
    for template, tags in (("{session.id}", []), ("{tenant}", ["{session}"])):
        with pytest.raises(UsageError, match="remove session from the templates"):
            CallKeys(function, template, tags, supplied=["session"])
    with pytest.raises(UsageError, match="remove session from the templates"):
        CallKeys(function, "{tenant}", (), supplied=["session"]).value_getter("{session}")


@pytest.mark.parametrize(
    ("supplied", "message"), [("session", "must be a list"), (["db"], "no such parameter")]
)
def test_invalid_supplied_is_rejected(supplied: Any, message: str) -> None:
    with pytest.raises(UsageError, match=message):
        CallKeys(forwarding(orders), "{tenant}", (), supplied=supplied)


def keyword_only(session: Any, /, tenant: int, *, page: int = 1) -> None: ...


@pytest.mark.parametrize("function", [orders, keyword_only])
@pytest.mark.parametrize("template", [None, "{tenant}:{page}"])
def test_arguments_after_a_supplied_parameter_need_keywords(function: Any, template: str | None) -> None:
    keys = CallKeys(forwarding(function), template, (), ignore=["session"], supplied=["session"])
    key = CallKeys(function, template, (), ignore=["session"]).key((None, 7), {})
    assert keys.identify((), {"tenant": 7})[0] == keys.key((), {"tenant": 7}) == key
    for args in ((7,), (7, 1), (7, 1, 2)):
        for method in (keys.identify, keys.memo_key, keys.key):
            with pytest.raises(UsageError, match="by keyword"):
                method(args, {})
    with pytest.raises(TypeError, match="tenant"):
        keys.identify((), {"page": 2})


def test_arguments_before_a_supplied_parameter_may_be_positional() -> None:
    async def load(tenant: int, session: Any) -> None: ...

    wrapper = inspect.markcoroutinefunction(forwarding(load))
    cached: Any = AsyncCache(AsyncCluster()).cached(1, key="t:{tenant}", supplied=["session"])(wrapper)
    assert cached._site.request_for((7,), {}).key == cached.key(7) == "t:7"


def test_supplied_may_name_a_parameter_that_a_declared_signature_hides() -> None:
    keys = CallKeys(with_signature(orders), None, (), ignore=["session"], supplied=["session"])
    assert keys.key((7, 2), {}) == f"{__name__}.orders:7,2"


def with_tenant(function: Any) -> Any:
    return lambda page: function(7, page)


class WithTenant:
    def __init__(self, function: Any) -> None:
        self.function = function

    def __call__(self, page: int) -> Any:
        return self.function(7, page)


@pytest.mark.parametrize(
    "decorate",
    [
        *(with_tenant, WithTenant, without_wraps),
        lambda function: WithTenant(function).__call__,
        lambda function: lambda page, held=function: held(7, page),
        lambda function: functools.partial(lambda held, page: held(7, page), function),
        lambda function: functools.cache(with_tenant(functools.cache(function))),
    ],
)
@pytest.mark.parametrize("options", [{}, {"key": "all"}, {"supplied": []}])
def test_decorator_that_hides_the_definition_is_refused(decorate: Any, options: dict[str, Any]) -> None:
    def cached(function: Any) -> Any:
        return Cache(Cluster()).cached(1, **options)(function)

    with pytest.raises(UsageError, match=r"invoices, because a decorator hides .* `functools.wraps`"):

        @timed()
        @cached
        @decorate  # type: ignore[untyped-decorator]
        def invoices[T](tenant: T, page: int) -> None: ...


def test_closure_may_capture_a_decorated_helper() -> None:
    @functools.cache
    def helper(page: int) -> int:
        return page

    @Cache(Cluster()).cached(1)
    def first(page: int) -> int:
        return helper(page)

    second = Cache(Cluster()).cached(1)(lambda page: helper(page) + 1)
    assert first.key(2).endswith(".helper]:2")
    assert second.key(2).endswith(".helper]:2")


def test_nested_function_may_be_atomic() -> None:
    @Cache(Cluster()).cached(1)
    @transaction.atomic  # type: ignore[untyped-decorator]
    def total(page: int) -> None: ...

    assert total.key(2).endswith(".total]:2")


@pytest.mark.parametrize("wrap", [functools.cache, functools.partial, Cache(Cluster()).cached(1)])
def test_defaults_of_a_wrapped_helper_identify_a_call(wrap: Any) -> None:
    def identify(site: object) -> tuple[str, bytes]:
        @wrap  # type: ignore[untyped-decorator]
        def settings(site: object = site) -> object:
            return site

        return CallKeys(lambda: settings(), None, ()).identify((), {})

    assert identify("acme") == identify("acme") != identify("globex")
    with pytest.raises(UsageError, match=r"depends on settings\.site"):
        identify(["acme"])
