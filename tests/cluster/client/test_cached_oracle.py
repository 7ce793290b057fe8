"""Compares cached calls with the uncached function, for generated types, values, arguments and deploys."""

import asyncio
import collections
import contextlib
import dataclasses
import datetime
import decimal
import functools
import inspect
import random
import sys
import types
import uuid
import zoneinfo
from collections.abc import Callable
from typing import Any

import pydantic
import pytest
from unit.client.patterns.values.frames import random_frame
from unit.client.patterns.values.oracle import state_of

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.patterns import AsyncCache, AsyncNearCache, Cache, NearCache, SerializationError
from pycluster.client.patterns.values.state_writer import COLUMN_LENGTH_MIN

type Type = tuple[Any, ...]
"""`FRAME` or a name from `LEAVES`, `CONTAINERS` or the classes, and the type arguments."""

MOMENT = datetime.datetime(2026, 10, 25, 2, 30)
FRAME = "pandas.DataFrame | polars.DataFrame"
"""Not in `LEAVES`, because lists of frames would make the test slow."""
LEAVES: dict[str, list[Any]] = {
    "int": [0, -1, 2**63 - 1],
    "float": [1.0, -0.0, float("inf")],
    "str": ["", "$", "é\n"],
    "bytes": [b"", b"\xff"],
    "None": [None],
    "decimal.Decimal": [decimal.Decimal("1.0"), decimal.Decimal("1.00")],
    "uuid.UUID": [uuid.UUID(int=7)],
    "datetime.datetime": [
        MOMENT,
        MOMENT.replace(tzinfo=datetime.UTC),
        MOMENT.replace(tzinfo=zoneinfo.ZoneInfo("Europe/Berlin"), fold=1),
    ],
    "typing.Any": [True, 1, (1,), [1], {1: 1}, {"$": "dicts"}, {1}, collections.Counter("ab"), MOMENT.date()],
}
CONTAINERS = {
    "list": "list[{}]",
    "tuple": "tuple[{}, {}]",
    "dict": "dict[int, {}]",
    "union": "typing.Union[{}, {}]",
}
CLASS_HEADERS = {
    "dataclass": "@dataclasses.dataclass\nclass {}:",
    "slots": "@dataclasses.dataclass(slots=True, frozen=True)\nclass {}:",
    "attrs": "@attrs.define\nclass {}:",
    "model": "class {}(pydantic.BaseModel, arbitrary_types_allowed=True):",
    "named tuple": "class {}(typing.NamedTuple):",
    "typed dict": "class {}(typing.TypedDict, total=False):",
    "enum": "class {}(enum.Enum):",
}
ARGUMENTS = [1, True, 1.0, "1", None, [1], (1,), {"a": 1, "b": 2}, {"b": 2, "a": 1}, MOMENT]
ARGUMENTS += [random_frame(random.Random(seed)) for seed in range(3)]
MODULE = "generated_service"
EDITS = [
    ("", "0"),
    ("", "0.0"),
    ("", "release.first"),
    ("", "release.second"),
    ("", "(lambda: 1)()"),
    ("", "(lambda: 2)()"),
    (", a=1, b=2", "a - b"),
    (", b=1, a=2", "a - b"),
    (", a=1, b=3", "a - b"),
    (", *, a=(1, 'x')", "a"),
    (", *, a=(1, 'y')", "a"),
]
"""The further parameters of the decorated function, and an expression on which its result depends."""


