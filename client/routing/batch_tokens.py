"""Decides which commands of a batch get idempotency tokens."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from pycluster.client.protocol.command_table import READ, WRITE
from pycluster.client.protocol.request import Request


def token_positions(
    requests: Sequence[Request[Any]], slots: Sequence[int | None], *, reads_from_replicas: bool
) -> list[int]:
    """Return the positions of the commands that need a token, in ascending order.

    If one command needs a token, a retry must not repeat the commands around it either. In ``SET k 1; INCR
    k``, a repeated SET would undo the INCR. In ``GET k; DEL k``, a repeated GET would miss the value.
    """
    # The first test is the cheaper one, and settles most pipelines.
    may_need_tokens = any([request.use_token or request.access is WRITE for request in requests])  # noqa: C419
    if not (may_need_tokens and any(request.needs_token() for request in requests)):
        return []
    positions = []
    written_slots: set[int | None] = set()
    for position in range(len(requests) - 1, -1, -1):
        request = requests[position]
        if request.key is None or request.use_token is False:
            continue
        if request.access is not READ:
            written_slots.add(slots[position])
        elif reads_from_replicas or slots[position] not in written_slots:
            continue
        positions.append(position)
    positions.reverse()
    return positions
