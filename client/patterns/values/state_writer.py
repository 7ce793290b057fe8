"""Converts a result to a tree of JSON types that records the class and the state of each object.

The value drives the conversion, so unions, generics and aliases need no code. A long list of one type is
stored by column, because the loops over a column run in C. ``docs/internals/python-client.md`` describes the
format.
"""

import enum
from collections.abc import Callable, Mapping
from itertools import chain
from operator import attrgetter
from typing import Any, Final

from pycluster.client.patterns.values.class_table import ClassTable
from pycluster.client.patterns.values.classes import SCALAR_TYPES, class_tag, model_fields
from pycluster.client.patterns.values.interruptions import raise_if_interrupted
from pycluster.client.patterns.values.layouts import (
    builtin_base,
    has_declared_fields,
    has_own_pickling,
    is_model,
    slot_values,
    slots_of,
)
from pycluster.client.patterns.values.library_types import (
    ARRAY,
    ARRAY_DATA_PART,
    BIG_INTEGER,
    DATETIME,
    FORMS,
    SIMPLE_DATETIME,
    are_simple_datetimes,
    builder_for,
    form_name,
)
from pycluster.client.patterns.values.methods import reads_attribute
from pycluster.client.patterns.values.refusals import RefusedTypeError
from pycluster.client.patterns.values.state_reader import object_reader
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

type Write = Callable[[Any], Any]

COLUMN_LENGTH_MIN: Final = 16
_TEXT_TYPE: Final = frozenset({str})
_ATTRS_HASH: Final = "_attrs_cached_hash"
_SPECIAL_ATTRIBUTES: Final = frozenset({"__orig_class__", _ATTRS_HASH, TAG, SLOTS, BASE, COUNT})


