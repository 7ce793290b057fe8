"""Incoming messages from other hosts, batched so that a backlog costs less per message than an idle bus.

Otherwise a bus that falls behind does the same work for each obsolete message, and may never catch up.
"""

from collections.abc import Callable, Sequence
from typing import Any

import trio

from pycluster.cluster.map.cluster_map import HostId
from pycluster.cluster.messages import peers

_SUPERSEDED_TYPES = tuple(
    kind.wire_name
    for kind in (
        peers.LeaseRequest,
        peers.LeaseReply,
        peers.Heartbeat,
        peers.HeartbeatReply,
        peers.HostReport,
        peers.HostReportAck,
        peers.Accept,
        peers.CommittedMap,
        peers.MapRequest,
        peers.GossipDigest,
    )
)
"""The wire names of the messages that the next message of the same type makes obsolete."""


def drop_superseded(frames: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return one host's undecoded frames in order, without those that a later frame supersedes."""
    newest = {_kind(frame): frame for frame in frames if frame.get("t") in _SUPERSEDED_TYPES}
    return [each for each in frames if each.get("t") not in _SUPERSEDED_TYPES or newest[_kind(each)] is each]


def _kind(frame: dict[str, Any]) -> tuple[str, bool]:
    # After a blackout, only the older lease requests show the two-way contact that prevents a failover.
    return frame["t"], frame.get("is_answered") is False


class Inbox:
    """Collects the messages that all connections receive in one pass of the event loop.

    Each connection yields to the event loop after one read, which bounds the batch.
    """

    def __init__(self, handle: Callable[[Sequence[tuple[HostId, object]]], None]) -> None:
        self._handle = handle
        self._messages: list[tuple[HostId, object]] = []
        self._has_messages = trio.Event()

    def put(self, sender: HostId, message: object) -> None:
        """Add a message to the next batch."""
        self._messages.append((sender, message))
        self._has_messages.set()

    async def run(self) -> None:
        """Pass each batch to the handler, until cancelled."""
        while True:
            await self._has_messages.wait()
            messages, self._messages, self._has_messages = self._messages, [], trio.Event()
            self._handle(messages)
