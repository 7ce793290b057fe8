"""The first attempt of a cache's commands in one call. In Python, the executor is just as fast."""

from __future__ import annotations

from typing import Any, TypeAlias

from pycluster.client.address import Address
from pycluster.client.protocol.resp import Argument

UnfinishedTrip: TypeAlias = tuple[Any, list[Any], list[int], bytes, bytes, int]
"""A node's pool, its borrowed entry, the positions of its commands, the unsent bytes, the received bytes, and
the ``errno`` of ``recv`` or 0.
"""


def send_direct(
    table: list[Any], pools: dict[Address, Any], commands: list[tuple[Argument, ...]], now_ms: int
) -> list[Any] | tuple[list[Any], list[UnfinishedTrip]] | None:
    """Send each command to the primary of its first argument, on an idle connection, and receive once.

    Returns:
        The replies, if all have arrived and are strings, nulls, integers or flat arrays. Otherwise, the
        replies so far and the unfinished round trips. None if nothing was sent, which an implementation may
        always choose.
    """
    return None
