"""Routes and encodes a few requests without the fixed cost of a :class:`FanOut`."""

from collections.abc import Sequence
from typing import Any, Final

from pycluster.client.address import Address
from pycluster.client.protocol import accelerator
from pycluster.client.protocol.command_table import IDEMPOTENT
from pycluster.client.protocol.fan_out import CHUNK_BYTES_MAX
from pycluster.client.protocol.request import PackedRead, Request
from pycluster.client.routing.router import Router

FEW_REQUESTS_MAX: Final = 8
"""Up to this number of requests, building a :class:`FanOut` costs more than it saves."""

type Share = tuple[bytes, bytes, list[int]]
"""One node's encoded commands, their flags for ``Channel.next_replies``, and their positions."""


def plan_small_chunk(router: Router, requests: Sequence[Request[Any]]) -> dict[Address, Share] | None:
    """Group a few requests that need no token and no decoding by node. Return None for any other chunk."""
    if type(requests) is not list or len(requests) > FEW_REQUESTS_MAX or router.refresh.unresponsive:
        return None
    shares: dict[Address, Share] = {}
    for position, request in enumerate(requests):
        if type(request) is PackedRead:
            payload, address = request.payload, router.slots.primary(request.slot)
        elif (
            request.access is not IDEMPOTENT
            or request.decode
            or request.noscript_fallback
            or request.needs_token(router.options.tokens.covers_overwrites)
        ):
            return None
        else:
            payload, address = accelerator.pack_command(request.args), router.address_for_request(request)
        if address is None or len(payload) * len(requests) > CHUNK_BYTES_MAX:
            return None
        flag = b"\1" if request.binary else b"\0"
        if (share := shares.get(address)) is None:
            shares[address] = payload, flag, [position]
        else:
            shares[address] = share[0] + payload, share[1] + flag, [*share[2], position]
    return shares
