"""Different functions never share cache keys. These tests need no server."""

import contextlib
import dataclasses
import functools
import importlib
import logging
import operator
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy
import pandas
import polars
import pydantic
import pytest
import wrapt
from django.utils.safestring import SafeString
from opentelemetry.sdk.trace import TracerProvider

from pycluster.client import Cluster
from pycluster.client.errors import UsageError
from pycluster.client.patterns import Cache
from pycluster.client.patterns.cache.keys.call_keys import CallKeys

cache = Cache(Cluster())


def converter(rate: float) -> Any:
    @cache.cached(ttl=1)
    def convert(amount: int) -> float:
        return amount * rate

    return convert


def logged(function: Callable[[int], int]) -> Callable[[int], int]:
    def wrapper(number: int) -> int:  # without functools.wraps
        return function(number)

    return wrapper


def double(number: int) -> int:
    return 2 * number


def triple(number: int) -> int:
    return 3 * number


def scaled(number: int, factor: int) -> int:
    return number * factor


class Shop:
    def price(self, number: int) -> int:
        return number

    @classmethod
    def name(cls, number: int) -> str:
        return f"{cls.__name__} {number}"


class Market(Shop):
    pass


@pytest.mark.parametrize(
    "functions",
    [
        (converter(150), converter(2)),
        tuple(cache.cached(ttl=1)(one) for one in (lambda n: n + 1, lambda n: n + 2)),
        tuple(cache.cached(ttl=1)(logged(one)) for one in (double, triple)),
        tuple(cache.cached(ttl=1)(functools.partial(scaled, factor=factor)) for factor in (1, 2)),
        tuple(cache.cached(ttl=1)(functools.partial(scaled, factor)) for factor in (1, 2)),
        tuple(cache.cached(ttl=1)(shop.name) for shop in (Shop, Market)),
    ],
    ids=["made", "lambdas", "wrappers", "partial", "partial by position", "class methods"],
)
def test_functions_that_differ_have_different_keys(functions: tuple[Any, Any]) -> None:
    one, other = functions
    assert one.key(10) != other.key(10)
    assert one.key(10) == one.key(10)
    assert repr(one).startswith("<cached function ")


def test_closures_with_equal_values_share_their_keys() -> None:
    assert converter(3).key(10) == converter(3).key(10)
    assert cache.cached(ttl=1)(double).key(1) == f"{__name__}.double:1"
    class_method: Any = cache.cached(ttl=1)(Shop.name)
    assert class_method.key(1) == f"{__name__}.Shop.name:1"


SHOP: Any = Shop()


def closure_over_class(name: str) -> Any:
    class Kind:
        title = name

    return cache.cached(ttl=1)(lambda item: f"{Kind.title} {item}")


def with_default(shop: Shop) -> Any:
    def price(item: int, at: Shop = shop) -> int:
        return at.price(item)

    return cache.cached(ttl=1)(price)


@pytest.mark.parametrize(
    ("make", "names"),
    [
        (lambda: cache.cached(ttl=1)(functools.partial(Shop.price, Shop())), "depends on argument 0,"),
        (lambda: cache.cached(ttl=1)(logged(Shop().price)), "depends on function.self,"),
        (lambda: cache.cached(ttl=1)(logged({1: SHOP}.__getitem__)), "depends on function.self,"),
        (lambda: cache.cached(ttl=1)(Shop().price), "is bound to an object"),
    ],
)
def test_function_that_depends_on_an_object_needs_an_explicit_key(
    make: Callable[[], Any], names: str
) -> None:
    """This applies even to the first such function, because each process may have a different object."""
    with pytest.raises(UsageError, match=names):
        make()


def test_call_that_uses_an_object_as_a_default_needs_an_explicit_key() -> None:
    bound = cache.cached(ttl=1)(functools.partial(scaled, factor=SHOP))
    for function, name in ((with_default(Shop()), "at"), (bound, "factor")):
        with pytest.raises(UsageError, match=f"from {name}, because a value of type Shop"):
            function(1)


def test_closure_over_an_object_needs_a_key_or_ignore() -> None:
    """A typical case is a connection used by the functions that `create_app()` defines."""
    fresh = Cache(Cluster(), prefix="around:")

    def make(shop: Any, **options: Any) -> Any:
        return fresh.cached(ttl=1, **options)(lambda item: shop.price(item))

    with pytest.raises(UsageError, match=r"depends on shop,.*; pass an explicit key, such as key=f"):
        make(SHOP)
    with pytest.raises(UsageError, match="depends on Kind,"):
        closure_over_class("a")
    assert make(SHOP, key="price:{item}").key(1) == "around:price:1"
    assert make(SHOP, ignore=["shop"]).key(1) == make(Shop(), ignore=["shop"]).key(1)


