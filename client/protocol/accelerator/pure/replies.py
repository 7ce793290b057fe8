"""Operations on lists of replies."""

from collections.abc import Callable, Sequence
from typing import Any

from pycluster.client.protocol.resp import INCOMPLETE


def read_replies(
    gets: Callable[[bool], Any], decode: bool, replies: list[Any], count: int, push_type: type
) -> Any:
    """Append the results of hiredis's ``gets(decode)`` to ``replies``, until that list has ``count`` items.

    Stops early at ``resp.INCOMPLETE`` or at a ``push_type``, and returns that value instead of None.
    """
    for _ in range(count - len(replies)):
        reply = gets(decode)
        if reply is INCOMPLETE or type(reply) is push_type:
            return reply
        replies.append(reply)
    return None


def store_results(target: list[Any], positions: list[int], values: Sequence[Any]) -> bool:
    """Store each reply at its position. Return whether every position has a reply that is not an error."""
    is_complete = len(values) == len(positions)
    for index, reply in enumerate(values):
        target[positions[index]] = reply
        if type(reply) is not bytes and isinstance(reply, Exception):
            is_complete = False
    return is_complete


def find_instances(values: Sequence[Any], base: type) -> list[int]:
    """Return the positions of the values whose type is ``base`` or a subclass of it."""
    # There are few distinct types, and usually none of them matches.
    kinds = {kind for kind in set(map(type, values)) if issubclass(kind, base)}
    return [position for position, value in enumerate(values) if type(value) in kinds] if kinds else []
