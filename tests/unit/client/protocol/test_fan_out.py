"""Commands sent through the fan-out fast path follow the normal retry rules after an error."""

from collections.abc import Callable
from typing import Any

import pytest
from support.accelerator import both_implementations
from unit.client.sample_router import REPLICA, A, B, C, key_of, router

from pycluster.client.commands import replies
from pycluster.client.errors import (
    ArgumentError,
    ConnectionLostError,
    SlotNotCoveredError,
    WrongTypeError,
    error_from_reply,
)
from pycluster.client.pipelines.pending import PendingFanOut
from pycluster.client.pipelines.queue import CommandQueue
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Request, SplitRequest
from pycluster.client.protocol.resp import pack
from pycluster.client.routing.batch import Batch
from pycluster.client.routing.batch_items import NodeAttempt, NodeBatch

pytestmark = both_implementations

NEVER_MS = 10**9
GetReplies = Callable[[], list[Any]]


def split_batch(name: str, *items: tuple[Any, ...], access: Access = Access.READ) -> tuple[Batch, GetReplies]:
    """Return a batch with one split command, and a function that returns its replies."""
    batch = Batch(router(), NEVER_MS)
    operation = SplitRequest(name, sum(items, ()), access, replies.merge_in_order, args_per_key=len(items[0]))
    return batch, batch.add_operation(operation.parts(batch.router.slots))


def node_batch_for(batch: Batch, address: Any, now_ms: int = 0) -> NodeBatch:
    (node_batch,) = (node_batch for node_batch in batch.node_batches(now_ms) if node_batch.address == address)
    return node_batch


def first_payloads(batch: Batch) -> dict[Any, bytes]:
    assert batch.fan_out is not None
    groups = batch.router.group_by_node(batch.fan_out)
    return {address: batch.fan_out.commands.join(positions) for address, positions in groups.items()}


def fail_first_attempt(batch: Batch, node: Any, received: list[Any], error: Any = None) -> None:
    assert batch.fan_out is not None
    positions = batch.router.group_by_node(batch.fan_out)[node]
    batch.handle_first_attempt(None, [NodeAttempt(node, positions, received, error)], now_ms=0)


def test_each_node_gets_its_own_packed_commands() -> None:
    batch, _ = split_batch("MGET", (key_of(C),), (key_of(A),), (key_of(A),), (key_of(B),), ("{t}ü\udcff",))
    assert first_payloads(batch) == {
        A: pack(("MGET", key_of(A), key_of(A))),
        B: pack(("MGET", key_of(B))),
        C: pack(("MGET", key_of(C))) + pack(("MGET", "{t}ü\udcff")),
    }


def test_mset_values_are_routed_with_their_keys() -> None:
    batch, _ = split_batch("MSET", (key_of(A), 1), (key_of(B), 2.5), access=Access.IDEMPOTENT)
    assert first_payloads(batch) == {A: pack(("MSET", key_of(A), 1)), B: pack(("MSET", key_of(B), 2.5))}


def test_unencodable_key_is_reported_with_its_position() -> None:
    with pytest.raises(ArgumentError) as caught:
        split_batch("MGET", ("a",), (None,))
    assert caught.value.position == 2


def test_only_the_moved_command_is_resent() -> None:
    batch, get_replies = split_batch("MGET", (key_of(A, 0),), (key_of(A, 1),), (key_of(A, 2),))
    moved = error_from_reply(f"MOVED {batch.router.slot_of(get(key_of(A, 1)))} {C}")
    fail_first_attempt(batch, A, [[b"0"], moved, [b"2"]])
    assert batch.has_pending()
    retry = node_batch_for(batch, C)
    assert retry.payloads == [pack(("MGET", key_of(A, 1)))]
    batch.handle_replies(retry, [[b"1"]], None, now_ms=0)
    assert not batch.has_pending()
    assert get_replies() == [[b"0"], [b"1"], [b"2"]]


def get(key: str) -> Request[Any]:
    return Request(("GET", key), key, Access.READ)


def test_lost_connection_retries_reads_and_fails_writes() -> None:
    batch = Batch(router(), NEVER_MS)
    keys = [key_of(A, number) for number in range(4)]
    incr = Request[int](("INCR", keys[2]), keys[2], Access.WRITE)
    queue = CommandQueue(4)
    for request in (get(keys[0]), get(keys[1]), incr, get(keys[3])):
        queue.add(request)
    pending = PendingFanOut.try_pack(queue)
    assert pending is not None
    get_replies = batch.add_fan_out(pending.fan_out)
    lost, refused = ConnectionLostError(A, "reset"), WrongTypeError("WRONGTYPE")
    fail_first_attempt(batch, A, [b"0", refused], lost)
    retry = node_batch_for(batch, REPLICA, now_ms=1_000)  # the replica may have been promoted
    assert retry.payloads == [pack(("GET", keys[3]))]
    batch.handle_replies(retry, [b"3"], None, now_ms=1_000)
    pending.finish(get_replies())
    assert queue.results(raise_on_error=False) == [b"0", refused, lost, b"3"]


def test_uncovered_slot_is_retried_and_then_fails() -> None:
    batch, get_replies = split_batch("MGET", (key_of(A),), (key_of(B),))
    batch.router.slots.replace([])
    fail_first_attempt(batch, None, [])
    while batch.has_pending():
        assert batch.node_batches(batch.ms_until_next_due(0)) == []
    assert [type(reply) for reply in get_replies()] == [SlotNotCoveredError] * 2
