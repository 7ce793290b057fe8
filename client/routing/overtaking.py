"""Finds the commands of a pipeline that a node executed after it had rejected an earlier one on the same key.

That happens while the keys of a slot are split between two nodes, or if the node starts to serve the slot in
the middle of the pipeline. A plain retry of the rejected command would reverse the order of the two.
"""

from collections.abc import Sequence
from typing import Any

import attrs

from pycluster.client.errors import NoAckError, ResponseError
from pycluster.client.protocol.command_table import READ
from pycluster.client.protocol.resp import encode
from pycluster.client.routing.batch_items import BatchItem
from pycluster.client.routing.redirects import FailureKind, classify
from pycluster.client.slots import key_slot


@attrs.frozen
class Overtaking:
    """The commands of one round that must be treated specially.

    Attributes:
        overtaken: The commands that must not be sent again, because a later write has run.
        early_reads: The reads that must be repeated after a rejected command.
    """

    overtaken: set[BatchItem] = attrs.field(factory=set)
    early_reads: set[BatchItem] = attrs.field(factory=set)


def is_retried_rejection(reply: object) -> bool:
    """Return whether a reply means that the command has not run and will be sent again."""
    return (
        isinstance(reply, ResponseError)
        and not isinstance(reply, NoAckError)
        and classify(reply) is not FailureKind.NOT_RETRYABLE
    )


def find_overtaking(items: Sequence[BatchItem | None], replies: Sequence[Any]) -> Overtaking:
    """Compare the order of one node's rejections and results."""
    found = Overtaking()
    waiting: dict[int, dict[bytes, list[BatchItem]]] = {}
    for item, reply in zip(items, replies, strict=False):
        if item is None or item.slot is None:
            continue
        if is_retried_rejection(reply):
            by_key = waiting.setdefault(item.slot, {})
            for key in _possible_keys(item):
                by_key.setdefault(key, []).append(item)
        elif item.slot in waiting and not isinstance(reply, ResponseError):
            by_key = waiting[item.slot]
            keys = _possible_keys(item) & by_key.keys()
            # A read with a token would return its stored reply again.
            if item.request.access is not READ or item.session is not None:
                earlier = {each for key in keys for each in by_key.pop(key)}
                if not earlier.isdisjoint(found.early_reads):
                    # That read cannot be repeated, so the commands that it has overtaken must not run either.
                    earlier.update(*waiting.pop(item.slot).values())
                found.overtaken.update(earlier)
            elif keys:
                found.early_reads.add(item)
                for key in _possible_keys(item):
                    by_key.setdefault(key, []).append(item)
    found.early_reads.difference_update(found.overtaken)
    return found


def _possible_keys(item: BatchItem) -> set[bytes]:
    """Return the arguments that hash to the command's slot, which include all of its keys in a cluster."""
    return {arg for arg in map(encode, item.request.args[1:]) if key_slot(arg) == item.slot}
