"""Reads bounded samples of values from both sides for comparison. Large values are never read in full."""

from collections.abc import Callable, Iterator, Sequence
from typing import Any

import attrs

from pycluster.client import AsyncCluster, ResponseError

ELEMENTS_MAX = 100
"""The approximate number of elements compared per collection, which bounds the cost of large ones."""
STRING_BYTES_MAX = 64 * 1024
EXPIRY_SLACK_MS = 5_000
"""A key that expires within this time may already be gone on one side because of clock skew."""
TIMEOUT_S = 60.0
"""Generous, because a network failure that breaks the replication link also forces these connections to
reconnect.
"""

Command = tuple[str | int | bytes, ...]


@attrs.frozen
class Look:
    """A sample of one key's value.

    Attributes:
        kind: The type as TYPE reports it, or ``none`` if the key does not exist.
        ttl_ms: The remaining TTL, or negative if the key does not expire.
        size: The length of the value, or None if ``part`` is the complete value.
        part: The sampled elements. For a hash, a dict by field.
    """

    kind: str
    ttl_ms: int = -1
    size: Any = 0
    part: Any = None

    def is_like(self, other: "Look") -> bool:
        """Return whether the two samples are consistent with equal values."""
        if self.kind == other.kind:
            expire = (self.ttl_ms < 0) == (other.ttl_ms < 0)
            return expire and (self.size, self.part) == (other.size, other.part)
        left = other if self.kind == "none" else self
        return "none" in (self.kind, other.kind) and 0 <= left.ttl_ms <= EXPIRY_SLACK_MS


def _as_it_is(reply: Any) -> Any:
    return reply


def _pairs(reply: Any) -> Any:
    """Normalize members and scores, which are pairs in RESP3 and a flat list in RESP2."""
    if reply and not isinstance(reply[0], (list, tuple)):
        reply = list(zip(reply[::2], reply[1::2], strict=True))
    return [(member, float(score)) for member, score in reply]


def _fields(reply: Any) -> Any:
    """Convert a RESP3 map, or its flat RESP2 form, to a dict."""
    return reply if isinstance(reply, dict) else dict(zip(reply[::2], reply[1::2], strict=True))


def _members(reply: Any) -> Any:
    return dict.fromkeys(reply, 1)


@attrs.frozen
class _Reading:
    """The commands that sample values of one type.

    Unordered collections are scanned on the first side. If the scan returns all elements, the other side is
    read in full and lengths are not compared, because they would include expired fields. Otherwise the
    scanned elements are looked up by name.
    """

    size: str
    first: Callable[[bytes], Command]
    seen: Callable[[Any], Any] = _as_it_is
    whole: str = ""
    by_name: str = ""

    def again(self, key: bytes, like: Look) -> Command:
        """Return the command that samples the same elements as `like` on the other side."""
        if not self.whole or not like.part:
            return self.first(key)
        return (self.whole, key) if like.size is None else (self.by_name, key, *like.part)


_READINGS = {
    "string": _Reading("STRLEN", lambda key: ("GETRANGE", key, 0, STRING_BYTES_MAX)),
    "list": _Reading("LLEN", lambda key: ("LRANGE", key, 0, ELEMENTS_MAX)),
    "zset": _Reading("ZCARD", lambda key: ("ZRANGE", key, 0, ELEMENTS_MAX, "WITHSCORES"), _pairs),
    "stream": _Reading("XLEN", lambda key: ("XRANGE", key, "-", "+", "COUNT", ELEMENTS_MAX)),
    "hash": _Reading(
        "HLEN", lambda key: ("HSCAN", key, 0, "COUNT", ELEMENTS_MAX), _fields, "HGETALL", "HMGET"
    ),
    "set": _Reading(
        "SCARD", lambda key: ("SSCAN", key, 0, "COUNT", ELEMENTS_MAX), _members, "SMEMBERS", "SMISMEMBER"
    ),
}
# For unsupported types, only the type is compared.
_OTHER = _Reading("", lambda key: ("TYPE", key))


async def look(cluster: AsyncCluster[bytes], keys: Sequence[bytes]) -> list[Look]:
    """Sample the values of `keys`. Raises ClusterError."""
    kinds = [_text(kind) for kind in await ask(cluster, [("TYPE", key) for key in keys])]
    return await _read(cluster, [(key, Look(kind)) for key, kind in zip(keys, kinds, strict=True)])


async def look_again(
    cluster: AsyncCluster[bytes], keys: Sequence[bytes], others: Sequence[Look]
) -> list[Look]:
    """Sample the same elements that `others` sampled on the other side. Raises ClusterError."""
    return await _read(cluster, list(zip(keys, others, strict=True)))


async def _read(cluster: AsyncCluster[bytes], wanted: Sequence[tuple[bytes, Look]]) -> list[Look]:
    commands: list[Command] = []
    for key, like in wanted:
        reading = _READINGS.get(like.kind, _OTHER)
        commands.append(("PTTL", key))
        if reading.size and like.size is not None:
            commands.append((reading.size, key))
        commands.append(reading.again(key, like))
    replies = iter(await ask(cluster, commands, raise_on_error=False))
    return [_seen(like, replies) for _key, like in wanted]


def _seen(like: Look, replies: Iterator[Any]) -> Look:
    reading = _READINGS.get(like.kind, _OTHER)
    ttl_ms = next(replies)
    size = next(replies) if reading.size and like.size is not None else like.size
    found = next(replies)
    if ttl_ms == -2:
        return Look("none")
    if isinstance(size, Exception) or isinstance(found, Exception):
        return Look("different type", ttl_ms)
    if reading is _OTHER:
        return Look(_text(found), ttl_ms)
    if reading.whole and not like.part:
        cursor, found = found
        size = None if int(cursor) == 0 else size
    elif reading.whole and like.size is not None:
        return Look(like.kind, ttl_ms, size, dict(zip(like.part, found, strict=True)))
    return Look(like.kind, ttl_ms, size, reading.seen(found))


def _text(word: bytes | str) -> str:
    return word.decode() if isinstance(word, bytes) else word


async def ask(
    cluster: AsyncCluster[bytes], commands: Sequence[Command], *, raise_on_error: bool = True
) -> list[Any]:
    """Pipeline `commands` and return the replies. Raises ClusterError.

    Error replies are raised, or returned in place if `raise_on_error` is false.
    """
    pipeline = cluster.pipeline(raise_on_error=raise_on_error)
    for command in commands:
        pipeline.queue(*command)
    replies = await pipeline.execute(timeout_s=TIMEOUT_S)
    for reply in replies:
        if isinstance(reply, Exception) and not isinstance(reply, ResponseError):
            raise reply
    return replies
