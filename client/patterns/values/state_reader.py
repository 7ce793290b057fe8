"""Builds a result from the tree of :mod:`~pycluster.client.patterns.values.state_writer`.

Both readers are the object hook of a JSON or MessagePack parser, so a node's children are already built.
A tag selects an entry of a fixed table or an admitted class, and no constructor or validator runs.
"""

import enum
import functools
from collections import deque
from collections.abc import Callable, Iterable
from itertools import repeat
from typing import Any, Final

from pycluster.client.patterns.values.class_table import ClassTable
from pycluster.client.patterns.values.classes import model_fields
from pycluster.client.patterns.values.forms import Build, checked_list
from pycluster.client.patterns.values.layouts import allocator, builtin_base, is_model, slots_of
from pycluster.client.patterns.values.library_types import FORMS, SIMPLE_DATETIME, builder_for
from pycluster.client.patterns.values.state_tags import (
    BASE,
    COLUMNS,
    COUNT,
    DICTS,
    LISTS,
    MODEL_SLOTS,
    NAMES,
    PARTS,
    SETS,
    SLOTS,
    TAG,
    Memo,
)

type Node = dict[str, Any]
type Read = Callable[[Node], Any]

_set_attribute: Final = object.__setattr__


def exact_reader(classes: ClassTable) -> Read:
    """Return the hook that restores each object. It raises OutdatedResultError for an unknown class."""

    def reader_for(tag: str) -> Read:
        if tag in _TABLE_READERS:
            return _TABLE_READERS[tag]
        if tag == SETS:
            return functools.partial(_read_copies, set)
        if tag in FORMS:
            return _parts_reader(builder_for(tag))
        kind = classes.find(tag)
        if issubclass(kind, enum.Enum):
            return _parts_reader(lambda value, name: kind(value) if name is None else kind[name])
        return object_reader(kind)

    readers = Memo(reader_for)
    return lambda node: readers[node.pop(TAG)](node) if TAG in node else node


def plain_reader(native: frozenset[str]) -> Read:
    """Return the hook that needs no classes. Objects become dicts, and other values strings or lists.

    Args:
        native: The names of the library types to restore nevertheless.
    """

    def read(node: Node) -> Any:
        if (tag := node.pop(TAG, None)) is None:
            return node
        if tag in _TABLE_READERS:
            return _TABLE_READERS[tag](node)
        if tag == SETS:
            return _read_copies(set if "builtins.set" in native else list, node)
        if tag in FORMS:
            is_native = ("datetime.datetime" if tag == SIMPLE_DATETIME else tag) in native
            return _parts_reader(functools.partial(_build_plain, tag, is_native))(node)
        if tag.startswith("enum:"):
            return node[PARTS][0]
        return _plain_objects(tag, node) if COUNT in node else _plain_object(tag, node, node.pop(SLOTS, {}))

    return read


def _parts_reader(build: Build) -> Read:
    return lambda node: (
        build(*checked_list(node[PARTS]))
        if PARTS in node
        else list(map(build, *_lists(node[COLUMNS]), strict=True))
    )


def _lists(lists: Any) -> list[list[Any]]:
    return list(map(checked_list, checked_list(lists)))


def _checked_count(node: Node) -> int:
    """Return the number of objects in a node. Raises ValueError unless every column has that length."""
    columns = [*node[SLOTS].values(), *(node[name] for name in (COLUMNS, BASE) if name in node)]
    if set(map(len, _lists(columns))) != {node[COUNT]}:
        raise ValueError("the number of objects differs from the length of their columns")
    return len(columns[0])


def _read_dicts(node: Node) -> list[Node]:
    return list(map(dict, map(zip, repeat(node[NAMES]), zip(*_lists(node[COLUMNS]), strict=True))))


def _read_lists(node: Node) -> list[list[Any]]:
    return list(map(list, zip(*_lists(node[COLUMNS]), strict=True)))


_TABLE_READERS: Final[dict[str, Read]] = {DICTS: _read_dicts, LISTS: _read_lists}


def _read_copies(kind: Any, node: Node) -> list[Any]:
    return list(
        map(kind.copy, map(list(map(kind, _lists(node[NAMES]))).__getitem__, checked_list(node[COLUMNS])))
    )


def object_reader(kind: type) -> Read:
    """Return the function that builds the instances of a class from their nodes."""
    base, setters = builtin_base(kind), {name: slot.__set__ for name, slot in slots_of(kind).items()}
    new: Any = allocator(kind) if base is None else base.build
    fields = set(model_fields(kind)) if is_model(kind) else None
    set_fields, set_extra, set_private = (setters.get(name, _set_attribute) for name in MODEL_SLOTS)

    def read_many(node: Node) -> list[Any]:
        kinds = repeat(kind, _checked_count(node))
        many = list(map(new, kinds) if base is None else map(new, kinds, node[BASE], strict=True))
        if COLUMNS in node:
            _exhaust(map(_set_attribute, many, repeat("__dict__", len(many)), node[COLUMNS], strict=True))
        for name, column in node[SLOTS].items():
            _exhaust(map(setters[name], many, column, strict=True))
        return many

    def read(node: Node) -> Any:
        if COUNT in node:
            return read_many(node)
        one = new(kind) if base is None else new(kind, node.pop(BASE))
        if SLOTS in node:
            for name, value in node.pop(SLOTS).items():
                setters[name](one, value)
        elif fields is not None:
            set_fields(one, fields.copy())
            set_extra(one, None)
            set_private(one, None)
        if node:
            _set_attribute(one, "__dict__", node)
        return one

    return read


def _exhaust(calls: Iterable[object]) -> None:
    deque(calls, maxlen=0)


def _build_plain(tag: str, is_native: bool, *parts: Any) -> Any:
    if (to_plain := FORMS[tag].to_plain) is None:
        return builder_for(tag)(*parts)
    try:
        return builder_for(tag)(*parts) if is_native else to_plain(*parts)
    except TypeError:  # the members of a set have become dicts
        return to_plain(*parts)


def _plain_objects(tag: str, node: Node) -> Any:
    if BASE in node:
        return node[BASE]
    count = _checked_count(node)
    states = node.get(COLUMNS) or [{} for _ in range(count)]
    return [
        _plain_object(tag, state, {name: column[index] for name, column in node[SLOTS].items()})
        for index, state in enumerate(states)
    ]


def _plain_object(tag: str, state: Node, slots: Node) -> Any:
    if BASE in state:
        return state[BASE]
    attributes = state | slots | (slots.get("__pydantic_extra__") or {})
    plain = {name: one for name, one in attributes.items() if not name.startswith(("__", "_attrs_"))}
    return next(iter(plain.values()), None) if tag.startswith("wrapper:") else plain
