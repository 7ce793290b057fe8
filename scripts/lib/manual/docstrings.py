"""Renders classes and functions as Markdown. Griffe parses their source and their Google-style docstrings."""

import functools
import importlib
import inspect
import re
import textwrap
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import attrs
import griffe

from manual import markup

SIGNATURE_WIDTH: Final = 80
# Members that only other parts of pycluster use, although their names have no underscore.
INTERNAL: Final = frozenset(
    """
    Cluster.abandon Cluster.run Cluster.run_each Pipeline.run Pipeline.queue Transaction.run Transaction.queue
    Queued.outcome Cache.fetch Cache.run Cache.forget Cache.drop_copies ClientOptions.tell
    ClientOptions.limit_ms ClientOptions.connect_timeout_ms ClientOptions.timeout_ms ClientOptions.tokens
    ClientOptions.latency ClientOptions.open_timeout_ms
    ClientOptions.known_sockets NearCache.reset_after_fork NearCache.remember NearCache.lookup
    PubSub.reset_after_fork
    """.split()  # noqa: SIM905
)
# Classes whose instances a client or a pattern returns. Programs do not call their constructors.
RETURNED: Final = frozenset(
    ("Pipeline", "Queued", "Transaction", "PubSub", "DedicatedConnection", "Cached", "Held")
)
_ROLE: Final = re.compile(r":\w+:`~?(?:[\w.]*\.(?=[A-Z]))?([^`]+)`")
_KIND: Final = griffe.ParameterKind


@attrs.frozen
class Item:
    """A public name, and the module from which programs import it."""

    module: str
    name: str


@functools.cache
def load(module: str, *, suffix: str = ".py") -> griffe.Module:
    """Parse the source of a module, or its stub."""
    path = Path(inspect.getfile(importlib.import_module(module))).with_suffix(suffix)
    return griffe.visit(module, path, path.read_text("utf-8"))


@attrs.frozen
class Renderer:
    """Renders items. ``files`` holds the page of each documented name, for cross-references."""

    files: dict[str, str]

    def item(self, item: Item) -> Iterator[str]:
        """Yield the blocks that describe a class, a function or a constant."""
        module = importlib.import_module(item.module)
        value = getattr(module, item.name)
        yield f"## `{item.name}`"
        if inspect.isclass(value):
            yield from self._class(item, value, getattr(module, item.name.removeprefix("Async")))
        elif inspect.isfunction(value):
            function = load(value.__module__).functions[item.name]
            yield markup.code_block(_signature(item.name, function), "py")
            yield from self.docstring(function)
        else:
            yield from self.docstring(load(item.module).attributes[item.name])

    def methods(self, owner: griffe.Class, prefix: str) -> Iterator[str]:
        """Yield the blocks that describe the methods of a class in a stub."""
        functions = {**owner.functions, **{name: each[0] for name, each in owner.overloads.items() if each}}
        for name, function in sorted(functions.items()):
            yield from self._member(prefix + name, function)

    def docstring(self, owner: griffe.Object, defaults: dict[str, str] | None = None) -> Iterator[str]:
        """Yield the blocks of a docstring. ``defaults`` adds a column to its table of attributes."""
        for section in griffe.parse_google(owner.docstring, warnings=False) if owner.docstring else ():
            entries: Any = section.value
            match section.kind.value:
                case "text":
                    yield from self._text(entries)
                case "parameters" | "attributes" as kind:
                    shown = [each for each in entries if f"{owner.name}.{each.name}" not in INTERNAL]
                    rows = [[f"`{each.name}`", self._inline(each.description)] for each in shown]
                    headings = ["Argument" if kind == "parameters" else "Attribute", "Description"]
                    if defaults:
                        headings.insert(1, "Default")
                        for row, each in zip(rows, shown, strict=True):
                            row.insert(1, defaults.get(each.name, ""))
                    yield markup.table(headings, rows) if rows else ""
                case "raises":
                    for each in entries:
                        yield self._inline(f"Raises :class:`{each.annotation}`: {each.description}")
                case "returns" | "yields" as kind:
                    yield self._inline(f"{kind.title()}: " + " ".join(each.description for each in entries))
                case "admonition":
                    yield from self._text(f"{section.title}: {entries.description}")
                case kind:
                    raise NotImplementedError(f"the docstring of {owner.path} has a section of type {kind}")

    def _class(self, item: Item, cls: type, blocking: type) -> Iterator[str]:
        source, members = _source(cls), _members(cls)
        if issubclass(cls, Exception):
            yield "Subclass of " + ", ".join(self._link(base.__name__) for base in cls.__bases__) + "."
            yield from self.docstring(source)
            return
        lines = [f"from {item.module} import {item.name}"]
        if (
            isinstance(constructor := members.get("__init__"), griffe.Function)
            and blocking.__name__ not in RETURNED
        ):
            lines += ("", _signature(item.name, constructor))
        yield markup.code_block("\n".join(lines), "py")
        yield from self.docstring(source, _field_defaults(cls))
        inherited: dict[str, griffe.Function | griffe.Attribute] = {}
        if blocking is not cls:
            inherited = _members(blocking)
            yield f"Only the members that {self._link(blocking.__name__)} lacks are listed here."
        for name, member in members.items():
            is_internal = name.startswith("_") or f"{blocking.__name__}.{name}" in INTERNAL
            if member.docstring and not is_internal and name not in inherited:
                yield from self._member(f"{item.name}.{name}", member)

    def _member(self, title: str, member: griffe.Function | griffe.Attribute) -> Iterator[str]:
        yield f"### `{title}`"
        if isinstance(member, griffe.Function):
            prefix = "async " if "async" in member.labels else ""
            yield markup.code_block(_signature(prefix + member.name, member), "py")
        yield from self.docstring(member)

    def _text(self, text: str) -> Iterator[str]:
        """Convert reStructuredText paragraphs. An indented block after ``::`` is code."""
        for index, part in enumerate(re.split(r"::\n\n((?: {4}.*\n*)+)", text)):
            if index % 2:
                yield markup.code_block(textwrap.dedent(part).strip(), "py")
            else:
                yield self._inline(part.strip())

    def _inline(self, text: str) -> str:
        return markup.escape(_ROLE.sub(lambda found: self._link(found[1]), text).replace("``", "`"))

    def _link(self, name: str) -> str:
        return f"[`{name}`]({self.files[name]}#{markup.anchor(name)})" if name in self.files else f"`{name}`"


