"""The table of each node's subscriptions, and the updates that the other nodes receive."""

import pytest

from pycluster.cluster.messages.local import MessageError, decode
from pycluster.cluster.messages.pubsub import (
    NodeSubscriptions,
    PeerDisconnected,
    PeerListingBegin,
    PeerListingComplete,
    PeerSubscriptions,
    SubscriptionKind,
    SubscriptionsBegin,
)
from pycluster.cluster.pubsub import subscription_table
from pycluster.cluster.pubsub.subscription_table import (
    CHUNK_BYTES_MAX,
    CHUNK_NAMES_MAX,
    PeerKind,
    SubscriptionTable,
    TooManyNamesError,
    chunk_names,
)
from pycluster.runtime.frames import FrameDecoder

A, B, C = "a" * 40, "b" * 40, "c" * 40


def drain(state: SubscriptionTable, node_id: str) -> list[object]:
    """Take and decode all pending messages for a node, in the order in which the bus sends them."""
    frames = FrameDecoder()
    while (listed := state.next_listing_frame(node_id)) is not None:
        frames.feed(listed)
    for change in state.take_changes(node_id):
        frames.feed(change)
    messages: list[object] = []
    while (frame := frames.next_frame()) is not None:
        messages.append(decode(frame))
    return messages


def names_known(messages: list[object], node_id: str) -> set[bytes]:
    """Replay `messages` and return the names that they show `node_id` to be subscribed to."""
    names: set[bytes] = set()
    for message in messages:
        if isinstance(message, PeerSubscriptions) and message.node_id == node_id:
            names = (names - set(message.removed)) | set(message.added)
        elif message == PeerDisconnected(node_id=node_id):
            names = set()
    return names


def subscribe(
    state: SubscriptionTable,
    node_id: str,
    *added: bytes,
    removed: tuple[bytes, ...] = (),
    topic: SubscriptionKind = SubscriptionKind.CHANNEL,
) -> None:
    state.handle_subscriptions(node_id, NodeSubscriptions(topic=topic, added=added, removed=removed))


@pytest.fixture
def state() -> SubscriptionTable:
    """Three connected nodes with no pending messages: A and B in one shard, C in another."""
    state = SubscriptionTable()
    for node_id, shard in [(A, "one"), (B, "one"), (C, "two")]:
        state.handle_connected(node_id, shard)
        state.handle_listing_begin(node_id, SubscriptionsBegin(link=f"node-{node_id[:1]}.sock"))
        state.handle_listing_complete(node_id)
    for node_id in (A, B, C):
        drain(state, node_id)
    return state


def test_subscription_changes_are_sent_to_all_other_nodes(state: SubscriptionTable) -> None:
    subscribe(state, A, b"x", b"y")
    subscribe(state, A, removed=(b"x",))
    expected = [
        PeerSubscriptions(node_id=A, topic=SubscriptionKind.CHANNEL, added=(b"x", b"y")),
        PeerSubscriptions(node_id=A, topic=SubscriptionKind.CHANNEL, removed=(b"x",)),
    ]
    assert drain(state, B) == drain(state, C) == expected
    assert drain(state, A) == []


def test_shard_channel_subscriptions_are_sent_only_within_the_shard(state: SubscriptionTable) -> None:
    subscribe(state, A, b"x", topic=SubscriptionKind.SHARD)
    assert drain(state, B) == [PeerSubscriptions(node_id=A, topic=SubscriptionKind.SHARD, added=(b"x",))]
    assert drain(state, C) == []
    state.handle_connected(C, "two")
    assert names_known(drain(state, C), A) == set()


def test_connecting_node_receives_a_full_listing(state: SubscriptionTable) -> None:
    subscribe(state, A, b"x", b"y")
    subscribe(state, A, removed=(b"x",))
    state.handle_connected(B, "one")
    assert drain(state, B) == [
        PeerListingBegin(node_id=A, link="node-a.sock"),
        PeerSubscriptions(node_id=A, topic=SubscriptionKind.CHANNEL, added=(b"y",)),
        PeerListingComplete(node_id=A),
        PeerListingBegin(node_id=C, link="node-c.sock"),
        PeerListingComplete(node_id=C),
    ]
    assert drain(state, A) == [PeerDisconnected(node_id=B)]


def test_changes_during_a_long_listing_converge(state: SubscriptionTable) -> None:
    names = [b"%d" % number for number in range(5 * CHUNK_NAMES_MAX)]
    for chunk in chunk_names(names):
        subscribe(state, A, *chunk)
    state.handle_connected(B, "one")
    decoder, messages = FrameDecoder(), []
    for step in range(100):
        if (listed := state.next_listing_frame(B)) is not None:
            decoder.feed(listed)
        # Some of these names have already been listed, and others have not.
        subscribe(state, A, b"new:%d" % step, removed=tuple(names[step * 10 : step * 10 + 10]))
        subscribe(state, A, names[step * 10])
        for change in state.take_changes(B):
            decoder.feed(change)
    while (frame := decoder.next_frame()) is not None:
        messages.append(decode(frame))
    messages += drain(state, B)
    removed = {names[number] for number in range(1_000) if number % 10}
    assert names_known(messages, A) == set(names) - removed | {b"new:%d" % step for step in range(100)}
    assert messages.count(PeerListingComplete(node_id=A)) == 1


