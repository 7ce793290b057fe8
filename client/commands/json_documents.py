"""JSON commands, which ``client.json()`` provides.

A path that starts with ``$`` is a JSONPath, and the result is a list with one item per match. Any other path
is a legacy path, and the result is a single value. As in redis-py, the default is the legacy root ``.``.
"""

import json
from collections.abc import Iterable, Sequence
from typing import Any, Final

from pycluster.client.commands import replies
from pycluster.client.commands.arguments import OneOrMany, check_mutually_exclusive, flag_args, flatten_args
from pycluster.client.commands.builders import request
from pycluster.client.protocol.command_table import READ, WRITE, Access
from pycluster.client.protocol.request import CommandSet, Request, SplitRequest, command
from pycluster.client.protocol.resp import Argument

_encode: Final = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False, allow_nan=False).encode


class JsonCommands[V: (bytes, str)](CommandSet[V]):
    """Commands for JSON documents. Values are Python objects that the ``json`` module can serialize."""

    @command
    def set(self, name: Argument, path: str, obj: Any, nx: bool = False, xx: bool = False) -> Request[bool]:
        """Set the value at ``path``, and return whether it was set. A new key requires the root path.

        With ``nx``, the path must not exist yet. With ``xx``, it must exist.
        """
        check_mutually_exclusive(nx=nx, xx=xx)
        conditions = flag_args(nx=nx, xx=xx)
        built = request("JSON.SET", name, path, _encode(obj), *conditions, decode=replies.as_bool)
        # Any other path may match different values after the first attempt.
        if path in ("$", ".") and not conditions:
            built.access = Access.IDEMPOTENT
        return built

    @command
    def get(self, name: Argument, *paths: str) -> Request[Any]:
        """Return the document, or the result of one path, or a dict of the results of several paths.

        Returns None if the key does not exist.
        """
        return request("JSON.GET", name, *paths, decode=_parse)

    @command
    def mget(self, keys: OneOrMany, path: str) -> SplitRequest[list[Any]]:
        """Return the result of ``path`` for each key in the order given, with None for each missing key.

        Sends one JSON.MGET per hash slot, so the read is not atomic across slots.
        """
        return SplitRequest("JSON.MGET", flatten_args(keys), READ, _merge_documents, trailing_args=(path,))

    @command
    def mset(self, triplets: Iterable[tuple[Argument, str, Any]]) -> SplitRequest[bool]:
        """Set the value of each ``(key, path, value)`` triplet, and return True.

        Sends one JSON.MSET per hash slot, so the write is not atomic across slots.
        """
        args = tuple(arg for key, path, value in triplets for arg in (key, path, _encode(value)))
        return SplitRequest(
            "JSON.MSET", args, WRITE, lambda _part_indexes, _part_replies: True, args_per_key=3
        )

    @command
    def merge(self, name: Argument, path: str, obj: Any) -> Request[bool]:
        """Apply a merge patch (RFC 7396) at ``path``, and return True. None in the patch deletes a member."""
        return request("JSON.MERGE", name, path, _encode(obj), decode=replies.as_bool)

    @command
    def delete(self, key: Argument, path: str = ".") -> Request[int]:
        """Delete the values at ``path`` and return their number. Deleting the root deletes the key."""
        return request("JSON.DEL", key, path)

    @command
    def forget(self, key: Argument, path: str = ".") -> Request[int]:
        """Alias of :meth:`delete`."""
        return request("JSON.FORGET", key, path)

    @command
    def clear(self, name: Argument, path: str = ".") -> Request[int]:
        """Empty the arrays and objects at ``path``, set the numbers to 0, and return how many changed."""
        return request("JSON.CLEAR", name, path)

    @command
    def type(self, name: Argument, path: str = ".") -> Request[Any]:
        """Return the type name of the value at ``path`` as ``str``, such as ``object`` or ``integer``."""
        decode = _type_names if _is_json_path(path) else _only_item
        return request("JSON.TYPE", name, path, decode=decode)

    @command
    def toggle(self, name: Argument, path: str = ".") -> Request[Any]:
        """Invert the boolean at ``path`` and return its new value."""
        return request("JSON.TOGGLE", name, path, decode=_booleans if _is_json_path(path) else _parse)

    @command
    def numincrby(self, name: Argument, path: str, number: float) -> Request[Any]:
        """Add to the number at ``path`` and return the new value."""
        decode = _numbers if _is_json_path(path) else _last_number
        return request("JSON.NUMINCRBY", name, path, _encode(number), decode=decode)

    @command
    def nummultby(self, name: Argument, path: str, number: float) -> Request[Any]:
        """Multiply the number at ``path`` and return the new value."""
        decode = _numbers if _is_json_path(path) else _last_number
        return request("JSON.NUMMULTBY", name, path, _encode(number), decode=decode)

    @command
    def strappend(self, name: Argument, value: str, path: str = ".") -> Request[Any]:
        """Append to the string at ``path`` and return its new length."""
        return request("JSON.STRAPPEND", name, path, _encode(value))

    @command
    def strlen(self, name: Argument, path: str = ".") -> Request[Any]:
        """Return the length of the string at ``path``."""
        return request("JSON.STRLEN", name, path)

    @command
    def arrappend(self, name: Argument, path: str, *values: Any) -> Request[Any]:
        """Append values to the array at ``path`` and return its new length."""
        return request("JSON.ARRAPPEND", name, path, *map(_encode, values))

    @command
    def arrinsert(self, name: Argument, path: str, index: int, *values: Any) -> Request[Any]:
        """Insert values before ``index`` in the array at ``path``, and return its new length."""
        return request("JSON.ARRINSERT", name, path, index, *map(_encode, values))

    @command
    def arrindex(
        self, name: Argument, path: str, scalar: Any, start: int | None = None, stop: int | None = None
    ) -> Request[Any]:
        """Return the first index of a value in the array at ``path``, or -1. ``stop`` is exclusive."""
        return request("JSON.ARRINDEX", name, path, _encode(scalar), start or 0, stop or 0)

    @command
    def arrlen(self, name: Argument, path: str = ".") -> Request[Any]:
        """Return the length of the array at ``path``."""
        return request("JSON.ARRLEN", name, path)

    @command
    def arrpop(self, name: Argument, path: str = ".", index: int = -1) -> Request[Any]:
        """Remove and return an element of the array at ``path``. Returns None for an empty array."""
        return request("JSON.ARRPOP", name, path, index, decode=_parse_each)

    @command
    def arrtrim(self, name: Argument, path: str, start: int, stop: int) -> Request[Any]:
        """Keep only the elements from ``start`` to ``stop`` inclusive, and return the new length."""
        return request("JSON.ARRTRIM", name, path, start, stop)

    @command
    def objkeys(self, name: Argument, path: str = ".") -> Request[Any]:
        """Return the member names of the object at ``path``, as ``str``."""
        return request("JSON.OBJKEYS", name, path, decode=replies.as_nested_strs)

    @command
    def objlen(self, name: Argument, path: str = ".") -> Request[Any]:
        """Return the number of members of the object at ``path``."""
        return request("JSON.OBJLEN", name, path)


