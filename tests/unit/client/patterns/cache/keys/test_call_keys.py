"""How cache keys are derived from a call's arguments."""

import collections
import dataclasses
import datetime
import enum
import functools
import itertools
from typing import Any

import attrs
import pydantic
import pytest
from django.utils.datastructures import MultiValueDict

from pycluster.client import Cluster
from pycluster.client.errors import UsageError
from pycluster.client.patterns import Cache
from pycluster.client.patterns.cache.keys.call_keys import CallKeys
from pycluster.client.patterns.cache.keys.key_templates import BatchKeys
from pycluster.client.patterns.steps.keys import same_slot_key
from pycluster.client.slots import key_slot


class Colour(enum.Enum):
    RED = 1


class User:
    id = 7


def product(number: int, locale: str = "en", *more: int, flag: bool = False) -> None: ...


def page(user: object) -> None: ...


def key(*args: Any, **kwargs: Any) -> str:
    return CallKeys(product, None, ()).key(args, kwargs)


def test_equivalent_calls_have_the_same_key() -> None:
    assert key(7) == key(7, "en") == key(number=7) == key(locale="en", number=7, flag=False)
    assert key(7).startswith(f"{__name__}.product:7,'en'")


def test_arguments_that_differ_have_different_keys() -> None:
    calls = [
        key(1),
        key("1"),
        key(True),
        key(1, "1"),
        key(1, "en", 1),
        key(1, flag=True),
        key(None),
        key(b"1"),
        key(set()),
        key({}),
        key(collections.OrderedDict(a=1, b=2)),
        key(collections.OrderedDict(b=2, a=1)),
    ]
    assert len(set(calls)) == len(calls)


def test_every_value_of_a_multi_dict_identifies_the_call() -> None:
    groups = ["2"], ["1", "2"], ["2", "1"], ["2", "2"], list[str]()
    values = [kind({"id": group}) for group in groups for kind in (MultiValueDict, dict)]
    assert len({CallKeys(page, None, ()).identify((one,), {}) for one in values}) == len(values)
    assert key(MultiValueDict({"id": ["2"]})) == key({"id": "2"})


def test_collections_and_standard_library_values_have_stable_keys() -> None:
    keys = CallKeys(page, None, ())
    assert keys.key(({"b": 1, "a": {2, 1}},), {}) == keys.key(({"a": {1, 2}, "b": 1},), {})
    for value in (datetime.date(2026, 1, 2), Colour.RED, [1, (2, 3)]):
        assert keys.key((value,), {})


def test_object_without_a_stable_representation_needs_an_explicit_key() -> None:
    with pytest.raises(UsageError, match=r"value of type User.*key="):
        CallKeys(page, None, ()).key((User(),), {})
    assert CallKeys(page, "page:{user.id}", ()).key((User(),), {}) == "page:7"


@pytest.mark.parametrize("template", ["{a}:{b}:{c}", "{a}{b!s}::{c:>1}", "{a}{{:{b}:{c}"])
def test_template_calls_with_different_arguments_never_share_a_result(template: str) -> None:
    keys = CallKeys(lambda a, b, c: None, template, ())
    calls = list(itertools.product(["x", ":", "x:", ":x", "::", "x:x", "{:"], repeat=3))
    assert len({keys.identify(call, {}) for call in calls}) == len(calls)


def test_template_call_without_separators_in_its_arguments_has_no_variant() -> None:
    assert CallKeys(product, "p:{number}:{locale}", ()).identify((7, "en:GB"), {}) == ("p:7:en:GB", b"")


def test_template_must_not_contain_a_memory_address() -> None:
    keys = CallKeys(page, "page:{user!s}", ())
    for call in (
        lambda: keys.key((User(),), {}),
        lambda: keys.key(([User()],), {}),
        lambda: BatchKeys("", "{!r}", ()).identify(User()),
    ):
        with pytest.raises(UsageError, match="memory address"):
            call()
    assert keys.key(("<User object at 0x1>",), {}) == "page:<User object at 0x1>"


def test_bound_keywords_and_captured_defaults_are_part_of_the_key() -> None:
    def render(number: int, locale: str = "en", **options: str) -> None: ...

    def calling(inner: Any) -> Any:
        return lambda number: inner(number)

    def functions(text: str) -> list[Any]:
        bound = [functools.partial(render, theme=text), functools.partial(render, locale=text)]
        return [*bound, *map(calling, [*bound, lambda number, text=text: text])]

    keys = [CallKeys(function, None, ()).key((1,), {}) for text in "aba" for function in functions(text)]
    assert keys[:5] == keys[10:]
    assert len(set(keys)) == 10


@dataclasses.dataclass(frozen=True)
class FrozenQuery:
    term: Any = None


