"""A key never uses a parameter whose value comes from a wrapper."""

import functools
import operator
import textwrap
from typing import Any

import decorator
import pytest
import wrapt

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.call_keys import CallKeys

HELPERS = """
def inject(keywords): keywords['tenant'] = get()
def inject_all(keywords): keywords.update(get())
def inject_indirectly(keywords): inject(keywords)
def call(function, *args, **kwargs): return function(*args, tenant=get(), **kwargs)
def forward(function, *args, **kwargs): return function(*args, **kwargs)
def describe(keywords):
    keywords = {'tenant': 'hidden'} | keywords
    return str(keywords)
"""


def orders(page: int, tenant: str | None = None) -> None: ...


def wrap(body: str, function: Any = orders, parameters: str = "*a, **k") -> Any:
    """Return a wrapper with this body around ``fn``."""
    names: dict[str, Any] = {"__name__": "app", "NAME": "tenant"}
    exec(HELPERS, names)
    source = f"def wrapper({parameters}):\n{textwrap.indent(body, ' ')}\nreturn wrapper"
    exec(f"def decorate(fn, name, extra):\n{textwrap.indent(source, ' ')}", names)
    return functools.wraps(function)(names["decorate"](function, "tenant", {"tenant": "acme"}))


class Injecting:
    def __init__(self, function: Any) -> None:
        functools.update_wrapper(self, function)
        self.function = function

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        return self.function(*args, tenant="acme", **kwargs)


INJECTING = [
    "return fn(*a, tenant=get(), **k)",
    "return fn(*a, trace=x or y, tenant=get(), **k)",
    "return fn(*[str(x) for x in a], tenant=get(), **k)",
    "return fn(*a, **{'tenant': get(), **k})",
    "return fn(*a, **extra, **k)",
    "return pool.submit(fn, *a, tenant=get(), **k).result()",
    "return run(lambda: fn(*a, tenant=get(), **k))",
    "with get() as t:\n return fn(*a, tenant=t, **k)",
    "return call(fn, *a, **k)",
    "more = {'tenant': get()}\nreturn fn(*a, **more, **k)",
    *(
        f"{statement}\nreturn fn(*a, **k)"
        for statement in (
            *("k['tenant'] = get()", "k[name] = get()", "k[NAME] = k.get(NAME) or get()"),
            *("k.setdefault('tenant', get())", "k.update(tenant=get())", "k |= {'tenant': get()}"),
            *("k = dict(k, tenant=get())", "if 'tenant' not in k:\n k['tenant'] = get()"),
        )
    ),
]


@pytest.mark.parametrize(
    "function",
    [
        *map(wrap, INJECTING),
        wrap("inject(k)\nreturn fn(*a, **k)"),
        wrap("inject_indirectly(k)\nreturn fn(*a, **k)"),
        wrap("return fn(*a, get(), **k)"),
        wrap("b = bind(*a, **k)\nb.arguments['tenant'] = get()\nreturn fn(*b.args, **b.kwargs)"),
        wrap("return fn(page, tenant=get())", parameters="page"),
        wrap("return fn(page, tenant=tenant or get())", parameters="page, tenant=None"),
        wrap("if tenant is None:\n tenant = get()\nreturn fn(page, tenant)", parameters="page, tenant=None"),
        wrap("return fn(get(), *a, **k)", lambda tenant, page=1: None),
        wrap("return fn(get(), page)", lambda tenant, page: None, "page"),
        Injecting(orders),
        decorator.decorate(orders, lambda function, page, tenant: function(page, tenant or str(page))),
        wrapt.FunctionWrapper(orders, lambda wrapped, _, a, k: wrapped(*a, tenant="acme", **k)),
    ],
    ids=lambda _: "",
)
def test_supplied_parameter_is_refused_unless_the_key_omits_it(function: Any) -> None:
    for template, tags in ((None, []), ("{tenant}:{page}", []), ("{page}", ["{tenant}"])):
        with pytest.raises(UsageError, match="may supply tenant; put `cached` below"):
            CallKeys(function, template, tags)
    keys = CallKeys(function, None, (), ignore=["tenant"])
    assert keys.identify((), {"page": 7})[0].endswith(":7")
    with pytest.raises(UsageError, match="may supply tenant"):
        keys.value_getter("{tenant}")


