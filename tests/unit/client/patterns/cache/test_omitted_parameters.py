"""Keys of functions whose wrappers change the arguments, or whose callers skip an omitted parameter."""

import contextlib
import functools
import inspect
import itertools
import operator
from collections.abc import Callable
from typing import Any

import pytest
import wrapt
from sqlalchemy.orm import Session

from pycluster.client import Cluster
from pycluster.client.errors import UsageError
from pycluster.client.patterns import Cache
from pycluster.client.patterns.cache.call_keys import CallKeys
from pycluster.client.patterns.cache.wrappers import Positions, positions_of

SESSION = Session()


def orders(session: Any, tenant: int, page: int = 1, size: int = 2) -> tuple[int, ...]:
    return tenant, page, size


def items(tenant: int, page: int = 1) -> tuple[int, ...]:
    return tenant, page


def forwarding(function: Any) -> Any:
    @functools.wraps(function)
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        with contextlib.suppress(OSError):
            return function(*args, **kwargs)
        raise OSError(function.__name__)

    return wrapper


def delegating(function: Any) -> Any:
    return functools.wraps(function)(lambda *args, **kwargs: operator.call(function, *args, **kwargs))


def injecting(function: Any) -> Any:
    return functools.wraps(function)(lambda *args, **kwargs: function(SESSION, *args, **kwargs))


def injecting_indirectly(function: Any) -> Any:
    return functools.wraps(function)(lambda *a, **k: operator.call(function, SESSION, *a, **k))


def injecting_by_name(function: Any) -> Any:
    return functools.wraps(function)(lambda tenant, page=1: function(SESSION, tenant, page))


def injecting_keyword(function: Any) -> Any:
    return functools.wraps(function)(lambda *args, **kwargs: function(*args, session=SESSION, **kwargs))


def removing(function: Any) -> Any:
    return functools.wraps(function)(lambda *args, **kwargs: function(*args[1:], **kwargs))


def removing_indirectly(function: Any) -> Any:
    return functools.wraps(function)(lambda *a, **k: operator.call(function, *a[1:], **k))


def unpacking(function: Any) -> Any:
    @functools.wraps(function)
    def wrapper(*args: Any) -> Any:
        _, *args = args  # type: ignore[assignment]
        return function(*args)

    return wrapper


def binding(function: Any) -> Any:
    @functools.wraps(function)
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        bound = inspect.signature(function).bind(*args, **kwargs)
        return function(*bound.args, **bound.kwargs) if bound.kwargs else function(**bound.arguments)

    return wrapper


@contextlib.contextmanager
def atomic() -> Any:
    yield


@pytest.mark.parametrize(
    ("decorate", "positions"),
    [
        (forwarding, Positions.KEPT),
        (atomic(), Positions.KEPT),
        (delegating, Positions.UNKNOWN),
        (functools.cache, Positions.KEPT),
        (injecting_keyword, Positions.EXTENDED),
        (injecting, Positions.SHIFTED),
        (injecting_by_name, Positions.SHIFTED),
        (removing, Positions.SHIFTED),
        (unpacking, Positions.SHIFTED),
        (lambda function: functools.wraps(function)(functools.partial(function, SESSION)), Positions.SHIFTED),
        (binding, Positions.UNKNOWN),
    ],
)
def test_wrapper_is_classified_by_its_code(decorate: Any, positions: Positions) -> None:
    assert positions_of(decorate(orders)) is positions_of(forwarding(decorate(orders))) is positions


@pytest.mark.parametrize(
    ("function", "options"),
    [
        *itertools.product(
            [decorate(orders) for decorate in (injecting, injecting_indirectly, injecting_by_name)],
            [{"ignore": ["session"]}, {"key": "{tenant}:{page}:{size}"}],
        ),
        (injecting_indirectly(orders), {}),
        *itertools.product([removing(items), removing_indirectly(items)], [{}, {"key": "{tenant}:{page}"}]),
    ],
)
def test_calls_through_a_shifting_wrapper_never_share_a_result(function: Any, options: Any) -> None:
    site, results = Cache(Cluster()).cached(1, **options)(function)._site, dict[Any, Any]()
    for args in (call for count in (1, 2, 3) for call in itertools.product((1, 2, 3), repeat=count)):
        with contextlib.suppress(UsageError, TypeError):
            result, request = function(*args), site.request_for(args, {})
            assert results.setdefault((request.key, request.tags.variant), result) == result
            assert site.identify(args, {}) == (request.key, request.tags.variant)


def test_argument_that_a_wrapper_may_shift_out_of_the_key_changes_the_variant() -> None:
    keys = CallKeys(removing_indirectly(items), "{tenant}", ())
    assert keys.identify((1, 7), {}) != keys.identify((1, 8), {})


@pytest.mark.parametrize("decorate", [injecting, injecting_indirectly, injecting_by_name])
@pytest.mark.parametrize("options", [{"ignore": ["session"]}, {"template": "{tenant}:{page}"}])
def test_injected_session_requires_keyword_arguments(decorate: Any, options: Any) -> None:
    keys, plain = (
        CallKeys(one, **{"template": None, "tags": (), **options}) for one in (decorate(orders), orders)
    )
    for args in ((7, 1), (object(), 1), (None, 1)):
        with pytest.raises(UsageError, match="by keyword"):
            keys.identify(args, {})
    assert keys.identify((), {"tenant": 7}) == plain.identify((SESSION, 7), {})