@attrs.frozen
class AttrsQuery:
    term: Any = None


class ModelQuery(pydantic.BaseModel, extra="allow"):
    term: Any = None


def test_value_objects_are_keyed_by_class_and_fields() -> None:
    def queries() -> list[Any]:
        terms = (
            "secret",
            "other",
            1,
            "1",
            None,
            [FrozenQuery(1)],
            [FrozenQuery(2)],
            {"a": ModelQuery(term=1)},
        )
        with_terms = [kind(term=term) for kind in (FrozenQuery, AttrsQuery, ModelQuery) for term in terms]
        return [*with_terms, ModelQuery(), ModelQuery.model_validate({"page": 2})]

    keys = [key(query) for query in queries()]
    assert keys == [key(query) for query in queries()]
    assert len(set(keys)) == len(keys)
    assert "secret" not in "".join(keys)


def test_value_object_may_be_a_default_argument() -> None:
    everything = FrozenQuery()

    def search(query: FrozenQuery = everything) -> None: ...

    keys = CallKeys(search, None, ())
    assert keys.key((), {}) == keys.key((FrozenQuery(),), {})


def test_objects_that_are_not_identified_by_their_fields_are_refused() -> None:
    by_identity = dataclasses.make_dataclass("ByIdentity", ["term"], frozen=True, eq=False)
    cyclic = FrozenQuery([])
    cyclic.term.append(cyclic)
    for value in (by_identity(1), FrozenQuery(User()), cyclic):
        with pytest.raises(UsageError, match="no exact encoding"):
            key(value)


def test_long_arguments_are_hashed() -> None:
    assert len(key(1, "x" * 10_000)) < 150
    assert key(1, "x" * 10_000) != key(1, "x" * 10_001)


def test_missing_argument_raises_type_error() -> None:
    with pytest.raises(TypeError, match="number"):
        key()


def test_templates_are_checked_when_the_function_is_decorated() -> None:
    with pytest.raises(UsageError, match=r"\{numer\}.*no such parameter"):
        CallKeys(product, "product:{numer}", ())
    with pytest.raises(UsageError, match="must be strings"):
        CallKeys(product, str, ())  # type: ignore[arg-type]
    with pytest.raises(UsageError, match="invalid template"):
        CallKeys(product, "product:{number", ())
    with pytest.raises(UsageError, match=r"use \['all'\]"):
        CallKeys(product, None, "all")


def test_batch_key_template_must_depend_on_the_id() -> None:
    cache = Cache(Cluster("127.0.0.1", 1), enabled=False)
    for template in ("user", "user:{user_id}", "user:{1}", "{}:{}", "{", "user:{{}}"):
        with pytest.raises(UsageError):
            cache.get_or_load_many([1], lambda ids: dict.fromkeys(ids, "ada"), 60, key=template)
    for template in ("{}", "user:{}", "{0}:{0}", "{.real}", "{:03}", "{!r}"):
        assert cache.get_or_load_many([1], lambda ids: dict.fromkeys(ids, 2), 60, key=template) == {1: 2}


def test_method_requires_an_explicit_key() -> None:
    class Shop:
        id = 3

        def name(self) -> None: ...

    with pytest.raises(UsageError, match=r"Shop\.name:\{self.__class__.__qualname__\}:\{self.id\}\""):
        CallKeys(Shop.name, None, ())
    assert CallKeys(Shop.name, "shop:{self.id}", ("all", "shop:{self.id}")).tags((Shop(),), {}) == (
        "all",
        "shop:3",
    )


@pytest.mark.parametrize("name", ["plain", "{tag}x", "{}x", "a}b", "{a", "x{t}y{u}", "", "{}{a}", "ü"])
def test_same_slot_key_hashes_to_the_slot_of_the_original(name: str) -> None:
    other = same_slot_key(name, ":suffix")
    assert other != name
    assert key_slot(other.encode()) == key_slot(name.encode())


def test_functions_that_share_a_key_are_refused() -> None:
    cache = Cache(Cluster("127.0.0.1", 1), prefix="shared:")

    class Account:
        id = 7

        @cache.cached(ttl=60, key="account:{self.id}")
        def name(self) -> str:
            return "ada"

        @cache.cached(ttl=60, key="orders:{self.id}")
        def orders(self) -> list[int]:
            return []

        def mail(self) -> str:
            return "ada@example.org"

    with pytest.raises(UsageError, match=r"Account\.name and .*Account\.mail would return each other's"):
        cache.cached(ttl=60, key="account:{self.id}")(Account.mail)
    cache.cached(ttl=60, key="account:{self.id}")(vars(Account)["name"].__wrapped__)


make_enum: Any = enum.Enum
OtherColour = make_enum("Colour", {"RED": 1}, module="paint")
Point = collections.namedtuple("Point", "x y")


