"""A router with a fixed three-node slot map, for routing tests."""

import random
from typing import Any

from pycluster.client.address import Address
from pycluster.client.options import ClientOptions
from pycluster.client.routing.router import Router
from pycluster.client.routing.slot_cache import Shard, SlotRange
from pycluster.client.slots import key_slot

A, B, C = (Address("10.0.0.1", port) for port in (1, 2, 3))
REPLICA = Address("10.0.0.1", 9)


def router(**settings: Any) -> Router:
    """Return a router with slots 0-5460 on A (which has a replica), 5461-10922 on B, and the rest on C."""
    one = Router((A,), ClientOptions(**settings), random.Random(1))
    one.slots.replace(
        [
            SlotRange(0, 5_460, Shard(A, (REPLICA,))),
            SlotRange(5_461, 10_922, Shard(B)),
            SlotRange(10_923, 16_383, Shard(C)),
        ]
    )
    return one


def key_of(node: Address, number: int = 0) -> str:
    """Return the `number`-th short key that the slot map assigns to `node`."""
    slots = {A: range(5_461), B: range(5_461, 10_923), C: range(10_923, 16_384)}[node]
    found = (f"k{index}" for index in range(10**6) if key_slot(b"k%d" % index) in slots)
    for _ in range(number):
        next(found)
    return next(found)
