"""Pub/Sub subscriptions, and how they report missed messages after a disconnect."""

import queue
from typing import Any
from unittest import mock

import pytest
from client_servers import shells
from client_servers.scripted import ScriptedServer, reply_sequence
from client_servers.valkey import StandaloneValkey, ValkeyCluster
from support.waiting import attempts_until_timeout, wait_until

from pycluster.client import (
    Cluster,
    ConnectionLostError,
    MissedMessagesError,
    NoPermissionError,
    UsageError,
    key_slot,
)
from pycluster.client.pubsub import subscriptions

PROTOCOLS = pytest.mark.parametrize("protocol", [2, 3])


def _message(kind: str, channel: bytes, data: Any, pattern: bytes | None = None) -> dict[str, Any]:
    return {"type": kind, "pattern": pattern, "channel": channel, "data": data}


@PROTOCOLS
def test_channel_pattern_and_sharded_subscriptions_receive_messages(
    shell: str, address: tuple[str, int], protocol: int, channel: bytes
) -> None:
    news, pattern, more = channel + b":news", channel + b":n*", channel + b":more"

    async def scenario(client: Any) -> None:
        async with client.pubsub() as subscriber:
            await subscriber.subscribe(news)
            assert await subscriber.get_message(timeout=5) == _message("subscribe", news, 1)
            await subscriber.psubscribe(pattern)
            assert await subscriber.get_message(timeout=5) == _message("psubscribe", pattern, 2)
            await client.publish(news, "hello")
            received = [await subscriber.get_message(timeout=5) for _ in range(2)]
            assert _message("message", news, b"hello") in received
            assert _message("pmessage", news, b"hello", pattern) in received
            channels = [f"sharded:{number}" for number in range(9)]
            await subscriber.ssubscribe(*channels)
            confirmed = [await subscriber.get_message(timeout=5) for _ in channels]
            assert {message["channel"].decode() for message in confirmed} == set(channels)
            for name in channels:
                assert await client.spublish(name, "x") == 1
            received = [await subscriber.get_message(timeout=5) for _ in channels]
            assert {message["channel"].decode() for message in received} == set(channels)
            await subscriber.sunsubscribe("sharded:1")
            assert (await subscriber.get_message(timeout=5))["type"] == "sunsubscribe"
            assert await client.spublish("sharded:1", "x") == 0
            assert await subscriber.get_message() is None
            await subscriber.subscribe(more)
            await client.publish(more, "x")
            received = [await subscriber.get_message(ignore_subscribe_messages=True, timeout=5)]
            assert received == [_message("message", more, b"x")]

    shells.run(shell, scenario, address, protocol=protocol)


def test_a_handler_gets_the_messages_of_its_channel(shell: str, valkey_cluster: Any, channel: bytes) -> None:
    handled, other = channel + b":handled", channel + b":other"

    async def scenario(client: Any) -> None:
        received: list[Any] = []
        async with client.pubsub(ignore_subscribe_messages=True) as subscriber:
            await subscriber.subscribe(other, **{handled.decode(): received.append})
            await subscriber.get_message(timeout=0.1)
            await client.publish(handled, "1")
            await client.publish(other, "2")
            assert await subscriber.get_message(timeout=5) == _message("message", other, b"2")
            while not received:
                await subscriber.get_message(timeout=0.01)
            assert received == [_message("message", handled, b"1")]

    shells.run(shell, scenario, valkey_cluster.address)


def test_a_thread_handles_messages_until_it_is_stopped(address: tuple[str, int]) -> None:
    received: queue.Queue[Any] = queue.Queue()
    errors: queue.Queue[BaseException] = queue.Queue()

    def handle(message: dict[str, Any]) -> None:
        received.put(message["data"])
        if message["data"] == b"wrong":
            raise ValueError

    with Cluster(*address) as cluster:
        subscriber = cluster.pubsub()
        subscriber.subscribe(threaded=handle)
        thread = subscriber.run_in_thread(daemon=True, exception_handler=lambda exc, *_: errors.put(exc))
        for data in (b"wrong", b"right"):
            cluster.publish("threaded", data)
            assert received.get(timeout=10) == data
        assert isinstance(errors.get(timeout=10), ValueError)
        thread.stop()
        assert not thread.is_alive()
        subscriber.subscribe("unhandled")
        with pytest.raises(UsageError, match="unhandled"):
            subscriber.run_in_thread()
        subscriber.close()


def test_a_thread_reports_missed_messages_to_its_exception_handler(address: tuple[str, int]) -> None:
    events: queue.Queue[Any] = queue.Queue()
    with Cluster(*address) as cluster:
        subscriber = cluster.pubsub()
        subscriber.subscribe(interrupted=lambda message: events.put(message["data"]))
        for link in list(subscriber._links.values()):
            subscriber._drop_link(link)
        thread = subscriber.run_in_thread(daemon=True, exception_handler=lambda exc, *_: events.put(exc))
        assert isinstance(events.get(timeout=10), MissedMessagesError)
        cluster.publish("interrupted", "after")
        assert events.get(timeout=10) == b"after"
        thread.stop()