@pytest.mark.parametrize(
    "values",
    [
        ([1, 2], (1, 2), Point(1, 2)),
        ([[1], [1]], [(1,), [1]], [[1], (1,)]),
        (Colour.RED, OtherColour.RED),
        ({Colour.RED}, {OtherColour.RED}),
        ({Colour.RED: []}, {OtherColour.RED: []}, {Colour.RED: ()}),
        (FrozenQuery([1]), FrozenQuery((1,))),
    ],
)
def test_types_that_share_a_key_have_different_variants(values: tuple[Any, ...]) -> None:
    keys, variants = zip(*(CallKeys(page, None, ()).identify((one,), {}) for one in values), strict=True)
    assert (len(set(keys)), len(set(variants))) == (1, len(values))


def test_bound_values_are_part_of_the_variant() -> None:
    first, second = (CallKeys(functools.partial(page, one), None, ()) for one in (Point(1, 2), (1, 2)))
    assert first.key((), {}) == second.key((), {})
    assert first.identify((), {}) != second.identify((), {})


def test_calls_without_tuples_or_enums_have_no_variant() -> None:
    call = CallKeys(product, None, ()).identify(([1, {"a": {2}}], "en", 3, 4), {})
    assert call == (f"{__name__}.product:[1,{{'a':{{2}}}}],'en',[3,4],False", b"")


def test_order_of_a_dict_changes_the_variant_but_not_the_key() -> None:
    one, other = (CallKeys(page, None, ()).identify((dict.fromkeys(order),), {}) for order in ("ab", "ba"))
    assert one[0] == other[0]
    assert one[1] != other[1]


def test_template_refuses_an_object_unless_the_user_chooses_its_str() -> None:
    error = ValueError("a")
    with pytest.raises(UsageError, match=r"name the attributes that identify it$"):
        CallKeys(page, "page:{user}", ()).key((error,), {})
    keys = CallKeys(page, "page:{user!s}", ["tag:{user}"])
    assert (keys.key((error,), {}), keys.tags((error,), {})) == ("page:a", ("tag:a",))


def orders(session: object, user: Any, limit: int = 10, log: object = User()) -> None: ...


def test_ignored_parameters_are_left_out_of_the_key() -> None:
    keys = CallKeys(orders, None, (), ignore=["session", "log"])
    assert (
        keys.key((User(), 7), {}) == keys.key((), {"user": 7, "session": None}) == f"{__name__}.orders:7,10"
    )
    assert keys.key((User(), 7, 20, User()), {}) == f"{__name__}.orders:7,20"


@pytest.mark.parametrize(
    ("template", "ignore", "message"),
    [(None, "log", "must be a list"), (None, ["sesion"], "no such parameter"), ("{log}", ["log"], "uses it")],
)
def test_invalid_ignore_is_rejected(template: str | None, ignore: Any, message: str) -> None:
    with pytest.raises(UsageError, match=message):
        CallKeys(orders, template, (), ignore=ignore)


def test_key_that_an_argument_error_suggests_has_all_parameters() -> None:
    keys = CallKeys(orders, None, (), ignore=["session", "log"])
    with pytest.raises(UsageError) as raised:
        keys.key((None, User()), {})
    assert f'key="{__name__}.orders:{{user.id}}:{{limit}}"' in str(raised.value)
    with pytest.raises(UsageError, match="attributes which identify user") as raised:
        keys.key((None, object()), {})
    assert "key=" not in str(raised.value)
    assert "ignore=" not in str(raised.value)


def test_key_that_is_suggested_for_a_method_separates_arguments_overrides_and_subclasses() -> None:
    class Product:
        id = 1

        def price(self, quantity: int) -> None: ...

    class Shipped(Product):
        def price(self, quantity: int) -> None: ...

    def suggested(method: Any) -> CallKeys:
        with pytest.raises(UsageError) as raised:
            CallKeys(method, None, ())
        return CallKeys(method, str(raised.value).split('"')[1], ())

    calls = list(itertools.product((Product(), Shipped()), (1, 2)))
    assert len({suggested(kind.price).key(call, {}) for kind in (Product, Shipped) for call in calls}) == 8


def test_batch_tag_must_not_have_a_placeholder() -> None:
    with pytest.raises(UsageError, match="not a template"):
        BatchKeys("", "user:{}", ["user:{}"])
    assert BatchKeys("", "{{users}}:{}", ["{users}"]).identify(7)[0] == "{users}:7"


def test_annotations_may_use_names_that_exist_only_for_type_checkers() -> None:
    names: dict[str, Any] = {"__name__": "app"}
    exec("def load(user: Missing): ...", names)
    assert CallKeys(names["load"], None, ()).key((7,), {}) == "app.load:7"