@pytest.mark.parametrize(
    "body",
    [
        "return fn(*a, **k, **get())",
        "return fn(**get())",
        "return fn(*a, **{**k, **request.context})",
        "return fn(*a, **(get() | k))",
        "more = get('x')\nreturn fn(*a, **more, **k)",
        "more = {one: get() for one in NAMES}\nreturn fn(*a, **more, **k)",
        *(
            f"{statement}\nreturn fn(*a, **k)"
            for statement in (
                *("k.update(get())", "k.update(**get())", "k |= get()", "k = fill(k)", "inject_all(k)"),
                *("k[options.name] = get()", "k.setdefault(get(), 1)", "k = dict(k, **get())"),
                "for key, value in get().items():\n k[key] = value",
            )
        ),
    ],
)
def test_wrapper_with_computed_keywords_may_supply_any_parameter(body: str) -> None:
    with pytest.raises(UsageError, match="may supply page and tenant; put `cached` below"):
        CallKeys(wrap(body), None, ())


@pytest.mark.parametrize("body", INJECTING)
def test_keyword_that_is_supplied_to_variadic_keywords_is_refused(body: str) -> None:
    with pytest.raises(UsageError, match="may supply options"):
        CallKeys(wrap(body, lambda page, **options: None), None, ())


@pytest.mark.parametrize("body", INJECTING)
def test_ignored_parameter_that_is_supplied_needs_no_default(body: str) -> None:
    keys = CallKeys(wrap(body, lambda page, tenant: None), None, (), ignore=["tenant"])
    assert keys.identify((), {"page": 7})[0].endswith(":7")


@pytest.mark.parametrize(
    "function",
    [
        wrap("log.info('call', tenant=k.get('tenant'), name=fn.__name__)\nreturn fn(*a, **k)"),
        wrap("span = {'tenant': k['tenant']}\nspan['page'] = 1\nreturn fn(*a, **k)"),
        wrap("if 'tenant' in k and k['tenant'] and k.get('page'):\n return fn(*a, **k)"),
        wrap("with span('tenant', page=1):\n return fn(*a, **k)"),
        wrap("log.info(describe(k))\nreturn forward(fn, *a, **k)"),
        wrap("k = {name: convert(value) for name, value in k.items()}\nreturn fn(*a, **k)"),
        wrap("return fn(*a, **{name: value for name, value in k.items() if value})"),
        wrap("for name, value in k.items():\n k[name] = convert(value)\nreturn fn(*a, **k)"),
        wrap("copied = dict(k)\ncopied.pop('trace', None)\nreturn fn(*a, **copied)"),
        decorator.decorate(orders, lambda function, *a, **k: function(*a, **k)),
        wrap("k = k.copy()\nreturn fn(*a, **k)"),
        wrap("return fn(page=page, tenant=tenant)", parameters="page, tenant=None"),
        wrap("return fn(first, *a, tenant=tenant, **k)", parameters="first, *a, tenant=None, **k"),
    ],
)
def test_wrapper_may_read_and_pass_on_a_parameter(function: Any) -> None:
    assert CallKeys(function, "{page}:{tenant}", ()).key((), {"page": 7, "tenant": "a"}) == "7:a"


def test_argument_that_other_code_may_supply_is_reported_by_the_call() -> None:
    def load(session: object, page: int) -> None: ...

    wrapper = functools.wraps(load)(lambda *a, **k: operator.call(load, object(), *a, **k))
    with pytest.raises(UsageError, match=r"omits session.*put `cached` below"):
        CallKeys(wrapper, None, ()).identify((), {"page": 1})