def _source(cls: type) -> griffe.Class:
    return load(cls.__module__).classes[cls.__name__]


def _members(cls: type) -> dict[str, griffe.Function | griffe.Attribute]:
    """Return the members, including inherited ones. The Redis command methods have their own pages."""
    members: dict[str, griffe.Function | griffe.Attribute] = {}
    for base in cls.__mro__:
        if base.__module__.startswith("pycluster.") and not base.__name__.endswith(
            ("Commands", "CommandSet")
        ):
            source = _source(base)
            for name, member in source.members.items():
                if isinstance(member, griffe.Function | griffe.Attribute):
                    members.setdefault(name, member)
    return members


def _field_defaults(cls: type) -> dict[str, str]:
    fields = attrs.fields(cls) if attrs.has(cls) else ()
    return {
        field.name: f"`{field.default!r}`" if isinstance(field.default, str) else f"`{field.default}`"
        for field in fields
        if field.default is not attrs.NOTHING and not hasattr(field.default, "factory")
    }


def _signature(name: str, function: griffe.Function) -> str:
    """Format a signature. A default that names a constant is replaced with its value."""
    parts: list[str] = []
    for parameter in function.parameters:
        if parameter.name in ("self", "cls"):
            continue
        if parameter.kind is _KIND.keyword_only and not any(part.startswith("*") for part in parts):
            parts.append("*")
        stars = "*" * (parameter.kind is _KIND.var_positional) + "**" * (parameter.kind is _KIND.var_keyword)
        part = f"{stars}{parameter.name}: {parameter.annotation}"
        if parameter.default is not None and not stars:
            default = str(parameter.default)
            value = vars(importlib.import_module(function.module.name)).get(default)
            part += f" = {value!r}" if type(value) in (int, float, str) else f" = {default}"
        parts.append(part)
    result = "" if function.name == "__init__" else f" -> {function.returns}"
    if len(line := f"{name}({', '.join(parts)}){result}") <= SIGNATURE_WIDTH:
        return line
    return f"{name}(\n" + "".join(f"    {part},\n" for part in parts) + f"){result}"