def _is_json_path(path: str) -> bool:
    return path.startswith("$")


def _parse(reply: Any) -> Any:
    return None if reply is None else json.loads(reply)


def _parse_each(reply: Any) -> Any:
    return [_parse(item) for item in reply] if isinstance(reply, list) else _parse(reply)


def _merge_documents(part_indexes: list[int], part_replies: Sequence[Any]) -> list[Any]:
    return [_parse(reply) for reply in replies.merge_in_order(part_indexes, part_replies)]


def _type_names(reply: Any) -> Any:
    """Decode the reply of JSON.TYPE for a JSONPath, which RESP3 wraps in another array."""
    is_wrapped = isinstance(reply, list) and len(reply) == 1 and not isinstance(reply[0], (bytes, str))
    return replies.as_nested_strs(reply[0] if is_wrapped else reply)


def _only_item(reply: Any) -> Any:
    """Decode the reply of JSON.TYPE for a legacy path, which RESP3 wraps in an array."""
    while isinstance(reply, list):
        reply = reply[0] if reply else None
    return replies.as_nested_strs(reply)


def _booleans(reply: Any) -> Any:
    return None if reply is None else [None if item is None else bool(item) for item in reply]


def _numbers(reply: Any) -> Any:
    """Decode new numbers, which are JSON text in RESP2 and an array in RESP3."""
    return reply if isinstance(reply, list) else _parse(reply)


def _last_number(reply: Any) -> Any:
    if not isinstance(reply, list):
        return _parse(reply)
    return next((number for number in reversed(reply) if number is not None), None)
