"""The slow log and the hot and big keys of all nodes; no I/O."""

from collections.abc import Callable
from typing import Any

import attrs

from pycluster.supervisor.metrics.credentials import is_auth_error
from pycluster.supervisor.metrics.polled_keys import POLLED_KEYS
from pycluster.supervisor.metrics.stats.hot_keys import HotKey, hot_keys_query, merge_hot_keys, parse_hot_keys
from pycluster.supervisor.metrics.stats.rates import MONITORING_COMMANDS
from pycluster.supervisor.monitoring.connections.exchange import ProbeError, Query, Replies
from pycluster.supervisor.monitoring.report.key_names import format_key
from pycluster.supervisor.monitoring.sample import Sample

ROWS_MAX = 10
SLOWLOG_FETCH_COUNT = 128
KEY_NAME_WIDTH = 100
COMMAND_LINE_WIDTH = 200


@attrs.frozen(kw_only=True)
class SlowLogEntry:
    """A slow log entry. `command_line` is the command line, decoded with `surrogateescape`."""

    unix_s: int
    took_us: int
    command_line: str


@attrs.frozen(kw_only=True)
class NodeTopLists:
    """A node's slow log, hot keys and big keys. A field is None if the user may not run its command."""

    slow: tuple[SlowLogEntry, ...] | None = None
    hot: tuple[HotKey, ...] | None = None
    big: tuple[HotKey, ...] | None = None


def _parse_top_lists(replies: Replies) -> NodeTopLists:
    slow, reads, writes, big = replies.values()
    return NodeTopLists(slow=_parse_slowlog(slow), hot=_parse_keys(reads, writes), big=_parse_keys(big))


_KEYS_QUERY = hot_keys_query(["READS", "WRITES", "MEMORY"], ROWS_MAX)
TOP_LISTS_QUERY = Query(
    [("SLOWLOG", "GET", str(SLOWLOG_FETCH_COUNT)), *_KEYS_QUERY.commands], _parse_top_lists, "surrogateescape"
)


def slowlog_entries(sample: Sample[NodeTopLists | None]) -> list[dict[str, Any]] | None:
    """Return the newest slow log entries of all nodes, or None if the user may not read them."""
    if _is_denied(sample, lambda lists: lists.slow):
        return None
    calls = [(each.plan.name, call) for each in sample.nodes if each.reply for call in each.reply.slow or ()]
    newest = sorted(calls, key=lambda each: -each[1].unix_s)[:ROWS_MAX]
    return [
        {
            "node": node,
            "unix_s": call.unix_s,
            "took_us": call.took_us,
            "call": format_key(call.command_line, width=COMMAND_LINE_WIDTH),
        }
        for node, call in newest
    ]


def top_keys(sample: Sample[NodeTopLists | None], *, by_size: bool) -> list[dict[str, Any]] | None:
    """Return the largest or the most frequently accessed keys, formatted for the page."""

    def select(lists: NodeTopLists) -> tuple[HotKey, ...] | None:
        return lists.big if by_size else lists.hot

    if _is_denied(sample, select):
        return None
    by_node = {node_id: select(lists) or () for node_id, lists in sample.replies.items() if lists}
    keys = merge_hot_keys(sample, by_node, by_size=by_size)
    return [
        {**each.to_plain(), "key": format_key(each.key.name, width=KEY_NAME_WIDTH)}
        for each in keys[:ROWS_MAX]
        if each.key.size_bytes or not by_size
    ]


def _is_denied(sample: Sample[NodeTopLists | None], select: Callable[[NodeTopLists], object]) -> bool:
    """True if every responding node denied access to a list."""
    answered = [answer.reply or NodeTopLists() for answer in sample.nodes if not answer.problem]
    return bool(answered) and all(select(lists) is None for lists in answered)


def _parse_slowlog(reply: object) -> tuple[SlowLogEntry, ...] | None:
    if is_auth_error(reply):
        return None
    entries = reply if isinstance(reply, list) else ()
    return tuple(
        SlowLogEntry(unix_s=unix_s, took_us=took_us, command_line=" ".join(map(str, command_line)))
        for _, unix_s, took_us, command_line, *_ in entries
        if MONITORING_COMMANDS.isdisjoint("|".join(command_line[:count]).lower() for count in (1, 2))
        and POLLED_KEYS.isdisjoint(command_line)
    )


def _parse_keys(*replies: object) -> tuple[HotKey, ...] | None:
    if any(map(is_auth_error, replies)):
        return None
    try:
        return parse_hot_keys(replies)
    except ProbeError:  # The node may be loading, or may not track hot keys.
        return ()