def test_subscriptions_from_a_lost_node_are_removed_incrementally(
    state: SubscriptionTable,
) -> None:
    for chunk in chunk_names(b"%d" % number for number in range(10_000)):
        subscribe(state, A, *chunk)
    drain(state, B)
    state.handle_disconnected(A)
    assert drain(state, B) == [PeerDisconnected(node_id=A)]
    steps = 0
    while state.free_incrementally():
        steps += 1
    assert steps > 500
    state.handle_disconnected(A)
    assert drain(state, B) == []


def test_full_subscription_resync_replaces_the_previous_list(state: SubscriptionTable) -> None:
    subscribe(state, A, b"old")
    drain(state, B)
    state.handle_listing_begin(A, SubscriptionsBegin(link="elsewhere.sock"))
    subscribe(state, A, b"new")
    assert drain(state, B)[0] == PeerListingBegin(node_id=A, link="elsewhere.sock")
    state.handle_listing_complete(A)
    assert drain(state, B) == [PeerListingComplete(node_id=A)]
    state.handle_connected(C, "two")
    assert names_known(drain(state, C), A) == {b"new"}


def test_node_that_moves_to_another_shard_exchanges_shard_channels_with_it(state: SubscriptionTable) -> None:
    shard = SubscriptionKind.SHARD
    subscribe(state, C, b"old", topic=shard)
    assert [state.set_shard(A, "two") for _ in range(2)] == [True, False]
    assert drain(state, A) == [PeerSubscriptions(node_id=C, topic=shard, added=(b"old",))]
    subscribe(state, A, b"new", topic=shard)
    assert drain(state, C) == [PeerSubscriptions(node_id=A, topic=shard, added=(b"new",))]
    assert drain(state, B) == []


def test_subscriptions_beyond_the_limit_are_rejected(
    state: SubscriptionTable, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(subscription_table, "NAMES_PER_NODE_MAX", 1)
    with pytest.raises(TooManyNamesError, match="limit by 1 "):
        subscribe(state, A, b"x", b"y")
    assert names_known(drain(state, B), A) == {b"x"}


def test_node_is_backlogged_once_its_pending_bytes_exceed_the_limit(
    state: SubscriptionTable, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(subscription_table, "PENDING_BYTES_MAX", 1_000)
    subscribe(state, A, b"x" * 500)
    assert not state.is_backlogged(B)
    subscribe(state, A, b"y" * 500)
    assert state.is_backlogged(B)
    assert not state.is_backlogged(A)
    drain(state, B)
    assert not state.is_backlogged(B)


def test_subscriptions_before_the_begin_message_are_rejected() -> None:
    state = SubscriptionTable()
    state.handle_connected(A, "one")
    with pytest.raises(MessageError, match="before SubscriptionsBegin"):
        subscribe(state, A, b"x")


@pytest.mark.parametrize("name", ["", "../bus.sock", "/tmp/x", ".hidden", "a" * 101])
def test_link_name_must_be_a_socket_in_the_cluster_directory(name: str) -> None:
    with pytest.raises(ValueError, match="match"):
        SubscriptionsBegin(link=name)


def test_chunks_keep_the_order_and_fit_into_frames() -> None:
    names = [b"%d" % number for number in range(CHUNK_NAMES_MAX + 1)]
    assert [len(chunk) for chunk in chunk_names(names)] == [CHUNK_NAMES_MAX, 1]
    long = b"x" * (CHUNK_BYTES_MAX + 1)
    assert list(chunk_names([b"a", long, b"b"])) == [(b"a",), (long,), (b"b",)]
    assert list(chunk_names(())) == []


def test_hosts_receive_only_the_subscriptions_of_local_nodes(state: SubscriptionTable) -> None:
    host, remote_node = "d" * 40, "e" * 40
    state.handle_connected(host, "", PeerKind.HOST)
    state.handle_connected(remote_node, "one", PeerKind.REMOTE_NODE)
    state.handle_listing_begin(remote_node, SubscriptionsBegin(link="hosts.sock"))
    subscribe(state, remote_node, b"news")
    subscribe(state, remote_node, b"inner", topic=SubscriptionKind.SHARD)
    subscribe(state, A, b"sports")
    subscribe(state, A, b"inner", topic=SubscriptionKind.SHARD)
    assert {each: names_known(drain(state, each), remote_node) for each in (A, C, host)} == {
        A: {b"news", b"inner"},
        C: {b"news"},
        host: set(),
    }
    # A host also receives shard channels, because it may have a node of any shard.
    state.handle_connected(host, "", PeerKind.HOST)
    assert names_known(drain(state, host), A) == {b"sports", b"inner"}
    assert drain(state, remote_node) == []


def test_queued_disconnect_precedes_the_listing_of_the_restarted_node(state: SubscriptionTable) -> None:
    state.handle_disconnected(A)
    state.handle_connected(A, "one")
    state.handle_listing_begin(A, SubscriptionsBegin(link="node-a.sock"))
    subscribe(state, A, b"x")
    messages = drain(state, C)
    assert messages[:2] == [PeerDisconnected(node_id=A), PeerListingBegin(node_id=A, link="node-a.sock")]
    assert names_known(messages, A) == {b"x"}
