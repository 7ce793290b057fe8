from typing import Any

import pytest
from unit.client.sample_router import REPLICA, A, B, C, key_of, router

from pycluster.client.errors import (
    ArgumentError,
    ConnectionFailedError,
    ConnectionLostError,
    NoAckError,
    NoNodeReachableError,
    SlotNotCoveredError,
    WrongTypeError,
    error_from_reply,
)
from pycluster.client.options import ReadFrom
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Part, Request
from pycluster.client.protocol.resp import UNANSWERED, pack
from pycluster.client.routing.batch import ASKING, REROUTED, RETRIED, Batch
from pycluster.client.routing.batch_items import BatchItem, NodeBatch
from pycluster.client.slots import key_slot

NEVER_MS = 10**9


def batch(**settings: Any) -> Batch:
    return Batch(router(**settings), NEVER_MS)


def get(key: str) -> Request[Any]:
    return Request(("GET", key), key, Access.READ)


def incr(key: str) -> Request[Any]:
    return Request(("INCR", key), key, Access.WRITE)


def only_node_batch(one: Batch, now_ms: int = 0) -> NodeBatch:
    (node_batch,) = one.node_batches(now_ms)
    return node_batch


def moved(item: BatchItem, port: int) -> Exception:
    return error_from_reply(f"MOVED {item.slot} 10.0.0.1:{port}")


def test_commands_are_grouped_by_node_in_order() -> None:
    one = batch()
    keys = [key_of(C), key_of(A, 0), key_of(B), key_of(A, 1)]
    for key in keys:
        one.add_request(get(key))
    node_batches = one.node_batches(0)
    assert [node_batch.address for node_batch in node_batches] == [A, B, C]
    assert node_batches[0].payloads == [pack(("GET", keys[1])), pack(("GET", keys[3]))]


def test_replies_are_matched_to_their_commands() -> None:
    one = batch()
    items = [one.add_request(get(key_of(A, number))) for number in range(3)]
    one.handle_replies(only_node_batch(one), [b"0", None, b"2"], None, now_ms=0)
    assert [item.reply for item in items] == [b"0", None, b"2"]
    assert one.pending == []


def test_error_reply_is_assigned_to_its_command() -> None:
    one = batch()
    items = [one.add_request(get(key_of(A, number))) for number in range(2)]
    error = WrongTypeError("WRONGTYPE")
    one.handle_replies(only_node_batch(one), [error, b"1"], None, now_ms=0)
    assert [item.reply for item in items] == [error, b"1"]


def test_moved_resends_only_that_command_and_updates_the_slot_map() -> None:
    one = batch()
    answered, redirected = (one.add_request(get(key_of(A, number))) for number in range(2))
    one.handle_replies(only_node_batch(one), [b"kept", moved(redirected, 2)], None, now_ms=0)
    assert (answered.reply, redirected.reply) == (b"kept", UNANSWERED)
    retry = only_node_batch(one)
    assert (retry.address, retry.items) == (B, [redirected])
    assert redirected.slot is not None
    assert one.router.slots.primary(redirected.slot) == B
    assert one.router.refresh.is_due(0)


def test_ask_sends_asking_before_each_command_and_keeps_the_slot_map() -> None:
    one = batch()
    first, second = (one.add_request(get("{t}" + str(number))) for number in range(2))
    slot = key_slot(b"t")
    owner = one.router.slots.primary(slot)
    ask = [error_from_reply(f"ASK {slot} 10.0.0.1:77") for _ in range(2)]
    one.handle_replies(only_node_batch(one), ask, None, now_ms=0)
    for item, reply in ((first, b"1"), (second, b"2")):
        retry = only_node_batch(one)
        assert retry.address == ("10.0.0.1", 77)
        assert retry.items == [None, item]
        assert retry.payloads == [ASKING, item.payload]
        one.handle_replies(retry, [b"OK", reply], None, now_ms=0)
    assert (first.reply, second.reply) == (b"1", b"2")
    assert one.router.slots.primary(slot) == owner
    assert not one.router.refresh.is_due(0)


def mset(*keys: str) -> Request[Any]:
    return Request(("MSET", *(arg for key in keys for arg in (key, 1))), keys[0], Access.IDEMPOTENT)


def test_command_redirected_by_ask_waits_for_an_earlier_rejected_command() -> None:
    one = batch()
    first, second = one.add_request(mset("{t}a", "{t}b")), one.add_request(incr("{t}b"))
    rejections = [error_from_reply("TRYAGAIN split"), error_from_reply(f"ASK {first.slot} 10.0.0.1:77")]
    one.handle_replies(only_node_batch(one), rejections, None, now_ms=0)
    retry = only_node_batch(one, now_ms=1_000)
    assert retry.items == [first]
    one.handle_replies(retry, [b"OK"], None, now_ms=1_000)
    assert only_node_batch(one, now_ms=1_000).items == [second]


