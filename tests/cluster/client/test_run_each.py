"""`run_each` of the blocking client, with which a cache reads a value and its tags."""

import threading
from typing import Any

import pytest
from client_servers.scripted import ScriptedServer, echo, slots_reply

from pycluster.client import Cluster
from pycluster.client.connections.connection import Connection
from pycluster.client.errors import DeadlineExceededError, WrongTypeError
from pycluster.client.protocol.request import Request, packed_read
from pycluster.client.routing.circuit_breaker import RetryBudget


def reads(*keys: str) -> list[Request[Any]]:
    return [packed_read("GET", key) for key in keys]


def test_all_nodes_get_their_commands_before_any_reply_is_read() -> None:
    arrived = threading.Barrier(2, timeout=20)

    def rendezvous(command: list[bytes]) -> bytes:
        if command[-1] in (b"foo", b"bar"):
            arrived.wait()
        return b"-WRONGTYPE no\r\n" if command[-1] == b"odd" else echo(command)

    with ScriptedServer(rendezvous) as one, ScriptedServer(rendezvous) as two:
        one.slots = two.slots = slots_reply(two.address, one.address)
        with Cluster(*one.address, timeout_s=30) as client:
            assert client.run_each(reads("a", "b")) == [b"a", b"b"]  # connects to both
            results = client.run_each(reads("foo", "odd", "bar"))
    assert [results[0], type(results[1]), results[2]] == [b"foo", WrongTypeError, b"bar"]


def test_redirected_and_lost_commands_are_retried() -> None:
    with ScriptedServer(echo) as old, ScriptedServer(echo) as new:
        old.slots, new.slots = slots_reply(old.address), slots_reply(new.address)
        with Cluster(*old.address, timeout_s=30) as client:
            assert client.run_each(reads("{foo}", "foo")) == [b"{foo}", b"foo"]
            old.script = lambda command: b"-MOVED 12182 %s\r\n" % str(new.address).encode()
            assert client.run_each(reads("{foo}1", "{foo}2")) == [b"{foo}1", b"{foo}2"]
            new.break_connections()
            assert client.run_each(reads("{foo}3", "{foo}4")) == [b"{foo}3", b"{foo}4"]


def test_late_reply_is_not_given_to_a_later_command() -> None:
    with ScriptedServer(echo) as server, Cluster(*server.address, timeout_s=30) as client:
        assert client.get("a") == b"a"
        server.script = lambda command: b"" if command[-1] in (b"b", b"c") else echo(command)
        replies = client.run_each(reads("b", "c"), RetryBudget(50, 0))
        assert [type(one) for one in replies] == [DeadlineExceededError] * 2
        assert client.run_each(reads("d", "e")) == [b"d", b"e"]


def test_interruption_discards_connections_with_unread_replies(monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupt(*_args: object, **_options: object) -> None:
        raise KeyboardInterrupt

    with ScriptedServer(echo) as one, ScriptedServer(echo) as two:
        one.slots = two.slots = slots_reply(two.address, one.address)
        with Cluster(*one.address, timeout_s=30, pool_size_max=1) as client:
            assert client.run_each(reads("a", "b")) == [b"a", b"b"]
            with monkeypatch.context() as patch:
                patch.setattr(client._executor, "_first_attempt", client._executor._transport)
                patch.setattr(Connection, "receive_promptly", interrupt)
                with pytest.raises(KeyboardInterrupt):
                    client.run_each(reads("foo", "bar"))
            assert client.run_each(reads("a", "b")) == [b"a", b"b"]
