"""The send queue for a peer host, which may be slow or unreachable.

The state machine retransmits important messages until they are acknowledged. The queue therefore keeps only
the newest message per subject and expires old ones, so an unreachable host does not cause memory growth.
"""

import attrs

from pycluster.cluster.messages.incarnations import ExportDirective, NodeDirective
from pycluster.cluster.messages.peers import CommittedDelta, GossipUpdate, GossipVersionVector

MESSAGE_TTL_MS = 1_000
MESSAGES_MAX = 1_024


@attrs.frozen
class _QueuedMessage:
    queued_at_ms: int
    message: object


class PeerQueue:
    """Pending messages for one host, ordered by when each subject was last updated."""

    def __init__(self) -> None:
        self._pending: dict[object, _QueuedMessage] = {}

    def __bool__(self) -> bool:
        return bool(self._pending)

    def put(self, message: object, *, now_ms: int) -> None:
        """Enqueue a message, replacing any message that it supersedes. If the queue is full, drop the
        oldest.
        """
        subject = _coalescing_key(message)
        self._pending.pop(subject, None)
        self._pending[subject] = _QueuedMessage(now_ms, message)
        if len(self._pending) > MESSAGES_MAX:
            del self._pending[next(iter(self._pending))]

    def drop_expired(self, *, now_ms: int) -> None:
        """Drop the messages that :meth:`take` would skip."""
        self._pending = {
            subject: each
            for subject, each in self._pending.items()
            if now_ms - each.queued_at_ms <= MESSAGE_TTL_MS
        }

    def take(self, *, now_ms: int) -> object | None:
        """Dequeue the next unexpired message, or return None if there is none."""
        while self._pending:
            queued = self._pending.pop(next(iter(self._pending)))
            if now_ms - queued.queued_at_ms <= MESSAGE_TTL_MS:
                return queued.message
        return None


def _coalescing_key(message: object) -> object:
    """Return the coalescing key: a message supersedes an earlier one with the same key."""
    match message:
        case NodeDirective() | ExportDirective():
            return type(message), message.incarnation
        case GossipUpdate():
            # Gossip updates are incremental, so none supersedes another.
            return GossipUpdate, message.host_id, message.seq
        case CommittedDelta():
            return CommittedDelta, message.delta.version
        case GossipVersionVector():
            return GossipVersionVector, message.is_reply
        case _:
            return type(message)
