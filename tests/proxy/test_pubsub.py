"""Subscribers at a proxy port receive the same messages as from a standalone Valkey."""

import select
import time
import uuid
from collections.abc import Iterator
from contextlib import ExitStack

import pytest
from differential.conversations import check_conversation
from differential.pair import Pair
from differential.server import Server
from differential.wire import Wire, encode
from proxy.clusters import ProxiedCluster, connect, proxied_cluster
from proxy.comparison import commands, proxy_pair
from support.processes import suspended
from support.waiting import wait_until

# Every message is read with `<`, because a message can arrive after the reply to PUBLISH.
CONVERSATIONS = {
    "channels and patterns": [
        *("a: SUBSCRIBE one", "a: SUBSCRIBE one", "a: PSUBSCRIBE o*", "b: SUBSCRIBE one"),
        *(
            "c: PUBLISH one hello",
            "a< 2",
            "b< 1",
            "c: PUBLISH other hello",
            "a< 1",
            "c: PUBLISH nobody hello",
        ),
        *("c: PUBSUB NUMSUB one other", "c: PUBSUB NUMPAT", "c: PUBSUB CHANNELS", "a: UNSUBSCRIBE one"),
        *("c: PUBLISH one again", "a< 1", "b< 1", "a: PUNSUBSCRIBE", "a: PUNSUBSCRIBE", "a: UNSUBSCRIBE"),
        *("c: PUBLISH one last", "b< 1", "a: GET k"),
    ],
    "several channels in one command": [
        *("a: SUBSCRIBE a b c", "a< 2", "w: PUBLISH a 1", "a< 1", "w: PUBLISH b 2", "a< 1"),
        *("a: UNSUBSCRIBE b none a", "a< 2", "w: PUBLISH b 3", "w: PUBLISH c 4", "a< 1"),
    ],
    "shard channels": [
        *(
            "a: SUBSCRIBE a",
            "a: SSUBSCRIBE a",
            "a: SSUBSCRIBE b",
            "a: SSUBSCRIBE c",
            "w: PUBLISH a 1",
            "a< 1",
        ),
        *("w: SPUBLISH a 2", "a< 1", "w: SPUBLISH b 3", "a< 1", "w: SPUBLISH c 4", "a< 1"),
        *(
            "w: PUBSUB SHARDNUMSUB a b c d",
            "w: PUBSUB SHARDCHANNELS b*",
            "a: SUNSUBSCRIBE b",
            "w: SPUBLISH b 5",
        ),
    ],
    "commands in subscribed mode": [
        *("a: SUBSCRIBE x", "a: PING", "a: PING hello", "a: PING too many", "a: GET k", "a: MGET a b"),
        *("a: NOSUCH", "a: GET", "a: MULTI", "a: EXEC", "a: CLIENT GETNAME", "a: RESET", "a: GET k"),
    ],
    "protocol changed while subscribed": [
        *("a: HELLO 3", "a: SUBSCRIBE x", "b: PUBLISH x 1", "a< 1", "a: HELLO 2", "b: PUBLISH x 2", "a< 1"),
    ],
    "invalid arguments": [
        *("a: SUBSCRIBE", "a: PSUBSCRIBE", "a: SSUBSCRIBE", "a: PUBLISH x", "a: SPUBLISH x", "a: PUBSUB"),
        *("a: PUBSUB NOSUCH", "a: PUBSUB NUMPAT x", "a: PUBSUB NUMSUB", "a: UNSUBSCRIBE x", "a: QUIT"),
    ],
}


@pytest.fixture(scope="module")
def cluster() -> Iterator[ProxiedCluster]:
    settings = {"notify-keyspace-events": "KEA"}
    with proxied_cluster(nodes=3, has_plain_port=True, workers=2, settings=settings) as running:
        yield running