@dataclasses.dataclass
class Release:
    """The classes of a service, the return type of its function, and the versions of the code.

    `version` changes a callee, and is declared. `edit` changes the decorated function, and is not.
    """

    classes: dict[str, tuple[str, dict[str, Type]]]
    result: Type
    version: int | None = None
    edit: tuple[str, str] = EDITS[0]
    load_count: int = 0
    has_secret: bool = False
    first: str = "first"
    second: str = "second"

    def __post_init__(self) -> None:
        lines = ["import attrs, dataclasses, datetime, decimal, enum, pandas, polars, pydantic, typing, uuid"]
        for name, (style, fields) in self.classes.items():
            lines.append(CLASS_HEADERS[style].format(name))
            line = {"enum": "    {0} = {0!r}", "typed dict": "    {}: {}"}.get(style, "    {}: {} = None")
            lines += [line.format(field, text_of(kind)) for field, kind in fields.items()]
        result, (parameters, expression) = text_of(self.result), self.edit
        for prefix, suffix in (("def", ""), ("async def", "_async")):
            lines += [
                f"{prefix} load{suffix}(argument{parameters}) -> {result}:",
                f"    return release.load(argument, {expression})",
                f"{prefix} load_one{suffix}() -> {result!r}: return release.load(argument)",
                f"{prefix} load_many{suffix}(_) -> dict[int, {result}]:",
                "    return {index: release.load(argument)}",
            ]
        self.module = sys.modules[MODULE] = types.ModuleType(MODULE)
        exec("\n".join(lines), vars(self.module))
        vars(self.module)["release"] = self

    def load(self, argument: Any, edited: object = None) -> Any:
        self.load_count += 1
        self.has_secret = False
        return self._build(self.result, f"{self.version}{edited!r}{state_of(argument)}")

    def _build(self, kind: Type, path: str) -> Any:
        rng, (name, *args) = random.Random(path), kind
        if name == "typing.Any" and rng.random() < 0.02:
            self.has_secret = True
            return pydantic.SecretStr("secret")
        if name == FRAME:
            return random_frame(rng)
        if name in LEAVES:
            return rng.choice(LEAVES[name])
        if name == "union":
            return self._build(rng.choice(sorted(args, key=text_of)), path + "|")
        if name == "tuple":
            return tuple(self._build(one, f"{path}({index})") for index, one in enumerate(args))
        if name in CONTAINERS:
            length = rng.choice([0, 1, 2] if "[" in path.partition("/")[2] else [1, COLUMN_LENGTH_MIN])
            items = [self._build(args[0], f"{path}/[{index}]") for index in range(length)]
            return items if name == "list" else dict(enumerate(items))
        (style, fields), cls = self.classes[name], getattr(self.module, name)
        if style == "enum":
            return rng.choice(list(cls))
        values = {one: self._build(fields[one], f"{path}.{one}") for one in fields if rng.random() < 0.9}
        return cls.model_construct(**values) if style == "model" else cls(**values)

    def next(self, rng: random.Random, number: int) -> Release:
        """Return a release with an added, renamed or retyped field, an edited function or a new version."""
        name = rng.choice(list(self.classes))
        style, fields = self.classes[name]
        fields, earlier = dict(fields), list(self.classes)[: list(self.classes).index(name)]
        match rng.choice(["add", "rename", "retype", "edit", "edit", "callee"]):
            case "add":
                fields[f"added{number}"] = random_type(rng, earlier)
            case "rename":
                fields[f"renamed{number}"] = fields.pop(rng.choice(list(fields)))
            case "retype":
                fields[rng.choice(list(fields))] = random_type(rng, earlier)
            case "edit":  # adjacent edits differ least
                edit = EDITS[(EDITS.index(self.edit) + rng.choice([-1, 1])) % len(EDITS)]
                return Release(self.classes, self.result, self.version, edit)
            case _:
                return Release(self.classes, self.result, number, self.edit)
        return Release(self.classes | {name: (style, fields)}, self.result, self.version, self.edit)


def text_of(kind: Type) -> str:
    name: str = kind[0]
    return CONTAINERS.get(name, name).format(*map(text_of, kind[1:]))


def random_type(rng: random.Random, classes: list[str], depth: int = 2) -> Type:
    choices = rng.choice([list(LEAVES), classes or list(LEAVES), list(CONTAINERS) if depth else list(LEAVES)])
    name = rng.choice(choices)
    args = [random_type(rng, classes, depth - 1) for _ in range(CONTAINERS.get(name, "").count("{}"))]
    return (name, *args) if name != "union" or args[0][0] != args[1][0] != "union" != args[0][0] else args[0]


