"""Decides which commands of a batch get idempotency tokens."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from pycluster.client.protocol.command_table import READ, WRITE
from pycluster.client.protocol.request import Request


def token_positions(
    requests: Sequence[Request[Any]],
    slots: Sequence[int | None],
    *,
    reads_from_replicas: bool,
    covers_overwrites: bool,
) -> Sequence[int]:
    """Return the positions of the commands that need a token, in ascending order.

    If one command needs a token, a retry must not repeat the commands around it either. In ``SET k 1; INCR
    k``, a repeated SET would undo the INCR. In ``GET k; DEL k``, a repeated GET would miss the value. With
    ``covers_overwrites``, an idempotent write needs a token by itself.
    """
    # Two common cases need no look at the individual slots: no such write at all, and nothing else.
    accesses, choices = [request.access for request in requests], {request.use_token for request in requests}
    has_overwrites = covers_overwrites and any(request.is_overwrite() for request in requests)
    if WRITE not in accesses and True not in choices and not has_overwrites:
        return ()
    if READ not in accesses and choices == {None} and None not in slots:
        return range(len(requests))
    if not has_overwrites and not any(request.needs_token() for request in requests):
        return ()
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
