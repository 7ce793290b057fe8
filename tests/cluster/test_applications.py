"""Typical Redis applications on a cluster, through redis-py: a chat, counters and account transfers."""

from collections import defaultdict
from collections.abc import Callable
from typing import Any

import pytest
import redis
from redis.exceptions import CrossSlotTransactionError
from support.threads import run_concurrently
from support.waiting import attempts_until_timeout

from pycluster.client import key_slot
from pycluster.client.slots import SLOT_COUNT
from pycluster.supervisor.testing.local_cluster import LocalCluster

pytestmark = pytest.mark.extended

# Timeout of one poll for a message.
POLL_TIMEOUT_S = 0.01

# redis-py's commands and `PubSub` objects are untyped.
type Client = Any
type PubSub = Any
type Connect = Callable[[int], Client]


# --- chat


class Member:
    """A chat room member that subscribes and publishes through one node."""

    def __init__(self, name: str, client: Client, cluster: LocalCluster, node_index: int) -> None:
        host, port = cluster.addresses[node_index]
        self.name = name
        self.client = client
        self.node = client.get_node(host=host, port=port)
        self.pubsub: PubSub = client.pubsub(node=self.node, ignore_subscribe_messages=True)
        self.received: list[tuple[str, str]] = []

    def send(self, text: str) -> None:
        """Publish a message, and record it in the history: a capped list and a stream."""
        line = f"{self.name}: {text}"
        with self.client.pipeline(transaction=True) as history:
            history.rpush("{room}:history", line)
            history.ltrim("{room}:history", -50, -1)
            history.xadd("{room}:log", {"from": self.name, "text": text})
            history.zincrby("{room}:presence", 1, self.name)
            assert len(history.execute()) == 4
        self.client.publish("room:talk", line, target_nodes=self.node)

    def greet(self) -> None:
        self.client.publish("room:hello", self.name, target_nodes=self.node)

    def poll(self) -> bool:
        """Poll briefly for the next message, and return whether one arrived."""
        message = self.pubsub.get_message(timeout=POLL_TIMEOUT_S)
        if message is not None:
            self.received.append((message["channel"], message["data"]))
        return message is not None

    def received_on(self, channel: str) -> list[str]:
        return [text for received_on, text in self.received if received_on == channel]


def test_chat_messages_reach_members_on_different_nodes_in_order(
    connect: Connect, cluster: LocalCluster
) -> None:
    members = [
        Member(name, connect(node_index), cluster, node_index)
        for name, node_index in (("ada", 0), ("bea", 2), ("cem", 3), ("dov", 5))
    ]
    names = {member.name for member in members}
    for member in members[:2]:
        member.pubsub.subscribe("room:talk", "room:hello")
    for member in members[2:]:
        member.pubsub.psubscribe("room:*")
    # Subscriptions may reach other nodes late, so greet until every member has received every greeting.
    for _ in attempts_until_timeout("the exchange of greetings"):
        if all(set(member.received_on("room:hello")) == names for member in members):
            break
        for member in members:
            member.greet()
            member.poll()

    def talk(member: Member) -> None:
        for number in range(20):
            member.send(str(number))

    run_concurrently(*(lambda member=member: talk(member) for member in members))

    sent = {name: [f"{name}: {number}" for number in range(20)] for name in names}
    for member in members:
        for _ in attempts_until_timeout(f"message delivery to {member.name}"):
            if len(member.received_on("room:talk")) == 80:
                break
            member.poll()
        by_name = defaultdict(list)
        for line in member.received_on("room:talk"):
            by_name[line.split(":")[0]].append(line)
        assert by_name == sent
        member.pubsub.close()

    late_client = connect(1)
    log = [f"{fields['from']}: {fields['text']}" for _, fields in late_client.xrange("{room}:log")]
    assert sorted(log) == sorted(line for lines in sent.values() for line in lines)
    # The list and the stream were written in the same transactions, so their order is the same.
    assert late_client.lrange("{room}:history", 0, -1) == log[-50:]
    assert dict(late_client.zrange("{room}:presence", 0, -1, withscores=True)) == dict.fromkeys(names, 20.0)