@pytest.mark.parametrize(("key", "is_retried"), [("{t}a", False), ("{t}b", False), ("{t}c", True)])
def test_rejected_command_is_not_retried_after_a_later_write_to_its_keys(key: str, is_retried: bool) -> None:
    one = batch()
    first, second = one.add_request(mset("{t}a", "{t}b")), one.add_request(incr(key))
    rejection = error_from_reply("TRYAGAIN split")
    one.handle_replies(only_node_batch(one), [rejection, 5], None, now_ms=0)
    assert (first.reply, second.reply) == (UNANSWERED if is_retried else rejection, 5)


def test_read_that_overtook_a_rejected_write_is_repeated_after_it() -> None:
    one = batch()
    write, read = one.add_request(mset("{t}a", "{t}b")), one.add_request(get("{t}b"))
    one.handle_replies(only_node_batch(one), [error_from_reply("TRYAGAIN split"), b"old"], None, now_ms=0)
    for reply in (b"OK", b"1"):
        one.handle_replies(only_node_batch(one, now_ms=1_000), [reply], None, now_ms=1_000)
    assert (write.reply, read.reply) == (b"OK", b"1")


def test_failed_ask_redirect_falls_back_to_the_slot_map() -> None:
    one = batch()
    item = one.add_request(get(key_of(A)))
    one.handle_replies(
        only_node_batch(one), [error_from_reply(f"ASK {item.slot} 10.0.0.1:77")], None, now_ms=0
    )
    one.handle_replies(only_node_batch(one), [], ConnectionFailedError(A, "refused"), now_ms=0)
    retry = only_node_batch(one, now_ms=1_000)
    assert (retry.address, retry.items) == (A, [item])


def test_lost_connection_retries_reads_and_fails_writes() -> None:
    one = batch()
    read, write = one.add_request(get(key_of(A))), one.add_request(incr(key_of(A)))
    lost = ConnectionLostError(A, "reset")
    one.handle_replies(only_node_batch(one), [], lost, now_ms=0)
    assert (read.reply, write.reply) == (UNANSWERED, lost)
    assert one.pending == [read]


def test_replies_received_before_a_disconnect_are_kept() -> None:
    one = batch()
    answered, lost = one.add_request(incr(key_of(A))), one.add_request(incr(key_of(A)))
    one.handle_replies(only_node_batch(one), [1], ConnectionLostError(A, "reset"), now_ms=0)
    assert answered.reply == 1
    assert isinstance(lost.reply, ConnectionLostError)


def test_retry_lost_writes_option_requeues_the_write() -> None:
    one = batch(retry_lost_writes=True)
    write = one.add_request(incr(key_of(A)))
    one.handle_replies(only_node_batch(one), [], ConnectionLostError(A, "reset"), now_ms=0)
    assert one.pending == [write]


def test_redirect_is_followed_while_a_failed_command_backs_off() -> None:
    one = batch()
    loading, redirected = (one.add_request(get(key_of(A, number))) for number in range(2))
    one.handle_replies(
        only_node_batch(one), [error_from_reply("LOADING x"), moved(redirected, 2)], None, now_ms=1_000
    )
    assert one.ms_until_next_due(1_000) == 0
    retry = only_node_batch(one, now_ms=1_000)
    assert retry.items == [redirected]
    one.handle_replies(retry, [b"v"], None, now_ms=1_000)
    assert 0 < one.ms_until_next_due(1_000) == loading.due_ms - 1_000
    assert only_node_batch(one, now_ms=loading.due_ms).items == [loading]


def test_uncovered_slot_is_retried_and_then_fails() -> None:
    one = batch(retries_max=1)
    one.router.slots.replace([])
    item = one.add_request(get("k"))
    assert one.node_batches(0) == []
    assert one.router.refresh.is_due(0)
    assert one.pending == [item]
    assert one.node_batches(item.due_ms) == []
    assert isinstance(item.reply, SlotNotCoveredError)


def test_keyless_command_fails_immediately_if_no_node_is_known() -> None:
    one = batch()
    one.router.slots.replace([])
    item = one.add_request(Request(("PING",), None, Access.READ))
    one.node_batches(0)
    assert isinstance(item.reply, NoNodeReachableError)


def test_read_that_fails_on_a_replica_is_retried_on_the_primary() -> None:
    one = batch(read_from=ReadFrom.REPLICA)
    item = one.add_request(get(key_of(A)))
    first = only_node_batch(one)
    assert first.address == REPLICA
    one.handle_replies(first, [error_from_reply("MASTERDOWN Link with MASTER is down")], None, now_ms=0)
    assert only_node_batch(one, now_ms=item.due_ms).address == A


