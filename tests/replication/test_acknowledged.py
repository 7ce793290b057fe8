"""Acknowledged writes and WAIT: replies that are held until replicas have the write."""

import threading

import pytest
import redis
from replication.servers import StartPeer, wait_in_sync
from support.processes import suspended


@pytest.mark.parametrize("replica_kind", ["ours", "valkey", "redis"])
def test_wait_returns_how_many_replicas_have_the_writes(start: StartPeer, replica_kind: str) -> None:
    primary, one, other = start(), start(replica_kind), start()
    one.replicate_from(primary.port)
    other.replicate_from(primary.port)
    wait_in_sync(primary, one, other)
    primary.client.set("k", "v")
    assert primary.client.wait(2, 10_000) == 2
    assert (one.client.get("k"), other.client.get("k")) == ("v", "v")
    with suspended(other.process.pid):
        primary.client.set("k", "w")
        assert primary.client.wait(1, 10_000) >= 1
        assert primary.client.wait(2, 50) == 1
        with primary.client.pipeline(transaction=True) as pipe:
            pipe.set("k", "x")
            pipe.wait(2, 0)
            assert pipe.execute() in ([True, 0], [True, 1])


@pytest.mark.parametrize("replica_kind", ["ours", "valkey", "redis"])
def test_acknowledged_write_is_already_on_the_replica(start: StartPeer, replica_kind: str) -> None:
    primary, replica = start(consistency="acknowledged", ack_timeout="30000"), start(replica_kind)
    replica.replicate_from(primary.port)
    wait_in_sync(primary, replica)
    for number in range(100):
        primary.client.set("k", number)
        assert replica.client.get("k") == str(number)
    with primary.client.pipeline(transaction=False) as pipe:
        for _ in range(500):
            pipe.incr("n")
            pipe.get("n")
        expected = [value for number in range(1, 501) for value in (number, str(number))]
        assert pipe.execute() == expected
    assert replica.client.get("n") == "500"


def test_unacknowledged_write_returns_an_error_after_ack_timeout(start: StartPeer) -> None:
    primary, replica = start(ack_timeout="30000"), start()
    replica.replicate_from(primary.port)
    wait_in_sync(primary, replica)
    assert primary.command("CLIENT", "CONSISTENCY", "ACKNOWLEDGED", 1) in (True, "OK")
    assert primary.client.set("k", "v")
    with suspended(replica.process.pid):
        primary.client.config_set("ack-timeout", 100)
        with pytest.raises(
            redis.ResponseError, match="the write is confirmed by 0 of 1 replicas within 100 ms"
        ):
            primary.client.set("k", "w")
        # Other clients are not blocked, and see the write.
        with redis.Redis(port=primary.port, decode_responses=True) as other:
            assert other.get("k") == "w"
            assert other.set("k", "x")
    primary.client.config_set("ack-timeout", 30_000)
    wait_in_sync(primary, replica)
    assert primary.client.set("k", "y")


def test_replies_after_a_held_reply_stay_in_order(start: StartPeer) -> None:
    primary, replica = start(ack_timeout="30000"), start()
    replica.replicate_from(primary.port)
    wait_in_sync(primary, replica)
    received: list[object] = []

    def send_pipeline() -> None:
        with (
            redis.Redis(port=primary.port, decode_responses=True) as client,
            client.pipeline(transaction=False) as pipe,
        ):
            pipe.execute_command("CLIENT", "CONSISTENCY", "ACKNOWLEDGED")
            pipe.set("a", 1)
            pipe.get("a")
            pipe.ping()
            received.extend(pipe.execute())

    with suspended(replica.process.pid):
        thread = threading.Thread(target=send_pipeline)
        thread.start()
        # The write has been executed and is visible to other clients, but is not acknowledged yet.
        while primary.client.get("a") is None:
            pass
        assert received == []
    thread.join(30)
    assert received[1:] == [True, "1", True]


def test_blocking_pop_is_replicated_before_its_reply(start: StartPeer) -> None:
    primary, replica = start(consistency="acknowledged", ack_timeout="30000"), start()
    replica.replicate_from(primary.port)
    wait_in_sync(primary, replica)
    popped: list[object] = []

    def pop() -> None:
        with redis.Redis(port=primary.port, decode_responses=True) as client:
            popped.append(client.blpop(["list"], timeout=30))

    thread = threading.Thread(target=pop)
    thread.start()
    while not primary.client.info("clients")["blocked_clients"]:
        pass
    primary.client.rpush("list", "x")
    thread.join(30)
    assert popped == [("list", "x")] or popped == [["list", "x"]]
    assert replica.client.exists("list") == 0


def test_min_replicas_to_write_rejects_writes_until_a_replica_is_online(start: StartPeer) -> None:
    primary, replica = start(min_replicas_to_write="1"), start()
    with pytest.raises(redis.ResponseError, match="Not enough good replicas to write"):
        primary.client.set("k", "v")
    replica.replicate_from(primary.port)
    primary.command("WAIT", 1, 10_000)
    while primary.info["min_slaves_good_slaves"] < 1:
        pass
    assert primary.client.set("k", "v")
