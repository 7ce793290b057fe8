"""Reads bounded samples of values from both sides for comparison. Large values are never read in full."""

import json
import math
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import attrs

from pycluster.client import AsyncCluster, ResponseError
from pycluster.transfer.replies import decode, reply_to_dict

ELEMENTS_MAX = 100
"""The approximate number of elements compared per collection, which bounds the cost of large collections."""
COLLECTION_BYTES_MAX = 1024 * 1024
"""Fewer elements are compared if they would exceed this size."""
LOOKUP_BYTES_MAX = 256 * 1024
"""The total size of the names that are looked up on the other side, which may have a lower request limit."""
STRING_BYTES_MAX = 64 * 1024
JSON_BYTES_MAX = 256 * 1024
"""A JSON document that uses more memory than this is compared only by its number of top-level members."""
JSON_FLOAT_TOLERANCE = 2**-7
"""Redis can store an array of numbers with as little as BFLOAT16's precision, and prints it rounded."""
EXPIRY_SLACK_MS = 5_000
"""A key that expires within this time may already be gone on one side because of clock skew."""
TIMEOUT_S = 60.0
"""Generous, because a network failure that breaks the replication link also forces these connections to
reconnect.
"""

Command = tuple[str | int | bytes, ...]


@attrs.frozen
class ValueSample:
    """A sample of one key's value.

    Attributes:
        kind: The type as TYPE reports it, or ``none`` if the key does not exist.
        ttl_ms: The remaining TTL, or negative if the key does not expire.
        size: The length of the value, or None if ``part`` is the complete value.
        part: The sampled elements. For a hash, a dict by field.
        count: The approximate number of elements that the sample requests. With 0, it has only `size`.
    """

    kind: str
    ttl_ms: int = -1
    size: Any = 0
    part: Any = None
    count: int = ELEMENTS_MAX

    def matches(self, other: ValueSample) -> bool:
        """Return whether the two samples are consistent with equal values."""
        if self.kind == other.kind:
            same_persistence = (self.ttl_ms < 0) == (other.ttl_ms < 0)
            return same_persistence and (self.size, self.part) == (other.size, other.part)
        existing = other if self.kind == "none" else self
        return "none" in (self.kind, other.kind) and 0 <= existing.ttl_ms <= EXPIRY_SLACK_MS


def _identity(reply: Any) -> Any:
    return reply


def _normalize_score_pairs(reply: Any) -> Any:
    """Normalize members and scores, which are pairs in RESP3 and a flat list in RESP2."""
    if reply and not isinstance(reply[0], (list, tuple)):
        reply = list(zip(reply[::2], reply[1::2], strict=True))
    return [(member, float(score)) for member, score in reply]


def _members_to_dict(reply: Any) -> Any:
    return dict.fromkeys(reply, 1)


class _ApproximateFloat(float):
    """A fractional number of a JSON document."""

    def __eq__(self, other: object) -> bool:
        return isinstance(other, int | float) and math.isclose(self, other, rel_tol=JSON_FLOAT_TOLERANCE)

    __hash__ = None  # type: ignore[assignment]


def _parse_json(reply: Any) -> Any:
    """Parse a document, because servers differ in how they print numbers and escapes."""
    return None if reply is None else json.loads(decode(reply), parse_float=_ApproximateFloat)


def _info_fields(*names: str) -> Callable[[Any], Any]:
    """Return a function that selects fields of an INFO reply. Sizes differ between servers."""
    return lambda reply: {name: reply_to_dict(reply).get(name.encode()) for name in names}


def _top_counts(reply: Any) -> Any:
    """Sort the counts of a top-k list. Servers order items with equal counts differently."""
    return sorted(reply_to_dict(reply).items())[:ELEMENTS_MAX]


@attrs.frozen
class _Sampler:
    """The commands that sample values of one type.

    Unordered collections are scanned on the first side. If the scan returns all elements, the other side is
    read in full and lengths are not compared, because the lengths would include expired fields. Otherwise the
    scanned elements are looked up by name.
    """

    length_command: str
    sample_command: Callable[[bytes, int], Command]
    normalize: Callable[[Any], Any] = _identity
    read_all_command: str = ""
    lookup_command: str = ""

    def matching_command(self, key: bytes, reference: ValueSample) -> Command:
        """Return the command that samples the same elements as `reference` on the other side."""
        if not reference.count:
            return (self.length_command, key)
        if not self.read_all_command or not reference.part:
            return self.sample_command(key, reference.count)
        return (
            (self.read_all_command, key)
            if reference.size is None
            else (self.lookup_command, key, *reference.part)
        )