@pytest.fixture(params=["cluster", "plain port"])
def pair(request: pytest.FixtureRequest, cluster: ProxiedCluster, valkey: Server) -> Pair:
    """A proxy port and Valkey, both without the subscribers of earlier tests."""
    port = cluster.port if request.param == "cluster" else cluster.single_shard_port
    wait_for_no_subscriptions(cluster)
    with connect(valkey.port) as client:
        wait_until(lambda: client.info()["pubsub_clients"] == 0, "Valkey's subscribers to disconnect")
    return proxy_pair(cluster, port, valkey)


def wait_for_no_subscriptions(cluster: ProxiedCluster) -> None:
    wait_until(lambda: cluster.node_total("pubsub_clients") == 0, "the nodes to have no subscribers")


@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize("name", CONVERSATIONS)
def test_pubsub_conversation_matches_valkey(pair: Pair, name: str, resp: int) -> None:
    check_conversation(pair, CONVERSATIONS[name], resp=resp, ignored={"HELLO"})


@pytest.mark.extended
@pytest.mark.parametrize("prefix", ["", "P", "S"])
@pytest.mark.parametrize("form", ["command", "transaction", "script"])
def test_publish_does_not_overtake_an_unconfirmed_subscription(pair: Pair, prefix: str, form: str) -> None:
    subscribe, publish = f"{prefix}SUBSCRIBE", "SPUBLISH" if prefix == "S" else "PUBLISH"
    with pair.subject.connect() as publisher:
        for number in range(30):
            # The first connection goes to the worker that does not have the publisher.
            with pair.subject.connect() as first, pair.subject.connect() as second:
                subscribers = (first, second)
                for subscriber in subscribers:
                    subscriber.call(b"PING")
                for subscriber in subscribers:
                    for channel in ("other", f"channel{number}"):
                        subscriber.send_raw(encode([subscribe.encode(), channel.encode()]))
                line = f"{publish} channel{number} hello"
                if form == "script":
                    keys = f"{int(prefix == 'S')} channel{number}"
                    line = f"EVAL return(redis.call('{publish}','channel{number}','hello')) {keys}"
                lines = ["MULTI", line, "EXEC"] if form == "transaction" else [line]
                reply = publisher.exchange(commands(*lines))[-1]
                assert reply.raw.endswith(b":2\r\n")
                for subscriber in subscribers:
                    assert [frame.items[-1].text for frame in subscriber.frames(3)] == [b"1", b"2", b"hello"]


def test_any_script_waits_for_an_unconfirmed_subscription(cluster: ProxiedCluster) -> None:
    wait_for_no_subscriptions(cluster)
    home, other = sorted(cluster.primaries(), key=lambda node: node.slots)[:2]
    key = next(key for key in cluster.key_per_shard("k") if cluster.primary_of(key).name == home.name)
    with Wire(cluster.port) as subscriber, connect(cluster.port) as client, connect(home.port) as node:
        subscriber.call(b"PING")
        client.ping()
        # The pattern can match keyspace events, so its confirmation waits for all shards.
        with suspended(other.pid):
            start_s = time.monotonic()
            subscriber.send_raw(encode([b"PSUBSCRIBE", b"*"]))
            wait_until(lambda: node.pubsub_numpat() == 1, "the subscription on the home shard")
            assert client.eval("return redis.call('pub' .. 'lish', 'news', 'hello')", 1, key) == 1
            # The proxy stops waiting after a second.
            assert time.monotonic() - start_s > 0.9


@pytest.mark.parametrize("resp", [2, 3])
def test_pipelined_subscriptions_match_valkey(pair: Pair, resp: int) -> None:
    lines = [f"{prefix}SUBSCRIBE room{number}" for number in range(200) for prefix in ("", "P")]
    lines += [
        "SUBSCRIBE",
        "SUBSCRIBE room0",
        "GET k",
        "SSUBSCRIBE a",
        "SSUBSCRIBE b",
        "UNSUBSCRIBE room1",
        "PING",
    ]
    replies = []
    for server in (pair.subject, pair.oracle):
        with server.connect() as wire:
            wire.call(b"HELLO", b"%d" % resp)
            wire.send_raw(b"".join(map(encode, commands(*lines))))
            replies.append([frame.raw for frame in wire.frames(len(lines))])
    assert replies[0] == replies[1]


