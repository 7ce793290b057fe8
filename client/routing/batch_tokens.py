"""Decides which commands of a batch get idempotency tokens."""

from collections.abc import Sequence
from typing import Any

from pycluster.client.options import ClientOptions, ReadFrom
from pycluster.client.protocol.command_table import READ
from pycluster.client.protocol.fan_out import FanOut
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.tokens import TOKENS_PER_CALL_MAX, TokenSession
from pycluster.client.routing.redirects import attempt_deadline_ms


def add_tokens(fan_out: FanOut, options: ClientOptions) -> TokenSession | None:
    """Give a token to each command that needs one. Returns their session, which the caller releases."""
    tokens = options.tokens
    if not fan_out.token_count and (not tokens.covers_overwrites or fan_out.common_access is READ):
        return None
    count = len(fan_out.replies)
    positions = range(count) if fan_out.token_count == count else fan_out.token_eligible
    if not fan_out.token_count and not any(
        map(Request.is_overwrite, map(fan_out.request_at, positions or range(count)))
    ):
        return None
    if positions is None and tokens.is_usable():
        positions = token_positions(
            list(map(fan_out.request_at, range(count))),
            fan_out.commands.slots(),
            reads_from_replicas=options.read_from is not ReadFrom.PRIMARY,
            covers_overwrites=tokens.covers_overwrites,
        )
    if not positions or count > TOKENS_PER_CALL_MAX or (session := tokens.acquire()) is None:
        return None
    session.reserve(count)
    session.wrap_all(fan_out.commands, positions)
    fan_out.with_token = range(count) if len(positions) == count else frozenset(positions)
    return session


def fan_out_deadline_ms(fan_out: FanOut, now_ms: int, deadline_ms: int) -> int:
    """Return the deadline of a first attempt, which is earlier than the call's if tokens allow a retry."""
    if not (fan_out.with_token and fan_out.is_retry_safe(range(len(fan_out.replies)))):
        return deadline_ms
    return attempt_deadline_ms(now_ms, deadline_ms, block_ms=0, payload_bytes=fan_out.commands.byte_count())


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
    if not any(request.needs_token(covers_overwrites) for request in requests):
        return ()
    accesses, choices = [request.access for request in requests], {request.use_token for request in requests}
    if READ not in accesses and choices == {None} and None not in slots:
        return range(len(requests))  # a common case, which needs no check of each slot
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