def first_release(rng: random.Random) -> Release:
    classes: dict[str, tuple[str, dict[str, Type]]] = {}
    for name in "ABC":
        fields = {field: random_type(rng, list(classes)) for field in ("x", "y")}
        classes[name] = rng.choice(list(CLASS_HEADERS)), fields
    result = rng.choice([("C",), ("list", ("C",)), random_type(rng, list(classes))])
    result = rng.choice([result, result, result, (FRAME,), ("tuple", result, (FRAME,))])
    return Release(classes, result, edit=rng.choice(EDITS))


async def resolve(result: Any) -> Any:
    return await result if inspect.isawaitable(result) else result


async def check_deploys(rng: random.Random, new_cache: Callable[[], Any], serializer: str) -> None:
    """Call the releases of a rolling deploy in random order, through each of the cache's entry points."""
    releases = [first_release(rng)]
    for number in range(1, 4):
        releases.append(releases[-1].next(rng, number))
    indexes = rng.sample(range(len(ARGUMENTS)), 3)
    for _ in range(20):
        release, index, cache = rng.choice(releases), rng.choice(indexes), new_cache()
        sys.modules[MODULE], argument = release.module, ARGUMENTS[index]
        vars(release.module).update(argument=argument, index=index)
        entry_point = rng.choice(["load", "load_one", "load_many"])
        loader = getattr(release.module, entry_point + "_async" * isinstance(cache, AsyncCache))
        options = {"ttl": 60, "version": release.version, "early": 0}
        template = rng.choice([None, "load:{argument}"])
        expected = state_of(
            release.module.load(argument) if entry_point == "load" else release.load(argument)
        )
        must_refuse = release.has_secret and serializer != "pickle"
        for is_repeated in (False, True):
            load_count = release.load_count
            with pytest.raises(SerializationError) if must_refuse else contextlib.nullcontext():
                if entry_point == "load":
                    result = await resolve(cache.cached(key=template, **options)(loader)(argument))
                elif entry_point == "load_one":
                    result = await resolve(cache.get_or_load(str(index), loader, **options))
                else:
                    result = (await resolve(cache.get_or_load_many([index], loader, **options)))[index]
                assert state_of(result) == expected, release
                assert not is_repeated or release.load_count == load_count


@pytest.mark.parametrize(
    "seeds", [range(4), pytest.param(range(4, 40), marks=pytest.mark.extended)], ids=["quick", "extended"]
)
@pytest.mark.parametrize("serializer", ["json", "msgpack", "pickle"])
@pytest.mark.parametrize("is_async", [False, True], ids=["blocking", "async"])
def test_every_call_returns_what_the_uncached_function_returns(
    pycluster_address: tuple[str, int],
    is_async: bool,
    serializer: str,
    seeds: range,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setitem(sys.modules, MODULE, None)  # removes the generated module afterwards

    async def main() -> None:
        async with contextlib.AsyncExitStack() as stack:
            cluster: Any
            near: Any
            if is_async:
                cluster = await stack.enter_async_context(AsyncCluster(*pycluster_address))
                near = await stack.enter_async_context(AsyncNearCache(cluster, hot_reads=0))
            else:
                cluster = stack.enter_context(Cluster(*pycluster_address))
                near = stack.enter_context(NearCache(cluster, hot_reads=0))
            for seed in seeds:
                name = f"{serializer}-{is_async}-{seed}"
                print("seed", name)
                options: dict[str, Any] = {
                    "prefix": f"{name}:",
                    "serializer": serializer,
                    "near": near if seed % 2 else None,
                }
                new_cache = functools.partial(AsyncCache if is_async else Cache, cluster, **options)
                await check_deploys(random.Random(name), new_cache, serializer)

    asyncio.run(main())
