"""The slow log and the hot and big keys of all nodes; no I/O."""

from collections.abc import Callable, Sequence
from typing import Any

import attrs

from pycluster.supervisor.figures.gathering import Gathered, NodeAnswer
from pycluster.supervisor.figures.hot_keys import HotKey, HotKeysQuestion, keys_of_all
from pycluster.supervisor.report.key_names import shown
from pycluster.supervisor.report.node_replies import ProbeError, pack_words
from pycluster.supervisor.web.credentials import is_denial

ROWS_MAX = 10
CALLS_ASKED = 20
NAME_WIDTH = 100
CALL_WIDTH = 200


@attrs.frozen(kw_only=True)
class SlowCall:
    """A slow log entry. `words` is the command line, decoded with `surrogateescape`."""

    unix_s: int
    took_us: int
    words: str


@attrs.frozen(kw_only=True)
class Lists:
    """The slow log, hot keys and big keys of one node. A field is None if the user lacks permission for its
    command.
    """

    slow: tuple[SlowCall, ...] | None = None
    hot: tuple[HotKey, ...] | None = None
    big: tuple[HotKey, ...] | None = None


class ListsQuestion:
    """A pipelined query for a node's slow log, hot keys and big keys."""

    text_errors = "surrogateescape"

    def __init__(self) -> None:
        self._hot = HotKeysQuestion.about(["READS", "WRITES"], ROWS_MAX)
        self._big = HotKeysQuestion.about(["MEMORY"], ROWS_MAX)
        slow = pack_words(("SLOWLOG", "GET", str(CALLS_ASKED)))
        self.request = slow + self._hot.request + self._big.request
        self.replies_count = 1 + self._hot.replies_count + self._big.replies_count

    def read(self, replies: Sequence[object]) -> Lists:
        """Parse the replies. Older nodes do not support hot keys."""
        slow, *rest = replies
        hot, big = rest[: self._hot.replies_count], rest[self._hot.replies_count :]
        return Lists(slow=_calls(slow), hot=_keys(self._hot, hot), big=_keys(self._big, big))


def slow_calls(now: Gathered[Lists | None]) -> list[dict[str, Any]] | None:
    """Return the newest slow log entries of all nodes, or None if the user may not read them."""
    if _is_denied(now, lambda lists: lists.slow):
        return None
    calls = [
        (each.plan.name, call) for each in now.answers if each.figures for call in each.figures.slow or ()
    ]
    newest = sorted(calls, key=lambda each: -each[1].unix_s)[:ROWS_MAX]
    return [
        {
            "node": node,
            "unix_s": call.unix_s,
            "took_us": call.took_us,
            "call": shown(call.words, width=CALL_WIDTH),
        }
        for node, call in newest
    ]


def hot_keys(now: Gathered[Lists | None]) -> list[dict[str, Any]] | None:
    """Return the most frequently accessed keys, formatted for the page."""
    return _named(now, lambda lists: lists.hot, by_size=False)


def big_keys(now: Gathered[Lists | None]) -> list[dict[str, Any]] | None:
    """Return the largest keys, formatted for the page."""
    return _named(now, lambda lists: lists.big, by_size=True)


def _named(
    now: Gathered[Lists | None], part: Callable[[Lists], tuple[HotKey, ...] | None], *, by_size: bool
) -> list[dict[str, Any]] | None:
    if _is_denied(now, part):
        return None
    answers = tuple(
        NodeAnswer(plan=answer.plan, host=answer.host, figures=part(answer.figures or Lists()))
        for answer in now.answers
    )
    keys = keys_of_all(Gathered(config=now.config, answers=answers, bus=now.bus), by_size=by_size)
    return [
        {**each.to_plain(), "key": shown(each.key.name, width=NAME_WIDTH)}
        for each in keys[:ROWS_MAX]
        if each.key.size_bytes or not by_size
    ]


def _is_denied(now: Gathered[Lists | None], part: Callable[[Lists], object]) -> bool:
    """True if every responding node denied access to a list."""
    answered = [answer.figures or Lists() for answer in now.answers if not answer.problem]
    return bool(answered) and all(part(lists) is None for lists in answered)


def _calls(reply: object) -> tuple[SlowCall, ...] | None:
    if is_denial(reply):
        return None
    if not isinstance(reply, list):
        return ()
    return tuple(
        SlowCall(unix_s=unix_s, took_us=took_us, words=" ".join(map(str, words)))
        for _, unix_s, took_us, words, *_ in reply
    )


def _keys(question: HotKeysQuestion, replies: Sequence[object]) -> tuple[HotKey, ...] | None:
    if any(map(is_denial, replies)):
        return None
    try:
        return question.read(replies)
    except ProbeError:
        return ()
