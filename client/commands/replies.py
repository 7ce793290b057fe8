"""Reply decoders: functions that convert one or more raw replies to a command's result.

Some replies have different shapes in RESP2 and RESP3. The decoders return the same result for both, which
matches the result that redis-py returns.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from pycluster.client.errors import raise_first_error
from pycluster.client.protocol import accelerator

type Cast = Callable[[Any], Any]
"""Converts a score to the caller's type: either ``float``, or a function that takes the score as text."""


def as_bool(reply: Any) -> bool:
    """Return True for an OK or 1 reply, and False for null or 0 (a condition was not met)."""
    return bool(reply)


def discard(reply: Any) -> None:
    """Discard the reply of a command whose only successful reply is OK."""


def as_int(reply: Any) -> int:
    """Decode an integer reply."""
    return int(reply)


def as_float(reply: Any) -> float:
    """Decode a float, which RESP2 sends as text."""
    return float(reply)


def as_float_or_none(reply: Any) -> float | None:
    """Decode a float, or return None for a null reply."""
    return None if reply is None else float(reply)


def as_floats(reply: Any) -> list[float | None]:
    """Decode a list of floats, with None for each null."""
    return [as_float_or_none(item) for item in reply]


def as_str(reply: Any) -> str:
    """Decode a protocol string, such as a type name, to ``str`` regardless of ``decode_responses``."""
    return reply.decode() if isinstance(reply, bytes) else str(reply)


def as_str_or_none(reply: Any) -> str | None:
    """Decode a protocol string, or return None for a null reply."""
    return None if reply is None else as_str(reply)


def as_strs(reply: Any) -> list[str | None]:
    """Decode a list of protocol strings, with None for each null."""
    return [as_str_or_none(item) for item in reply]


def as_nested_strs(reply: Any) -> Any:
    """Decode all strings in a nested reply to ``str``."""
    if isinstance(reply, dict):
        return {as_nested_strs(name): as_nested_strs(value) for name, value in reply.items()}
    if isinstance(reply, list):
        return [as_nested_strs(item) for item in reply]
    return reply.decode("utf-8", "surrogateescape") if isinstance(reply, bytes) else reply


def as_bools(reply: Any) -> list[bool]:
    """Decode a list of 1s and 0s to booleans."""
    return [bool(item) for item in reply]


def item_results_decoder(cast: Cast = lambda result: result) -> Callable[[Any], list[Any]]:
    """Return a decoder for a list with one result per item. It raises the error of the first failed item."""

    def decode(reply: Any) -> list[Any]:
        return [cast(result) for result in raise_first_error(reply)]

    return decode


def as_set(reply: Any) -> set[Any]:
    """Decode a list of members to a set."""
    return set(reply)


def as_tuple(reply: Any) -> tuple[Any, ...] | None:
    """Decode the reply of a blocking pop to ``(key, element)``, or None on timeout."""
    return tuple(reply) if reply else None


def as_dict(reply: Any) -> dict[Any, Any]:
    """Decode a RESP3 map, or a RESP2 list of alternating fields and values, to a dict."""
    if isinstance(reply, dict):
        return reply
    items = iter(reply or ())
    return dict(zip(items, items, strict=True))


def as_str_dict(reply: Any) -> dict[str, Any]:
    """Decode a map to a dict with ``str`` keys."""
    return {as_str(name): value for name, value in as_dict(reply).items()}


def as_str_dicts(reply: Any) -> list[dict[str, Any]]:
    """Decode a list of maps to dicts with ``str`` keys."""
    return [as_str_dict(item) for item in reply]


def flatten_pairs(reply: Any) -> Any:
    """Flatten RESP3's list of pairs into the alternating list that RESP2 returns."""
    if reply and isinstance(reply[0], list):
        return [value for pair in reply for value in pair]
    return reply


def flatten_maps(reply: Any) -> Any:
    """Recursively convert maps to lists of alternating keys and values, as in RESP2."""
    if isinstance(reply, dict):
        return [flatten_maps(value) for pair in reply.items() for value in pair]
    return [flatten_maps(item) for item in reply] if isinstance(reply, list) else reply


def format_score(score: Any) -> bytes | str:
    """Format a score as RESP2 does."""
    if isinstance(score, (bytes, str)):
        return score
    return (repr(int(score)) if score.is_integer() and abs(score) < 1e17 else repr(score)).encode()


def _cast_score(score: Any, cast: Cast, reference: Any = None) -> Any:
    if cast is float:
        return float(score)
    try:
        return cast(_match_string_type(reference, format_score(score)))
    except TypeError, ValueError:
        return cast(float(score))


def _member_score_pairs(reply: Any) -> Iterator[tuple[Any, Any]]:
    """Iterate over ``(member, score)`` pairs. The reply is nested in RESP3, but flat in RESP2 or for one
    pair.
    """
    if reply and isinstance(reply[0], list):
        return ((member, score) for member, score in reply)
    items = iter(reply or ())
    return zip(items, items, strict=True)


def scored_members_decoder(cast: Cast = float) -> Callable[[Any], list[tuple[Any, Any]]]:
    """Return a decoder for a list of ``(member, score)`` pairs."""
    return lambda reply: [
        (member, _cast_score(score, cast, member)) for member, score in _member_score_pairs(reply)
    ]


def as_flat_scored_members(reply: Any) -> list[Any]:
    """Decode to a flat list of alternating members and scores, with the scores as text."""
    return [
        value
        for member, score in _member_score_pairs(reply)
        for value in (member, _match_string_type(member, format_score(score)))
    ]