_JSON_KIND = "ReJSON-RL"
_LARGE_JSON_KIND = "large JSON document"
_COLLECTION_KINDS = frozenset({"list", "zset", "stream", "hash", "set"})
_SAMPLERS = {
    _JSON_KIND: _Sampler("", lambda key, _count: ("JSON.GET", key), _parse_json),
    _LARGE_JSON_KIND: _Sampler("", lambda key, _count: ("JSON.OBJLEN", key, "$")),
    "MBbloom--": _Sampler(
        "BF.CARD", lambda key, _count: ("BF.INFO", key), _info_fields("Capacity", "Number of filters")
    ),
    "MBbloomCF": _Sampler(
        "",
        lambda key, _count: ("CF.INFO", key),
        _info_fields("Number of buckets", "Bucket size", "Number of items inserted"),
    ),
    "CMSk-TYPE": _Sampler("", lambda key, _count: ("CMS.INFO", key), _info_fields("width", "depth", "count")),
    "TopK-TYPE": _Sampler("", lambda key, _count: ("TOPK.LIST", key, "WITHCOUNT"), _top_counts),
    "TDIS-TYPE": _Sampler(
        "", lambda key, _count: ("TDIGEST.INFO", key), _info_fields("Compression", "Observations")
    ),
    "vectorset": _Sampler(
        "VCARD", lambda key, _count: ("VINFO", key), _info_fields("quant-type", "vector-dim")
    ),
    "string": _Sampler("STRLEN", lambda key, _count: ("GETRANGE", key, 0, STRING_BYTES_MAX)),
    "list": _Sampler("LLEN", lambda key, count: ("LRANGE", key, 0, count)),
    "zset": _Sampler(
        "ZCARD", lambda key, count: ("ZRANGE", key, 0, count, "WITHSCORES"), _normalize_score_pairs
    ),
    "stream": _Sampler("XLEN", lambda key, count: ("XRANGE", key, "-", "+", "COUNT", count)),
    "hash": _Sampler(
        "HLEN", lambda key, count: ("HSCAN", key, 0, "COUNT", count), reply_to_dict, "HGETALL", "HMGET"
    ),
    "set": _Sampler(
        "SCARD",
        lambda key, count: ("SSCAN", key, 0, "COUNT", count),
        _members_to_dict,
        "SMEMBERS",
        "SMISMEMBER",
    ),
}
# For unsupported types, only the type is compared.
_TYPE_ONLY_SAMPLER = _Sampler("", lambda key, _count: ("TYPE", key))


async def sample_values(cluster: AsyncCluster[bytes], keys: Sequence[bytes]) -> list[ValueSample]:
    """Sample the values of `keys`. Raises ClusterError."""
    commands: list[Command] = [each for key in keys for each in (("TYPE", key), ("MEMORY", "USAGE", key))]
    replies = await execute_pipeline(cluster, commands, raise_on_error=False)
    references = []
    for key, kind, usage in zip(keys, replies[::2], replies[1::2], strict=True):
        if isinstance(kind, Exception):
            raise kind
        # Assume size 0 if MEMORY USAGE is denied or the key no longer exists.
        references.append(
            await _plan_sample(cluster, key, decode(kind), usage if isinstance(usage, int) else 0)
        )
    return await _read_samples(cluster, list(zip(keys, references, strict=True)))


async def _plan_sample(cluster: AsyncCluster[bytes], key: bytes, kind: str, memory_bytes: int) -> ValueSample:
    """Return an empty sample that selects a part of the value of a bounded size."""
    if kind == _JSON_KIND and memory_bytes > JSON_BYTES_MAX:
        return ValueSample(_LARGE_JSON_KIND)
    if kind in _COLLECTION_KINDS and memory_bytes > COLLECTION_BYTES_MAX:
        command = (_SAMPLERS[kind].length_command, key)
        (length,) = await execute_pipeline(cluster, [command], raise_on_error=False)
        count = COLLECTION_BYTES_MAX * length // memory_bytes if isinstance(length, int) else 1
        return ValueSample(kind, count=min(max(count, 1), ELEMENTS_MAX))
    return ValueSample(kind)


async def sample_same_elements(
    cluster: AsyncCluster[bytes], keys: Sequence[bytes], references: Sequence[ValueSample]
) -> list[ValueSample]:
    """Sample the same elements that `references` sampled on the other side. Raises ClusterError."""
    return await _read_samples(cluster, list(zip(keys, references, strict=True)))


async def _read_samples(
    cluster: AsyncCluster[bytes], requests: Sequence[tuple[bytes, ValueSample]]
) -> list[ValueSample]:
    commands: list[Command] = []
    for key, reference in requests:
        sampler = _SAMPLERS.get(reference.kind, _TYPE_ONLY_SAMPLER)
        commands.append(("PTTL", key))
        if sampler.length_command and reference.size is not None:
            commands.append((sampler.length_command, key))
        commands.append(sampler.matching_command(key, reference))
    replies = iter(await execute_pipeline(cluster, commands, raise_on_error=False))
    return [_parse_sample(reference, replies) for _key, reference in requests]


def _parse_sample(reference: ValueSample, replies: Iterator[Any]) -> ValueSample:
    sampler = _SAMPLERS.get(reference.kind, _TYPE_ONLY_SAMPLER)
    ttl_ms = next(replies)
    size = next(replies) if sampler.length_command and reference.size is not None else reference.size
    found = next(replies)
    if ttl_ms == -2:
        return ValueSample("none")
    if isinstance(size, Exception) or isinstance(found, Exception):
        return ValueSample("different type", ttl_ms)
    if sampler is _TYPE_ONLY_SAMPLER:
        return ValueSample(decode(found), ttl_ms)
    if not reference.count:
        return ValueSample(reference.kind, ttl_ms, size, count=0)
    if sampler.read_all_command and not reference.part:
        cursor, found = found
        if int(cursor) != 0:
            part = _limit_names(sampler.normalize(found))
            return ValueSample(reference.kind, ttl_ms, size, part or None, len(part))
        size = None
    elif sampler.read_all_command and reference.size is not None:
        return ValueSample(reference.kind, ttl_ms, size, dict(zip(reference.part, found, strict=True)))
    return ValueSample(reference.kind, ttl_ms, size, sampler.normalize(found), reference.count)


def _limit_names(elements: dict[bytes, Any]) -> dict[bytes, Any]:
    """Return the elements whose names fit in one lookup."""
    kept, free_bytes = {}, LOOKUP_BYTES_MAX
    for name, value in elements.items():
        if len(name) <= free_bytes:
            kept[name] = value
            free_bytes -= len(name)
    return kept


async def execute_pipeline(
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
