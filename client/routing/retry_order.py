"""Keeps the commands of one slot in order while they are retried.

Only the first failed command of a slot is retried. The rest follow once a node has answered it. If they were
sent together, a node that is promoted in the middle of the pipeline would reject the first commands and
execute the last.
"""

import attrs

from pycluster.client.address import Address
from pycluster.client.errors import NodeError
from pycluster.client.protocol.resp import UNANSWERED
from pycluster.client.routing.batch_items import BatchItem


@attrs.define
class RetryOrder:
    """Holds back commands that wait for an earlier command of their slot."""

    _failed: set[BatchItem] = attrs.field(factory=set, init=False)
    _followers: dict[BatchItem, list[BatchItem]] = attrs.field(factory=dict, init=False)

    def add_failed(self, item: BatchItem) -> None:
        """Record that a command will be sent again."""
        self._failed.add(item)

    def hold_followers(self, pending: list[BatchItem], *, sharded: bool) -> list[BatchItem]:
        """Return the commands that may be sent. A server without slots gets all its commands in order."""
        if not self._failed:
            return pending
        first_of_slot: dict[int | None, BatchItem] = {}
        sendable = []
        for item in pending:
            follows_slot = item.node is None and not (sharded and item.slot is None)
            if follows_slot and item in self._failed:
                first = first_of_slot.setdefault(item.slot if sharded else None, item)
                if first is not item:
                    self._followers.setdefault(first, []).extend([item, *self._followers.pop(item, ())])
                    continue
            sendable.append(item)
        self._failed.clear()
        return sendable

    def take_followers(self, first: BatchItem) -> list[BatchItem]:
        """Remove and return the commands that wait for ``first``."""
        return self._followers.pop(first, [])

    def without_finished(self, pending: list[BatchItem], node: Address | None) -> list[BatchItem]:
        """Replace each finished command with the commands that were waiting for it. ``node`` has replied."""
        if not self._followers:
            return [item for item in pending if item.reply is UNANSWERED]
        return [
            each
            for item in pending
            for each in ([item] if item.reply is UNANSWERED else self._release(item, node))
        ]

    def _release(self, first: BatchItem, node: Address | None) -> list[BatchItem]:
        followers = self.take_followers(first)
        is_answered = not isinstance(first.reply, NodeError) and not first.asking
        # ASK applies to one key. Unless all later commands got ASK too, one node gets them, in order.
        keeps_asking = first.asking and all(item.asking for item in followers)
        for item in followers:
            item.due_ms = 0
            if item.asking and not keeps_asking:
                item.target, item.asking = None, False
            if is_answered:
                item.target = node
        return followers