def test_only_new_names_wait_for_other_nodes_and_pipelined_ones_wait_together(
    cluster: ProxiedCluster,
) -> None:
    wait_for_no_subscriptions(cluster)
    home, other = sorted(cluster.primaries(), key=lambda node: node.slots)[:2]
    with Wire(cluster.port) as first, Wire(cluster.port) as joining, connect(home.port) as node:
        first.call(b"SUBSCRIBE", b"known")
        with suspended(other.pid):
            first.send_raw(b"".join(encode([b"SUBSCRIBE", b"new%d" % number]) for number in range(100)))
            wait_until(lambda: len(node.pubsub_channels()) == 101, "all subscriptions on the home shard")
            joining.call(b"SUBSCRIBE", b"known")
            assert not select.select([first.fileno()], [], [], 0)[0]
        assert len(first.frames(100)) == 100
        with connect(other.port) as publisher:
            publisher.publish("new99", "hello")
        assert first.frames(1)[0].items[-1].text == b"hello"


def test_sunsubscribe_does_not_repeat_the_other_subscriptions(cluster: ProxiedCluster) -> None:
    with Wire(cluster.port) as wire, connect(cluster.primary_of("a").port) as node:
        wire.exchange(commands("SSUBSCRIBE {a}1", "SSUBSCRIBE {a}2", "SSUBSCRIBE {a}3"))
        node.config_resetstat()
        wire.exchange(commands("SUNSUBSCRIBE {a}1", "SUNSUBSCRIBE {a}2"))
        assert "cmdstat_ssubscribe" not in node.info("commandstats")


def test_channel_name_that_cannot_reach_the_other_nodes_is_refused(cluster: ProxiedCluster) -> None:
    with Wire(cluster.port) as wire:
        reply = wire.call(b"SUBSCRIBE", b"short", b"x" * ((12 << 20) + 1))
        assert reply.raw.startswith(b"-ERR a channel name or pattern in a cluster can have at most")
        assert wire.call(b"PING").raw == b"+PONG\r\n"


def test_message_that_arrives_before_the_confirmation_follows_it(cluster: ProxiedCluster) -> None:
    wait_for_no_subscriptions(cluster)
    home, other = sorted(cluster.primaries(), key=lambda node: node.slots)[:2]
    with Wire(cluster.port) as subscriber, connect(home.port) as node:
        subscriber.call(b"PING")
        # The pattern can match keyspace events, so its confirmation waits for all shards.
        with suspended(other.pid):
            subscriber.send_raw(encode([b"PSUBSCRIBE", b"*"]))
            wait_until(lambda: node.publish("news", "early") == 1, "the subscription on the home shard")
        assert [frame.items[-1].text for frame in subscriber.frames(2)] == [b"1", b"early"]


def test_message_published_in_a_transaction_arrives_from_any_shard(
    cluster: ProxiedCluster, pair: Pair
) -> None:
    lines = ["a: SUBSCRIBE x"]
    for key in cluster.key_per_shard("k"):
        lines += ["b: MULTI", f"b: SET {key} 1", f"b: PUBLISH x {key}", "b: EXEC", "a< 1"]
    check_conversation(pair, lines)