def test_command_pinned_to_a_node_is_retried_on_that_node() -> None:
    one = batch()
    (item,) = one.add([Part(Request(("DBSIZE",), None, Access.READ), node=C)])
    first = only_node_batch(one)
    assert first.address == C
    one.handle_replies(first, [error_from_reply("LOADING x")], None, now_ms=0)
    assert only_node_batch(one, now_ms=item.due_ms).address == C


def test_unencodable_command_leaves_the_batch_unchanged() -> None:
    one = batch()
    with pytest.raises(ArgumentError):
        one.add([Part(get("k")), Part(Request(("SET", "k", None), "k", Access.WRITE))])  # type: ignore[arg-type]
    assert one.pending == []


def test_commands_of_a_slot_are_retried_after_their_first_command_and_on_its_node() -> None:
    one = batch()
    items = [one.add_request(get(key_of(A))) for _ in range(20)]
    one.handle_replies(only_node_batch(one), [], ConnectionLostError(A, "reset"), now_ms=0)
    for now_ms in range(1_000, 5_000, 1_000):
        probe = only_node_batch(one, now_ms)
        assert probe.items == items[:1]
        one.handle_replies(probe, [], ConnectionFailedError(probe.address, "refused"), now_ms=now_ms)
    one.handle_replies(only_node_batch(one, 10_000), [moved(items[0], B.port)], None, now_ms=10_000)
    one.handle_replies(only_node_batch(one, 10_000), [b"value"], None, now_ms=10_000)
    rest = only_node_batch(one, 10_000)
    assert (rest.address.port, rest.items) == (B.port, items[1:])


def test_waiting_commands_fail_with_the_first_command_of_their_slot() -> None:
    one = batch(retries_max=1)
    first, second = (one.add_request(get(key_of(A))) for _ in range(2))
    lost, refused = ConnectionLostError(A, "reset"), ConnectionFailedError(A, "refused")
    one.handle_replies(only_node_batch(one), [], lost, now_ms=0)
    one.handle_replies(only_node_batch(one, 1_000), [], refused, now_ms=1_000)
    assert (first.reply, second.reply, one.has_pending()) == (refused, lost, False)


@pytest.mark.parametrize(
    "refusal",
    [
        "NOACK The value has changed since its reply was lost",
        "TOKENEXPIRED 1800000000000 the reply was acknowledged or dropped",
    ],
)
def test_read_before_a_write_fails_if_its_record_cannot_answer_the_retry(refusal: str) -> None:
    one = batch()
    one.router.options.tokens.handle_support_reply([1_800_000_000_000, 300_000])
    read, write = one.add_request(get(key_of(A))), one.add_request(incr(key_of(A)))
    one.handle_replies(only_node_batch(one), [], ConnectionLostError(A, "reset"), now_ms=0)
    one.handle_replies(only_node_batch(one, 10_000), [error_from_reply(refusal)], None, now_ms=10_000)
    assert isinstance(read.reply, NoAckError | ConnectionLostError)
    one.handle_replies(only_node_batch(one, 20_000), [1], None, now_ms=20_000)
    assert (write.reply, one.has_pending()) == (1, False)


@pytest.mark.parametrize("is_lost", [True, False])
def test_retry_of_a_script_is_announced_if_an_earlier_attempt_may_have_run(is_lost: bool) -> None:
    one = batch()
    one.router.options.tokens.handle_support_reply([1_800_000_000_000, 300_000])
    item = one.add_request(incr(key_of(A)).replace(args=("EVAL", "return 1", 1, key_of(A))))
    first = only_node_batch(one)
    failure = ConnectionLostError if is_lost else ConnectionFailedError
    one.handle_replies(first, [], failure(A, "reset"), now_ms=0)
    retry = only_node_batch(one, 10_000)
    assert retry.payloads == [RETRIED] * is_lost + first.payloads
    one.handle_replies(retry, [*[b"OK"] * is_lost, 1], None, now_ms=10_000)
    assert item.reply == 1


@pytest.mark.parametrize("is_lost", [True, False])
def test_retry_on_another_shard_is_announced_if_an_earlier_attempt_may_have_run(is_lost: bool) -> None:
    one = batch()
    one.router.options.tokens.handle_support_reply([1_800_000_000_000, 300_000])
    item = one.add_request(incr(key_of(A)))
    first = only_node_batch(one)
    failure = ConnectionLostError if is_lost else ConnectionFailedError
    one.handle_replies(first, [], failure(A, "reset"), now_ms=0)
    same_shard = only_node_batch(one, 10_000)
    assert same_shard.payloads == first.payloads
    one.handle_replies(same_shard, [moved(item, B.port)], None, now_ms=10_000)
    other_shard = only_node_batch(one, 20_000)
    assert (other_shard.address, other_shard.payloads) == (B, [REROUTED] * is_lost + first.payloads)