def test_chat_with_one_shard_channel_per_room_delivers_in_order(
    connect: Connect, cluster: LocalCluster
) -> None:
    rooms = ["a", "b", "c"]
    assert {key_slot(room.encode()) * 3 // SLOT_COUNT for room in rooms} == {0, 1, 2}
    readers = [connect(node_index).pubsub(ignore_subscribe_messages=False) for node_index in (0, 4)]
    for reader in readers:
        reader.ssubscribe(*rooms)
        confirmed: list[str] = []
        for _ in attempts_until_timeout("subscribing"):
            if len(confirmed) == len(rooms):
                break
            if message := reader.get_sharded_message(timeout=POLL_TIMEOUT_S):
                assert message["type"] == "ssubscribe"
                confirmed.append(message["channel"])
        assert sorted(confirmed) == rooms

    publishers = [connect(node_index) for node_index in (1, 5)]
    for number in range(10):
        for room in rooms:
            assert publishers[number % 2].spublish(room, f"{room}{number}") == len(readers)
    for reader in readers:
        received: dict[str, list[str]] = defaultdict(list)
        for _ in attempts_until_timeout("message delivery to a reader"):
            if sum(map(len, received.values())) == 30:
                break
            if message := reader.get_sharded_message(timeout=POLL_TIMEOUT_S):
                assert message["type"] == "smessage"
                received[message["channel"]].append(message["data"])
        assert received == {room: [f"{room}{number}" for number in range(10)] for room in rooms}
        reader.close()


# --- counters and accounts


def increment(client: Client, counter: str) -> int:
    """Increment `counter` under WATCH, retrying on conflicts. Return the number of attempts."""
    with client.pipeline(transaction=True) as attempt:
        for attempts, _ in enumerate(attempts_until_timeout("the increment"), start=1):
            try:
                attempt.watch(counter)
                seen = int(attempt.get(counter) or 0)
                attempt.multi()
                attempt.set(counter, seen + 1)
                assert len(attempt.execute()) == 1
            except redis.WatchError:
                continue
            return attempts
    raise AssertionError("unreachable: in_time raises on timeout")


def test_concurrent_increments_under_watch_lose_no_update(connect: Connect) -> None:
    clients = [connect(node_index) for node_index in range(4)]
    run_concurrently(
        *(lambda client=client: [increment(client, "visits") for _ in range(25)] for client in clients)
    )
    assert clients[0].get("visits") == "100"


def test_watched_key_written_via_another_node_aborts_the_transaction(connect: Connect) -> None:
    client, other = connect(0), connect(1)
    with client.pipeline(transaction=True) as attempt:
        attempt.watch("stock")
        assert other.set("stock", "0")
        attempt.multi()
        attempt.decr("stock")
        with pytest.raises(redis.WatchError):
            attempt.execute()
    assert client.get("stock") == "0"
    assert increment(client, "stock") == 1


def test_transactions_on_keys_with_one_hash_tag_are_atomic(connect: Connect) -> None:
    accounts = ["{bank}:a", "{bank}:b", "{bank}:c"]
    clients = [connect(node_index) for node_index in range(4)]
    assert clients[0].mset_nonatomic(dict.fromkeys(accounts, 100))

    def transfer(n: int) -> set[int]:
        for _ in range(40):
            with clients[n].pipeline(transaction=True) as transaction:
                transaction.decrby(accounts[n], n + 1)
                transaction.incrby(accounts[(n + 1) % 3], n + 1)
                transaction.rpush("{bank}:ledger", n)
                assert len(transaction.execute()) == 3
        return {300}

    def audit() -> set[int]:
        """Return every total balance observed until all transfers have finished."""
        sums = set()
        for _ in attempts_until_timeout("the transfers"):
            sums.add(sum(map(int, clients[3].mget(accounts))))
            if clients[3].llen("{bank}:ledger") == 120:
                break
        return sums

    assert run_concurrently(*(lambda n=n: transfer(n) for n in range(3)), audit) == [{300}] * 4
    # Account n sent 40 * (n + 1) and received what the previous account sent.
    assert clients[0].mget(accounts) == ["180", "60", "60"]
    with clients[0].pipeline(transaction=True) as cross_slot:
        cross_slot.incr("{bank}:a")
        cross_slot.incr("{other}:a")
        with pytest.raises(CrossSlotTransactionError):
            cross_slot.execute()
