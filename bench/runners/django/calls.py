"""The measured calls of Django's cache API."""

from typing import Literal

import attrs

type ValueName = Literal["dict", "page", "number"]


@attrs.frozen
class CacheCall:
    """A method of the cache API and the state of its keys.

    Attributes:
        detail: The text after the method's name in a table.
        stored: The value of each key before the call, or None if the keys are missing.
        written: The value that is passed to the method.
        key_count: The number of keys per call.
        is_repeatable: Whether the call leaves its keys as it found them.
        count: The number of calls per lap.
    """

    method: str
    detail: str = ""
    stored: ValueName | None = "dict"
    written: ValueName | None = None
    key_count: int = 1
    is_repeatable: bool = True
    count: int = 40


CALLS = {
    "get": CacheCall("get", count=100),
    "get-miss": CacheCall("get", ", miss", stored=None),
    "get-page": CacheCall("get", ", 50 kB page", stored="page", count=20),
    "set": CacheCall("set", written="dict", count=100),
    "set-page": CacheCall("set", ", 50 kB page", stored="page", written="page", count=20),
    "add-new": CacheCall("add", ", new key", stored=None, written="dict", is_repeatable=False),
    "add-existing": CacheCall("add", ", existing key", written="dict"),
    "get_or_set": CacheCall("get_or_set", ", hit", written="dict"),
    "get_or_set-miss": CacheCall(
        "get_or_set", ", miss", stored=None, written="dict", is_repeatable=False, count=20
    ),
    "has_key": CacheCall("has_key"),
    "touch": CacheCall("touch"),
    "delete": CacheCall("delete", is_repeatable=False),
    "incr": CacheCall("incr", stored="number", is_repeatable=False),
    "decr": CacheCall("decr", stored="number", is_repeatable=False),
    "incr_version": CacheCall("incr_version", is_repeatable=False, count=20),
    "decr_version": CacheCall("decr_version", is_repeatable=False, count=20),
    "get_many": CacheCall("get_many", " of 20", key_count=20, count=10),
    "set_many": CacheCall("set_many", " of 20", written="dict", key_count=20, count=10),
    "delete_many": CacheCall("delete_many", " of 20", key_count=20, is_repeatable=False, count=10),
    "clear": CacheCall("clear", " of 100 keys", key_count=100, is_repeatable=False, count=1),
}