class StateWriter:
    """Converts results to trees. Raises RefusedTypeError, or RecursionError for a cycle.

    Args:
        classes: The classes that may appear.
        has_bytes: Whether the tree may contain bytes anywhere, and not only within binary forms.
        has_views: Whether the data of an array is a ``memoryview``, which a hit reads without a copy.
    """

    def __init__(self, classes: ClassTable, *, has_bytes: bool, has_views: bool = False) -> None:
        self._classes, self._has_views = classes, has_views
        self._scalars = SCALAR_TYPES | {bytes} if has_bytes else SCALAR_TYPES
        self._writers: Memo[type, Write] = Memo(self._writer_for)
        self._binary = self if has_bytes else StateWriter(classes, has_bytes=True, has_views=True)

    def write(self, value: Any) -> Any:
        """Return the tree of a value."""
        return self._writers[type(value)](value)

    def _writer_for(self, kind: type) -> Write:
        if kind in self._scalars:
            return lambda one: one
        if kind is list:
            return self._write_list
        if kind is dict:
            return self._write_dict
        if (name := form_name(kind)) == DATETIME:
            return self._write_datetime
        if name is not None:
            return lambda one: self._write_parts(name, one)
        if (reason := self._classes.refusal(kind)) is not None:
            raise RefusedTypeError(kind, reason)
        if not self._classes.register(tag := class_tag(kind), kind):
            raise RefusedTypeError(kind, "has the name of another class")
        return _enum_writer(tag, kind) if issubclass(kind, enum.Enum) else self._object_writer(tag, kind)

    def _write_list(self, items: list[Any]) -> Any:
        if (kinds := set(map(type, items))) <= self._scalars:
            return items
        if (
            len(kinds) == 1
            and len(items) >= COLUMN_LENGTH_MIN
            and (node := self._columns(kinds.pop(), items))
        ):
            return node
        writers = self._writers
        return [writers[type(one)](one) for one in items]

    def _write_dict(self, mapping: dict[Any, Any]) -> Any:
        if TAG in mapping or not _TEXT_TYPE.issuperset(map(type, mapping)):
            return self._write_parts("builtins.dict", mapping)
        return self._write_values(mapping)

    def _write_values(self, mapping: Mapping[str, Any]) -> dict[str, Any]:
        writers, scalars = self._writers, self._scalars
        return {
            name: one if type(one) in scalars else writers[type(one)](one) for name, one in mapping.items()
        }

    def _write_datetime(self, moment: Any) -> Any:
        return self._write_parts(SIMPLE_DATETIME if are_simple_datetimes((moment,)) else DATETIME, moment)

    def _write_parts(self, name: str, value: Any) -> Any:
        form = FORMS[name]
        try:
            parts = [get(value) for get in form.getters]
        except ValueError as exc:
            raise RefusedTypeError(type(value), str(exc)) from exc
        trees = (self._binary if form.is_binary else self)._write_list(parts)
        if form.is_fallible:
            _check_readable(type(value), lambda: builder_for(name)(*parts))
        elif self._has_views and name == ARRAY:
            trees[ARRAY_DATA_PART] = memoryview(trees[ARRAY_DATA_PART])
        return {TAG: name, PARTS: trees}

    def _object_writer(self, tag: str, kind: type) -> Write:
        has_dict, slots, base = bool(kind.__dictoffset__), slots_of(kind), builtin_base(kind)
        usual = (
            dict(zip(MODEL_SLOTS, (set(model_fields(kind)), None, None), strict=True))
            if is_model(kind)
            else {}
        )

        may_cache_hash, reads_alias = _may_cache_hash(kind), reads_attribute(kind, "__orig_class__")
        is_untried = not hasattr(kind, "__del__")  # a trial copy would be finalized

        def write(one: Any) -> Any:
            nonlocal is_untried
            if may_cache_hash:
                _check_no_cached_hash(one, slots)
            state = one.__dict__ if has_dict else {}
            if state is one:
                raise RefusedTypeError(kind, "is its own `__dict__`")
            if reads_alias and "__orig_class__" in state:
                raise RefusedTypeError(kind, "reads its type arguments from `__orig_class__`")
            node = self._write_values(state if _is_ordinary(state) else _portable_state(kind, state))
            node[TAG] = tag
            if slots and (values := _portable_slots(one, slots)) != usual:
                node[SLOTS] = self._write_values(values)
            if base is not None:
                node[BASE] = self.write(base.extract(one))
            if is_untried:
                copy = {SLOTS: slot_values(one, slots)} | ({BASE: base.extract(one)} if base else {})
                _check_readable(kind, lambda: object_reader(kind)({**state, **copy}))
                is_untried = False
            return node

        return write

    def _columns(self, kind: type, items: list[Any]) -> Any:
        """Return the tree of a list of one type, or None if its items must be converted one by one."""
        if kind is list:
            return self._list_columns(items)
        if kind is dict:
            return self._dict_columns(items)
        if kind is set and _TEXT_TYPE.issuperset(map(type, chain.from_iterable(items))):
            return _set_columns(items)
        if (name := form_name(kind)) is not None:
            name = SIMPLE_DATETIME if name == DATETIME and are_simple_datetimes(items) else name
            return self._part_columns(name, kind, items)
        self.write(items[0])  # checks and registers the class
        tag = self._classes.tags.get(kind)
        if tag is None or issubclass(kind, enum.Enum) or _may_cache_hash(kind):
            return None
        return self._object_columns(tag, kind, items)

    def _part_columns(self, name: str, kind: type, items: list[Any]) -> Any:
        form = FORMS[name]
        try:
            columns = [list(map(get, items)) for get in form.getters]
        except ValueError as exc:
            raise RefusedTypeError(kind, str(exc)) from exc
        node = {
            TAG: name,
            COLUMNS: list(map((self._binary if form.is_binary else self)._write_list, columns)),
        }
        if form.is_fallible:
            _check_readable(kind, lambda: list(map(builder_for(name), *columns, strict=True)))
        return node

    def _list_columns(self, items: list[list[Any]]) -> Any:
        if self._scalars.issuperset(map(type, chain.from_iterable(items))):
            return items
        if len(set(map(len, items))) > 1:
            return None
        return {TAG: LISTS, COLUMNS: list(map(self._write_list, map(list, zip(*items, strict=True))))}

    def _dict_columns(self, items: list[dict[Any, Any]]) -> Any:
        if len(set(map(tuple, items))) > 1 or not _have_text_keys(items):
            return None
        names = self._write_list(list(items[0]))
        columns = map(list, zip(*map(dict.values, items), strict=True))
        return {TAG: DICTS, NAMES: names, COLUMNS: list(map(self._write_list, columns))}

    def _object_columns(self, tag: str, kind: type, items: list[Any]) -> Any:
        node: dict[str, Any] = {TAG: tag, COUNT: len(items)}
        slots = slots_of(kind)
        try:
            columns = {name: list(map(slot.__get__, items)) for name, slot in slots.items()}
        except AttributeError:  # a slot is empty
            return None
        if _ATTRS_HASH in slots:
            columns[_ATTRS_HASH] = [None] * len(items)
        if kind.__dictoffset__ and any(states := list(map(attrgetter("__dict__"), items))):
            if not _is_ordinary(states[0]) or (table := self._dict_columns(states)) is None:
                return None
            node[COLUMNS] = table
        node[SLOTS] = self._write_values(columns)
        if (base := builtin_base(kind)) is not None:
            node[BASE] = self._write_list(list(map(base.extract, items)))
        return node if columns or COLUMNS in node or BASE in node else None  # a column must confirm the count