def test_closure_may_capture_a_logger() -> None:
    def make(log: Any) -> Any:
        return cache.cached(ttl=1)(lambda item: log.info(item))

    assert make(logging.getLogger("a")).key(1) == make(logging.LoggerAdapter(logging.getLogger("b"))).key(1)


def test_captured_value_object_is_part_of_the_variant() -> None:
    def identify(root: Path) -> tuple[str, bytes]:
        return CallKeys(lambda name: root / name, None, ()).identify(("a",), {})

    one, same, other = (identify(Path(root)) for root in ("/a", "/a", "/b"))
    assert one == same != other
    assert one[0] == other[0]


@dataclasses.dataclass(frozen=True)
class Settings:
    factor: int


def test_captured_dataclasses_are_distinguished_by_their_fields() -> None:
    def make(settings: Settings) -> Any:
        return cache.cached(ttl=1)(lambda n: settings.factor * n)

    one, same, other = (make(Settings(factor)).key(1) for factor in (1, 1, 2))
    assert one == same != other


def test_captured_state_outside_the_name_is_part_of_the_variant() -> None:
    @dataclasses.dataclass(eq=False, frozen=True)
    class Scaler:
        factor: dataclasses.InitVar[Any]

        def __post_init__(self, factor: Any) -> None:
            object.__setattr__(self, "hidden", factor)

    def by_attribute(factor: Any) -> Any:
        scaler: Any = Scaler(factor)
        return lambda number: scaler.hidden * number

    def by_default(factor: Any) -> Any:
        def scale(number: int, factor: int = factor) -> int:
            return number * factor

        return logged(scale)

    for make in (by_attribute, by_default):
        one, same, other = (CallKeys(make(factor), None, ()).identify((1,), {}) for factor in (1, 1, 2))
        assert one == same != other
        with pytest.raises(UsageError, match="cannot be part of a cache key"):
            CallKeys(make(SHOP), None, ())


def test_closure_may_capture_itself() -> None:
    def factorial(number: int) -> int:
        return number * factorial(number - 1) if number else 1

    assert CallKeys(factorial, None, ()).key((3,), {}).endswith(".factorial]:3")


def test_different_functions_with_the_same_name_are_rejected() -> None:
    def make(kind: str) -> Any:
        if kind == "a":

            def get(number: int) -> str:
                return "a"
        else:

            def get(number: int) -> str:
                return "b"

        return cache.cached(ttl=1)(get)

    make("a")
    with pytest.raises(UsageError, match="differ in their code"):
        make("b")


def test_str_subclass_has_the_same_key_as_str() -> None:
    named: Any = cache.cached(ttl=1)(double)
    assert named.key(SafeString("a")) == named.key("a")


def multiplied(factor: int) -> Callable[[Callable[[int], int]], Any]:
    def decorate(function: Callable[[int], int]) -> Any:
        @functools.wraps(function)
        def wrapper(number: int) -> int:
            return factor * function(number)

        return wrapper

    return decorate


def test_same_function_with_different_decorators_needs_an_explicit_key() -> None:
    """`functools.wraps` gives each wrapper the same name, so they would share results."""
    fresh = Cache(Cluster())
    twice: Any = fresh.cached(ttl=1, supplied=[])(multiplied(2)(double))
    assert twice.key(1) == f"{__name__}.double:1"
    fresh.cached(ttl=1, supplied=[])(multiplied(2)(double))
    for other in (multiplied(3)(double), double):
        with pytest.raises(UsageError, match="differ in their decorators; give each an explicit key"):
            fresh.cached(ttl=1, supplied=[])(other)
    fresh.cached(ttl=1, supplied=[])(multiplied(3)(triple))
    fresh.cached(ttl=1, key="three:{number}", supplied=[])(multiplied(3)(double))


def test_wrapper_that_a_factory_puts_around_a_top_level_function_counts_as_a_closure() -> None:
    def identify(factor: Any) -> tuple[str, bytes]:
        return CallKeys(multiplied(factor)(double), None, (), supplied=[]).identify((1,), {})

    one, same, other = map(identify, (2, 2, 3))
    assert one == same != other
    assert one[0] == other[0] == f"{__name__}.double:1"
    with pytest.raises(UsageError, match="depends on factor,"):
        identify(SHOP)


def test_attribute_of_a_wrapper_is_part_of_the_variant() -> None:
    def identify(rate: Any) -> tuple[str, bytes]:
        wrapper: Any = multiplied(1)(lambda number: number)
        wrapper.rate = rate
        return CallKeys(wrapper, None, (), supplied=[]).identify((1,), {})

    assert identify(1) == identify(1) != identify(2)
    for rate in (list[int](), SHOP):
        with pytest.raises(UsageError, match="depends on rate,"):
            identify(rate)


