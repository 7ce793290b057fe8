"""The bounded queue of pub/sub messages for one receiver, which keeps their order and merges them into
chunks.
"""

import pytest
import trio
import trio.testing

from pycluster.bus.pubsub.queue import CHUNK_BYTES, QUEUE_BYTES_MAX, MessageQueue
from pycluster.cluster.pubsub.frames import GAP_NOTICE

A, B = ("a",), ("b",)


async def test_messages_for_the_same_nodes_are_merged_up_to_the_chunk_size() -> None:
    queue = MessageQueue("host a")
    half = b"x" * (CHUNK_BYTES // 2)
    for node_ids, messages in ((A, b"1"), (A, b"2"), (B, b"3"), (A, half), (A, half), (A, b"4")):
        queue.put(node_ids, messages)
    taken = [await queue.take() for _ in range(4)]
    assert taken == [(A, b"12"), (B, b"3"), (A, half + half), (A, b"4")]


async def test_dequeue_blocks_until_a_message_is_queued(nursery: trio.Nursery) -> None:
    queue = MessageQueue("host a")
    taken: list[tuple[tuple[str, ...], bytes]] = []

    async def take() -> None:
        taken.append(await queue.take())

    nursery.start_soon(take)
    await trio.testing.wait_all_tasks_blocked()
    assert taken == []
    queue.put(A, b"1")
    await trio.testing.wait_all_tasks_blocked()
    assert taken == [(A, b"1")]


async def test_full_queue_replaces_messages_by_a_gap_notice_until_it_is_drained(
    caplog: pytest.LogCaptureFixture,
) -> None:
    queue = MessageQueue("host a")
    large = bytes(QUEUE_BYTES_MAX + 1)
    for messages in (large, b"lost", b"lost too"):
        queue.put(A, messages)
    assert caplog.text.count("dropping pub/sub messages for host a") == 1
    assert [await queue.take() for _ in range(2)] == [(A, GAP_NOTICE), (A, large)]
    queue.put(A, b"heard")
    assert await queue.take() == (A, b"heard")