def test_resubscription_after_a_restart_reports_missed_messages(shell: str) -> None:
    async def scenario(client: Any) -> None:
        async with client.pubsub(ignore_subscribe_messages=True) as subscriber:
            await subscriber.subscribe("news")
            await subscriber.ssubscribe("sharded")
            assert await subscriber.get_message(timeout=0.2) is None
            server.restart()
            missed = [await subscriber.get_message(timeout=10) for _ in range(2)]
            assert {message["type"] for message in missed} == {"missed"}
            assert {message["channel"] for message in missed} == {b"news", b"sharded"}
            assert await client.publish("news", "again") == 1
            assert await subscriber.get_message(timeout=5) == _message("message", b"news", b"again")

    with StandaloneValkey() as server:
        shells.run(shell, scenario, server.address)


def test_sharded_subscription_follows_its_slot_migration(shell: str, valkey_cluster: ValkeyCluster) -> None:
    async def scenario(client: Any) -> None:
        async with client.pubsub() as subscriber:
            await subscriber.ssubscribe("moving")
            assert (await subscriber.get_message(timeout=5))["type"] == "ssubscribe"
            valkey_cluster.finish_migration(slot, source, target)
            assert await subscriber.get_message(timeout=10) == _message("missed", b"moving", None)
            assert await client.spublish("moving", "x") == 1
            assert await subscriber.get_message(timeout=5) == _message("smessage", b"moving", b"x")

    slot = key_slot(b"moving")
    source = valkey_cluster.owner(slot)
    target = valkey_cluster.other_primary(source)
    valkey_cluster.begin_migration(slot, source, target)
    try:
        shells.run(shell, scenario, valkey_cluster.address)
    finally:
        valkey_cluster.begin_migration(slot, target, source)
        valkey_cluster.finish_migration(slot, target, source)


CONFIRMATION = b">3\r\n+subscribe\r\n+news\r\n:1\r\n"
MESSAGE = b">3\r\n+message\r\n+news\r\n+hello\r\n"


def test_polling_without_a_timeout_receives_messages(shell: str) -> None:
    async def scenario(client: Any) -> None:
        async with client.pubsub(ignore_subscribe_messages=True) as subscriber:
            await subscriber.subscribe("news")
            server.push(MESSAGE)
            for _ in attempts_until_timeout("the message"):
                if message := await subscriber.get_message():
                    break
            assert message == _message("message", b"news", b"hello")

    with ScriptedServer(reply_sequence(CONFIRMATION)) as server:
        shells.run(shell, scenario, server.address)


@pytest.mark.gate_cases("asyncio")
def test_subscription_confirmed_after_subscribe_returned_reports_missed_messages(shell: str) -> None:
    async def scenario(client: Any) -> None:
        async with client.pubsub(ignore_subscribe_messages=True) as subscriber:
            await client.connect()
            shells.set_timeout(client, 2)
            await subscriber.subscribe("news")
            shells.set_timeout(client, shells.TIMEOUT_S)
            server.script = reply_sequence(CONFIRMATION)
            assert await subscriber.get_message(timeout=30) == _message("missed", b"news", None)

    with ScriptedServer(reply_sequence(b"-CLUSTERDOWN The cluster is down\r\n")) as server:
        shells.run(shell, scenario, server.address)


def test_refused_subscription_can_be_repeated(shell: str) -> None:
    async def scenario(client: Any) -> None:
        async with client.pubsub(ignore_subscribe_messages=True) as subscriber:
            with pytest.raises(NoPermissionError):
                await subscriber.subscribe("news")
            await subscriber.subscribe("news")
            assert await subscriber.get_message(timeout=30) == _message("message", b"news", b"hello")

    with ScriptedServer(reply_sequence(b"-NOPERM denied\r\n", CONFIRMATION + MESSAGE)) as server:
        shells.run(shell, scenario, server.address)


def test_client_error_in_a_handler_is_raised_and_loses_no_message(shell: str) -> None:
    def handle(message: dict[str, Any]) -> None:
        raise ConnectionLostError(server.address, "the handler's own command failed")

    async def scenario(client: Any) -> None:
        async with client.pubsub(ignore_subscribe_messages=True) as subscriber:
            await subscriber.subscribe(news=handle)
            server.push(MESSAGE * 2)
            for _ in range(2):
                with pytest.raises(ConnectionLostError, match="own command"):
                    await subscriber.get_message(timeout=10)

    with ScriptedServer(reply_sequence(CONFIRMATION)) as server:
        shells.run(shell, scenario, server.address)


@PROTOCOLS
def test_subscriber_that_polls_less_often_than_its_timeout_loses_no_message(
    shell: str, address: tuple[str, int], protocol: int, channel: bytes
) -> None:
    async def scenario(client: Any) -> None:
        async with client.pubsub(ignore_subscribe_messages=True) as subscriber:
            await subscriber.subscribe(channel)
            (link,) = subscriber._links.values()
            absence_ms = client.options.timeout_ms + 1_000
            # The first poll sends a PING, and returns before the reply arrives.
            link.last_received_ms -= absence_ms
            with mock.patch.object(subscriptions, "wait_ready", return_value=[]):
                assert await subscriber.get_message() is None
            await client.publish(channel, "hello")
            wait_until(link.connection.is_readable, "the reply")
            link.last_received_ms -= absence_ms
            link.last_ping_ms -= absence_ms
            assert await subscriber.get_message(timeout=30) == _message("message", channel, b"hello")

    shells.run(shell, scenario, address, protocol=protocol)