def zmpop_result(reply: Any) -> list[Any] | None:
    """Decode a ZMPOP reply to ``[key, [[member, score], ...]]``, with the scores as text."""
    if not reply:
        return None
    return [
        reply[0],
        [[member, _match_string_type(member, format_score(score))] for member, score in reply[1]],
    ]


def _match_string_type(reference: Any, value: bytes | str) -> bytes | str:
    """Decode ``value`` to ``str`` if ``reference`` is a ``str``."""
    return value.decode() if isinstance(reference, str) and isinstance(value, bytes) else value


def rank_with_score_decoder(cast: Cast) -> Callable[[Any], list[Any] | None]:
    """Return a decoder for a ``[rank, score]`` reply."""
    return lambda reply: None if reply is None else [reply[0], _cast_score(reply[1], cast)]


def as_key_member_score(reply: Any) -> tuple[Any, Any, float] | None:
    """Decode a BZPOPMIN or BZPOPMAX reply to ``(key, member, score)``, or None on timeout."""
    return (reply[0], reply[1], float(reply[2])) if reply else None


def as_stream_entries(reply: Any) -> list[tuple[Any, dict[Any, Any] | None]]:
    """Decode stream entries to ``(id, fields)`` pairs. An entry that has been deleted has no fields."""
    return [_as_stream_entry(item) for item in reply or ()]


def _as_stream_entry(entry: Any) -> tuple[Any, Any]:
    return (None, None) if entry is None else (entry[0], as_dict(entry[1]))


def as_streams(reply: Any) -> list[list[Any]]:
    """Decode an XREAD or XREADGROUP reply to a list of ``[stream, entries]``."""
    rows = reply.items() if isinstance(reply, Mapping) else reply or ()
    return [[name, as_stream_entries(raw_entries)] for name, raw_entries in rows]


def autoclaim_result(reply: Any) -> list[Any]:
    """Decode an XAUTOCLAIM reply: the next cursor, the claimed entries and the IDs of deleted entries."""
    return [reply[0], as_stream_entries(reply[1]), *reply[2:]]


def pending_summary(reply: Any) -> dict[str, Any]:
    """Decode an XPENDING summary: the number of pending entries, in total and per consumer."""
    count, first, last, consumers = reply
    rows = [{"name": name, "pending": int(number)} for name, number in consumers or ()]
    return {"pending": count, "min": first, "max": last, "consumers": rows}


def pending_entries(reply: Any) -> list[dict[str, Any]]:
    """Decode an extended XPENDING reply to one dict per pending entry."""
    names = ("message_id", "consumer", "time_since_delivered", "times_delivered")
    return [dict(zip(names, row, strict=True)) for row in reply]


def stream_info(reply: Any) -> dict[str, Any]:
    """Decode an XINFO STREAM reply."""
    info = as_str_dict(reply)
    for name in ("first-entry", "last-entry"):
        info[name] = info[name] and _as_stream_entry(info[name])
    return info


def full_stream_info(reply: Any) -> dict[str, Any]:
    """Decode an XINFO STREAM FULL reply."""
    info = as_str_dict(reply)
    info["entries"] = dict(as_stream_entries(info["entries"]))
    info["groups"] = as_str_dicts(info["groups"])
    for group in info["groups"]:
        group["consumers"] = as_str_dicts(group["consumers"])
    return info


def as_geo_positions(reply: Any) -> list[tuple[float, float] | None]:
    """Decode a GEOPOS reply to ``(longitude, latitude)`` pairs, with None for each missing member."""
    return [item and (float(item[0]), float(item[1])) for item in reply]


def geo_results_decoder(*, dist: bool, hash_: bool, coord: bool) -> Callable[[Any], list[Any]]:
    """Return a decoder for geo search results: member names, or lists of a name and the requested details."""
    casts: list[Cast] = [lambda member: member]
    casts += [float] * dist + [int] * hash_ + [lambda point: (float(point[0]), float(point[1]))] * coord
    if len(casts) == 1:
        return list
    return lambda reply: [[cast(part) for cast, part in zip(casts, row, strict=True)] for row in reply]


def scan_page_decoder(decode_page: Callable[[Any], Any]) -> Callable[[Any], tuple[int, Any]]:
    """Return a decoder for a scan reply, which yields the next cursor and the decoded page."""
    return lambda reply: (int(reply[0]), decode_page(reply[1]))


def tuple_list_decoder(size: int) -> Callable[[Any], list[tuple[Any, ...]]]:
    """Return a decoder that groups a flat list into tuples of ``size`` values."""
    return lambda reply: list(zip(*([iter(reply)] * size), strict=True))


def merge_in_order(part_indexes: list[int], part_replies: Sequence[Any]) -> list[Any]:
    """Merge the list replies of a split command, restoring the original order of its keys."""
    return accelerator.merge_in_order(part_indexes, part_replies)


def sum_parts(part_indexes: list[int], part_replies: Sequence[Any]) -> int:
    """Sum the integer replies of a split command."""
    return sum(part_replies)


def discard_parts(part_indexes: list[int], part_replies: Sequence[Any]) -> None:
    """Discard the replies of a split command whose only successful reply is OK."""


def true_per_part(part_indexes: list[int], part_replies: Sequence[Any]) -> list[bool]:
    """Return True for each part of a split command whose only successful reply is OK."""
    return [True] * len(part_replies)


def all_succeeded(node_replies: Sequence[Any]) -> bool:
    """Return True for a broadcast command. The replies are merged only if every node succeeded."""
    return True


def first_reply(node_replies: Sequence[Any]) -> Any:
    """Return the first reply. Used for broadcast commands to which all primaries give the same reply."""
    return node_replies[0]