@pytest.mark.parametrize("decorate", [injecting, injecting_indirectly])
def test_tags_are_not_filled_from_shifted_arguments(decorate: Any) -> None:
    def typed(session: Session, tenant: int, page: int = 1) -> None: ...

    with pytest.raises(UsageError, match="by keyword"):
        CallKeys(decorate(typed), None, ["tenant:{tenant}"], ignore=["session"]).identify((7, 1), {})


def test_session_that_is_injected_by_keyword_may_be_missing() -> None:
    def load(tenant: int, session: Session) -> None: ...

    assert CallKeys(injecting_keyword(load), "t:{tenant}", ()).identify((7,), {}) == ("t:7", b"")


def test_declared_signature_is_trusted() -> None:
    wrapper = injecting(orders)
    wrapper.__signature__ = inspect.signature(items)
    assert CallKeys(wrapper, "{tenant}:{page}", ()).identify((7, 2), {}) == ("7:2", b"")


@pytest.mark.parametrize("decorate", [forwarding, atomic(), delegating])
def test_forwarding_wrapper_changes_neither_key_nor_variant(decorate: Any) -> None:
    def traced(self: Any, trace: str, tenant: int, page: int = 1) -> None: ...

    calls: list[tuple[Callable[..., Any], tuple[Any, ...]]] = [
        (orders, (SESSION, 7)),
        (items, (7,)),
        (traced, (object(), "abc", 7, 2)),
        (traced, (object(), "abc", 7)),
    ]
    for function, args in calls:
        keys, plain = (CallKeys(one, "{tenant}:{page}", ()) for one in (decorate(function), function))
        assert keys.identify(args, {}) == plain.identify(args, {})


@pytest.mark.parametrize("options", [{"ignore": ["session"]}, {"key": "{tenant}:{page}"}])
def test_invalidation_finds_the_intended_key_or_raises(options: Any) -> None:
    cached: Any = Cache(Cluster()).cached(1, **options)(orders)
    key = cached._site.identify((SESSION, 7), {})[0]
    assert cached.key(tenant=7, page=1) == cached.key(7, tenant=7) == key
    assert {cached.key(session, 7, 1) for session in (SESSION, None, object())} == {key}
    for method in (cached.key, cached.invalidate, cached.refresh):
        with pytest.raises(UsageError, match="is session, which its key omits"):
            method(7, 1)
    with pytest.raises(TypeError, match="tenant"):
        cached.key(page=1)
    with pytest.raises(TypeError, match="session"):
        cached(tenant=7)


@pytest.mark.parametrize("decorate", [injecting_indirectly, removing_indirectly])
def test_tags_and_dependencies_refuse_arguments_that_a_helper_may_shift(decorate: Any) -> None:
    def load(user: Any, tenant: int, page: int = 1) -> None: ...

    tagged, dependent = CallKeys(decorate(load), None, ["{tenant}"]), CallKeys(decorate(load), None, ())
    dependent.value_getter("{tenant}")
    for keys, args in itertools.product((tagged, dependent), [(7, 1), (7, 1, 2)]):
        with pytest.raises(UsageError, match="by keyword"):
            keys.memo_key(args, {})
    assert tagged.tags((), {"tenant": 7, "user": 1}) == ("7",)


def test_tags_accept_arguments_that_cannot_have_shifted() -> None:
    def typed(tenant: int, language: str = "en") -> None: ...

    def required(tenant: Any) -> None: ...

    def trailing(tenant: Any, session: Any = None) -> None: ...

    proxied = wrapt.FunctionWrapper(items, lambda wrapped, _, args, kwargs: wrapped(*args, **kwargs))
    for function in (delegating(typed), delegating(required), injecting_keyword(trailing), proxied):
        assert CallKeys(function, "{tenant}", ["{tenant}"]).identify((7,), {})[0] == "7"


def test_omitted_argument_that_a_wrapper_may_fill_in_changes_the_variant() -> None:
    def call(*args: Any, **kwargs: Any) -> Any:
        return items(*args, **{"page": 2, **kwargs})

    wrapper = functools.wraps(items)(lambda *args, **kwargs: call(*args, **kwargs))
    keys = CallKeys(wrapper, None, ())
    assert keys.identify((7,), {}) != keys.identify((7,), {"page": 1})


def test_wrapper_with_another_default_is_refused_if_the_key_uses_the_parameter() -> None:
    def setting(*args: Any, **kwargs: Any) -> Any:
        kwargs.setdefault("page", 2)
        return items(*args, **kwargs)

    wrappers: list[Any] = [lambda tenant, page=2: items(tenant, page), lambda t, p=2: items(t, p), setting]
    for wrapper in map(functools.wraps(items), [*wrappers, functools.partial(items, page=2)]):
        for template, tags in ((None, []), ("{tenant}:{page}", []), ("{tenant}", ["{page}"])):
            with pytest.raises(UsageError, match="may supply page; put `cached` below"):
                CallKeys(forwarding(wrapper), template, tags)
        assert CallKeys(wrapper, "{tenant}", ()).key((7,), {}) == "7"
    same = functools.wraps(items)(lambda tenant, page=1: items(tenant, page))
    assert CallKeys(same, "{tenant}:{page}", ()).key((7,), {}) == "7:1"