def big_integer_node(number: int) -> Any:
    """Return the tree of an integer that MessagePack cannot represent."""
    return {TAG: BIG_INTEGER, PARTS: [get(number) for get in FORMS[BIG_INTEGER].getters]}


def _check_readable(kind: type, build: Callable[[], object]) -> None:
    """Build a value as a hit would. Raises RefusedTypeError if that fails."""
    try:
        build()
    except Exception as exc:  # a library can raise any exception
        raise_if_interrupted(exc, build)
        raise RefusedTypeError(kind, f"a hit could not rebuild ({type(exc).__name__}: {exc})") from exc


def _have_text_keys(items: list[dict[Any, Any]]) -> bool:
    """Return whether all keys are ``str``, or are a library's strings that all the dicts share."""
    kinds = set(map(type, chain.from_iterable(items)))
    if kinds <= _TEXT_TYPE:
        return bool(kinds)
    are_strings = all(issubclass(one, str) and form_name(one) for one in kinds - _TEXT_TYPE)
    return are_strings and len({tuple(map(id, one)) for one in items}) == 1


def _enum_writer(tag: str, kind: type[enum.Enum]) -> Write:
    """Store a member's name and its plain value. A combination of flags has only its value."""

    def write(one: enum.Enum) -> Any:
        name = one._name_ if kind.__members__.get(one._name_) is one else None
        if name is None and type(one._value_) not in SCALAR_TYPES:
            raise RefusedTypeError(kind, "has no such member")
        return {TAG: tag, PARTS: [one._value_ if type(one._value_) in SCALAR_TYPES else name, name]}

    return write


def _set_columns(items: list[set[str]]) -> Any:
    """Store each distinct set once. Most models in a list have the same set of assigned fields."""
    frozen = list(map(frozenset, items))
    indexes = {one: index for index, one in enumerate(dict.fromkeys(frozen))}
    return {TAG: SETS, NAMES: list(map(list, indexes)), COLUMNS: list(map(indexes.get, frozen))}


def _is_ordinary(state: dict[Any, Any]) -> bool:
    return _SPECIAL_ATTRIBUTES.isdisjoint(state) and _TEXT_TYPE.issuperset(map(type, state))


def _portable_state(kind: type, state: dict[Any, Any]) -> dict[str, Any]:
    """Drop the alias that ``Page[int]()`` records, and a cached hash, which differs between processes."""
    kept = {name: one for name, one in state.items() if name not in ("__orig_class__", _ATTRS_HASH)}
    if not _is_ordinary(kept):
        raise RefusedTypeError(kind, "has an attribute whose name is not an identifier")
    return kept | {_ATTRS_HASH: None} if _ATTRS_HASH in state else kept


def _portable_slots(instance: object, slots: Mapping[str, Any]) -> dict[str, Any]:
    values = slot_values(instance, slots)
    return values | {_ATTRS_HASH: None} if _ATTRS_HASH in values else values


def _may_cache_hash(kind: Any) -> bool:
    is_plain_class = not has_declared_fields(kind) and builtin_base(kind) is None
    return is_plain_class and has_own_pickling(kind) and kind.__hash__ not in (None, object.__hash__)


def _check_no_cached_hash(instance: object, slots: Mapping[str, Any]) -> None:
    """Refuse an instance that has memoized its hash, which may differ in another process."""
    state = getattr(instance, "__dict__", {}) | slot_values(instance, slots)
    tables = [state, *(one for one in state.values() if type(one) is dict)]
    numbers = [
        one for table in tables for name, one in table.items() if type(one) is int and "hash" in str(name)
    ]
    if any(hash(instance) in (one, hash(one)) for one in numbers):
        raise RefusedTypeError(type(instance), "has memoized its hash, which differs between processes")