@pytest.mark.parametrize("subscription", ["SUBSCRIBE counted", "PSUBSCRIBE count*", "PSUBSCRIBE *counted"])
def test_script_and_transaction_count_all_receivers_on_any_shard(
    cluster: ProxiedCluster, subscription: str
) -> None:
    script = "return redis.call('PUBLISH', 'counted', 'hello')"
    keys = cluster.key_per_shard("k")
    with ExitStack() as subscribers, connect(cluster.port) as client:

        def counts() -> set[int]:
            found = {client.pipeline().get(key).publish("counted", "hello").execute()[1] for key in keys}
            return found | {client.eval(script, 1, key) for key in keys}

        def wait_for_count(expected: int) -> None:
            wait_until(lambda: counts() == {expected}, f"every shard to count {expected} receivers")

        wait_for_count(0)
        subscribers.enter_context(Wire(cluster.port)).exchange(commands("SUBSCRIBE counted"))
        with ExitStack() as temporary:
            for count in range(1, 8):
                owner = temporary if count > 2 else subscribers
                owner.enter_context(Wire(cluster.port)).exchange(commands(subscription))
                assert counts() == {1 + count}
        wait_for_count(3)


@pytest.mark.parametrize("publish", [b"PUBLISH", b"SPUBLISH"])
def test_script_that_may_have_run_publishes_nothing(cluster: ProxiedCluster, publish: bytes) -> None:
    session = b"%012x7%s" % (int(time.time() * 1_000), uuid.uuid4().hex[:19].encode())
    script = b"redis.call('SET', KEYS[1], ARGV[2]) return redis.call(ARGV[1], KEYS[1], ARGV[2])"
    port = cluster.primary_of("k").port
    with Wire(port) as subscriber, Wire(port) as wire:

        def run(number: bytes) -> bytes:
            return wire.call(b"ONCE", session, number, b"0", b"EVAL", script, b"1", b"k", publish, number).raw

        subscriber.call(b"SSUBSCRIBE" if publish == b"SPUBLISH" else b"SUBSCRIBE", b"k")
        assert wire.call(b"ONCE", b"RETRIED").raw == b"+OK\r\n"
        assert (run(b"1"), wire.call(b"GET", b"k").text) == (b":0\r\n", b"1")
        assert run(b"2") != b":0\r\n"
        assert subscriber.frames(1)[0].items[2].text == b"2"


@pytest.mark.parametrize("resp", [2, 3])
def test_keyspace_events_arrive_once_from_every_shard(cluster: ProxiedCluster, pair: Pair, resp: int) -> None:
    with connect(pair.oracle.port) as client:
        client.config_set("notify-keyspace-events", "KEA")
    # The conversation syntax cannot express an underscore, so the patterns match it with `?`.
    lines = ["a: PSUBSCRIBE ??keyspace@*", "b: PSUBSCRIBE ??keyevent@0??:del"]
    for key in cluster.key_per_shard("k"):
        lines += [f"w: SET {key} v", "a< 1", f"w: DEL {key}", "a< 1", "b< 1"]
    check_conversation(pair, [*lines, "w: SELECT 1", "w: RPUSH l 1", "a< 1"], resp=resp)


def test_expiry_events_arrive_from_every_shard(cluster: ProxiedCluster) -> None:
    keys = cluster.key_per_shard("session")
    with Wire(cluster.port) as subscriber, Wire(cluster.port) as writer:
        subscriber.call(b"SUBSCRIBE", b"__keyevent@0__:expired")
        writer.exchange(commands(*(f"SET {key} v PX 1" for key in keys)))
        assert sorted(frame.items[2].text.decode() for frame in subscriber.frames(len(keys))) == sorted(keys)


def test_message_published_on_a_keyspace_channel_arrives_once(cluster: ProxiedCluster) -> None:
    channel, keys = b"__keyevent@0__:del", cluster.key_per_shard("k")
    with Wire(cluster.port) as subscriber, connect(cluster.port) as writer:
        subscriber.call(b"SUBSCRIBE", channel)
        # A script publishes on its own shard, where a duplicate would precede the event of the key.
        for key in keys:
            writer.set(key, 1)
            script = "redis.call('PUBLISH', ARGV[1], 'mine') redis.call('DEL', KEYS[1])"
            writer.eval(script, 1, key, channel)
        received = [frame.items[2].text.decode() for frame in subscriber.frames(2 * len(keys))]
        assert sorted(received) == sorted([*keys, *["mine"] * len(keys)])
        writer.publish(channel, "last")
        assert subscriber.frames(1)[0].items[2].text == b"last"