def test_factory_may_use_common_decorators_and_equal_settings() -> None:
    fresh, lock, errors = Cache(Cluster()), threading.Lock(), (OSError, KeyError)

    def make(settings: Limits, label: str) -> Any:
        @fresh.cached(1, supplied=[])
        @labelled(label=label)
        @pydantic.validate_call
        def price(number: int) -> Any:
            with lock, contextlib.suppress(*errors):
                return number * settings.rate

        return price

    one = identity(make(Limits(rate=1), "a"))
    assert one == identity(make(Limits(rate=1), "a"))
    for rate, label in ((1, "b"), (2, "a")):
        fresh = Cache(Cluster())
        assert one != identity(make(Limits(rate=rate), label))


class Limits(pydantic.BaseModel, frozen=True):
    rate: int


@contextlib.contextmanager
def labelled(label: str) -> Any:
    yield


def test_duplicate_function_names_are_allowed_only_on_module_reload(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Web frameworks allow two views with the same name on different routes."""
    view = "@cache.cached(ttl=1)\ndef view(number: int) -> int:\n    return number\n"
    source = tmp_path / "views_of_a_test.py"
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr("sys.dont_write_bytecode", True)
    source.write_text(f"from {__name__} import cache\n{view}")
    views = importlib.import_module(source.stem)
    source.write_text(f"from {__name__} import cache\n\n\n{view}")
    importlib.reload(views)
    source.write_text(f"from {__name__} import cache\n\n\n{view}{view}")
    with pytest.raises(UsageError, match=r"views_of_a_test\.view but differ in their code"):
        importlib.reload(views)


def test_edited_main_script_can_be_run_again() -> None:
    """Streamlit reruns scripts this way, with a cache created by another module."""
    view = "def view(number):\n    return number\n"
    for source in (view, f"\n{view}"):
        names: dict[str, Any] = {"__name__": "__main__"}
        exec(compile(source, "script.py", "exec"), names)
        cache.cached(ttl=1)(names["view"])


def test_functions_of_different_scripts_share_keys_but_not_results() -> None:
    """The key stays the same as in earlier releases, whose clients must be able to invalidate it."""

    def identify(path: str, result: str) -> tuple[str, bytes]:
        names: dict[str, Any] = {"__name__": "__main__", "__file__": path}
        exec(compile(f"def load(number):\n    return {result}\n", path, "exec"), names)
        return CallKeys(names["load"], None, ()).identify((1,), {})

    users = identify("/srv/users.py", "TABLE[number]")
    assert users == identify("/opt/users.py", "TABLE[number]")
    for other in (identify("/srv/orders.py", "TABLE[number]"), identify("/opt/users.py", "-number")):
        assert other[0] == users[0] == "__main__.load:1"
        assert other[1] != users[1]


def identity(cached: Any) -> tuple[str, bytes]:
    request = cached._site.request_for((1,), {})
    assert cached._site.identify((1,), {}) == (request.key, request.tags.variant)
    return request.key, request.tags.variant


def with_late_helper(rate: Any, **options: Any) -> Any:
    @Cache(Cluster()).cached(1, **options)
    def price(number: int) -> Any:
        return tax(number)

    def tax(number: int) -> Any:
        return price(number - 1) if number else rate

    return price


def test_variable_that_is_assigned_after_decoration_is_part_of_the_variant() -> None:
    one, same, other = (identity(with_late_helper(rate)) for rate in (1, 1, 2))
    assert one == same != other
    assert one[0] == other[0] == f"{__name__}.with_late_helper.<locals>.price:1"


def test_object_that_is_assigned_after_decoration_needs_a_key_or_ignore() -> None:
    price = with_late_helper(SHOP)
    for _ in range(2):
        with pytest.raises(UsageError, match=r"depends on tax\.rate,"):
            price(1)
    for options in ({"ignore": ["rate"]}, {"key": "price:{number}"}):
        assert identity(with_late_helper(SHOP, **options)) == identity(with_late_helper(Shop(), **options))


def test_call_after_a_variable_was_rebound_raises_unless_it_is_ignored() -> None:
    rate, calls = 1, 0

    def price(number: int) -> int:
        nonlocal calls
        calls += 1
        return number * rate

    cached, ignoring = (Cache(Cluster()).cached(1, ignore=names)(price) for names in ([], ["calls"]))
    first = identity(ignoring)
    price(1)
    assert identity(ignoring) == first
    with pytest.raises(UsageError, match=r'calls, which was rebound; .* ignore=\["calls"\]'):
        cached(1)
    rate = 2
    with pytest.raises(UsageError, match=r'rate, which was rebound; .* ignore=\["calls", "rate"\]'):
        ignoring(1)


def test_variable_that_was_assigned_after_decoration_may_not_be_rebound() -> None:
    cached = Cache(Cluster()).cached(1)(lambda number: number * rate)
    rate = 1
    identity(cached)
    rate = 2
    with pytest.raises(UsageError, match="rate, which was rebound"):
        cached(1)


def capturing(value: Any) -> Callable[[int], Any]:
    return lambda number: value


@pytest.mark.parametrize(
    "value",
    [
        *([], {}, set(), {"rate": 1}, bytearray(), ([],), frozendict(a=[]), Settings([])),  # type: ignore[arg-type]
        *(dataclasses.make_dataclass("Open", ["rate"])(1), pydantic.create_model("Open")()),
        *(numpy.zeros(1), pandas.DataFrame({"a": [1]}), polars.Series([1])),
        *(capturing([]), functools.partial(scaled, [1]), {"rate": 1}.get),  # type: ignore[arg-type]
    ],
    ids=lambda value: type(value).__name__,
)
def test_captured_mutable_value_needs_a_key_or_ignore(value: Any) -> None:
    with pytest.raises(UsageError, match=r"depends on value.* key=f.* ignore=\["):
        CallKeys(capturing(value), None, ())
    with pytest.raises(UsageError, match=r"depends on tax\.rate"):
        with_late_helper(value)(1)
    assert CallKeys(capturing(value), None, (), ignore=["value"]).key((1,), {}).endswith(":1")
    assert CallKeys(capturing(value), "k:{number}", ()).key((1,), {}) == "k:1"


@pytest.mark.parametrize(
    "value",
    [
        *((), frozenset("a"), frozendict(a=(1,)), Path("a"), Settings(1), Limits(rate=1), numpy.int8(1)),
        *(pandas.Timestamp(0), pydantic.HttpUrl("https://example.org"), pydantic.SecretStr("a")),
        *(functools, Shop, double, len, capturing(1), functools.cache(double), threading.Lock()),
    ],
    ids=lambda value: type(value).__name__,
)
def test_default_key_accepts_a_captured_constant(value: Any) -> None:
    assert CallKeys(capturing(value), None, ()).key((1,), {}).endswith(":1")


def test_compiled_closure_needs_a_key() -> None:
    class Compiled(staticmethod[..., Any]):
        """Has a ``__call__`` in C, as Cython's functions do."""

    closure = operator.itemgetter(1)
    for function in (closure, Compiled(capturing(1))):
        with pytest.raises(UsageError, match="depends on value"):
            CallKeys(capturing(function), None, ())


class Scale:
    def __init__(self, function: Any, factor: Any) -> None:
        functools.update_wrapper(self, function)
        self.function, self.factor = function, factor

    def __call__(self, number: int) -> Any:
        return self.function(number) * self.factor


def scale_with_wrapt(function: Any, factor: Any) -> Any:
    return wrapt.FunctionWrapper(function, lambda wrapped, _, args, kwargs: wrapped(*args, **kwargs) * factor)


@pytest.mark.parametrize("scale", [Scale, scale_with_wrapt, lambda *args: multiplied(1)(Scale(*args))])
def test_state_of_a_decorator_object_is_part_of_the_variant(scale: Any) -> None:
    def nested(number: int) -> int:
        return number

    for function in (double, nested):
        one, same, other = (
            identity(Cache(Cluster()).cached(1, supplied=[])(scale(function, n))) for n in (1, 1, 2)
        )
        assert one == same != other
        assert one[0] == other[0]
        for factor in (SHOP, list[int]()):
            with pytest.raises(UsageError, match=r"depends on \S*factor,"):
                Cache(Cluster()).cached(1, supplied=[])(scale(function, factor))


def test_decorator_in_the_definition_of_a_top_level_function_may_hold_any_object() -> None:
    names: dict[str, Any] = {"__name__": "app", "cache": cache, "scale": functools.partial(Scale, factor=[])}
    exec("@cache.cached(1, supplied=[])\n@scale\ndef load(number): ...", names)
    assert names["load"].key(1) == "app.load:1"


def test_tracer_of_a_decorator_is_not_part_of_the_key() -> None:
    fresh = Cache(Cluster())

    def make() -> Any:
        @fresh.cached(1, tags=["{number}"])
        @TracerProvider(shutdown_on_exit=False).get_tracer("shop").start_as_current_span("price")
        def price(number: int, page: int = 1) -> int:
            return number

        return price

    assert identity(make()) == identity(make())