def test_messages_of_one_publisher_arrive_once_and_in_order(pair: Pair) -> None:
    published = [(b"channel:%d" % (number % 7), b"%d" % number) for number in range(1_000)]
    with pair.subject.connect() as subscriber, pair.subject.connect() as publisher:
        subscriber.call(b"PSUBSCRIBE", b"channel:*")
        publisher.exchange([(b"PUBLISH", *message) for message in published])
        received = [(frame.items[2].text, frame.items[3].text) for frame in subscriber.frames(len(published))]
    assert received == published


def test_subscriber_can_read_what_was_written_before_the_message(cluster: ProxiedCluster) -> None:
    with Wire(cluster.port) as subscriber, Wire(cluster.port) as writer, connect(cluster.port) as reader:
        subscriber.call(b"SUBSCRIBE", b"changed")
        for number in range(30):
            key, value = b"page:%d" % number, b"x" * 200_000
            writer.send_raw(encode([b"SET", key, value]) + encode([b"PUBLISH", b"changed", key]))
            assert reader.strlen(subscriber.frames(1)[0].items[2].text) == len(value)


def test_resp3_subscriber_receives_messages_between_pipelined_replies(cluster: ProxiedCluster) -> None:
    cluster.flush()
    with Wire(cluster.port, resp=3) as subscriber, Wire(cluster.port) as publisher:
        subscriber.send_raw(encode([b"SUBSCRIBE", b"news"]))
        subscriber.frames(1)
        publisher.send_raw(encode([b"PUBLISH", b"news", b"text"]) * 500)
        replies = subscriber.exchange(
            [(b"INCRBY", b"n:%d" % number, b"%d" % number) for number in range(500)]
        )
        assert [int(reply.text) for reply in replies] == list(range(500))
        messages = subscriber.pushes + subscriber.frames(500 - len(subscriber.pushes))
    assert {message.raw for message in messages} == {b">" + encode([b"message", b"news", b"text"])[1:]}


def test_messages_published_directly_on_any_node_reach_proxy_subscribers(cluster: ProxiedCluster) -> None:
    with Wire(cluster.port) as subscriber:
        subscriber.call(b"SUBSCRIBE", b"direct")
        for node in cluster.primaries():
            with connect(node.port) as publisher:
                publisher.publish("direct", node.name)
            assert subscriber.frames(1)[0].items[2].text == node.name.encode()


def test_disconnected_subscriber_leaves_no_subscription_on_the_nodes(cluster: ProxiedCluster) -> None:
    with Wire(cluster.port) as subscriber:
        subscriber.exchange(commands("SUBSCRIBE a", "PSUBSCRIBE *", "SSUBSCRIBE b"))
        assert cluster.node_total("pubsub_clients") > 0
    wait_for_no_subscriptions(cluster)


def test_client_list_has_the_clients_of_all_workers(cluster: ProxiedCluster) -> None:
    with Wire(cluster.port) as subscriber, Wire(cluster.port) as other, connect(cluster.port) as client:
        identity = other.exchange(commands("CLIENT SETNAME other", "CLIENT ID"))[1].text
        subscriber.exchange(commands("CLIENT SETNAME subscriber", "SUBSCRIBE a"))
        client.client_setname("caller")

        def names(**filters: object) -> set[str]:
            return {line["name"] for line in client.client_list(**filters)} - {""}

        assert names() == {"subscriber", "other", "caller"}
        assert (names(_type="pubsub"), names(client_id=[identity])) == ({"subscriber"}, {"other"})
        assert other.call(b"CLIENT", b"LIST", b"USER", b"ada").is_error
