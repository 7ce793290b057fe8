import asyncio
import hmac
import socket
from collections.abc import Sequence
from typing import Any

import pytest

from pycluster.client.address import Address
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.async_timer import CallTimer
from pycluster.client.connections.connection import Connection
from pycluster.client.connections.handshake import handshake_steps
from pycluster.client.connections.silence import PoolSilence
from pycluster.client.errors import AuthenticationError, ConnectionFailedError, LoadingError, error_from_reply
from pycluster.client.options import ClientOptions, ReadFrom
from pycluster.client.time_limit import TimeLimit
from pycluster.runtime.member_login import INTERNAL_USER, NONCE_DIGITS

NODE = Address("h", 1)
TOKENS = ("ONCE",)
LIBRARY = ("CLIENT", "SETINFO", "LIB-NAME", "pycluster")


def run_handshake(
    options: ClientOptions, *reply_rounds: Sequence[Any]
) -> tuple[list[list[tuple[Any, ...]]], int]:
    """Run the handshake with scripted replies. Return the commands of each round and the negotiated
    protocol.
    """
    handshake = handshake_steps(options, NODE)
    rounds = [list(next(handshake))]
    for replies in reply_rounds:
        try:
            rounds.append(list(handshake.send(list(replies))))
        except StopIteration as stop:
            return rounds, stop.value
    raise AssertionError("the handshake did not finish")


def test_resp3_is_negotiated_by_default() -> None:
    rounds, protocol = run_handshake(ClientOptions(), [{b"proto": 3}, b"OK", b"OK"])
    assert (rounds, protocol) == ([[("HELLO", 3), TOKENS, LIBRARY]], 3)


@pytest.mark.parametrize("refusal", ["NOPROTO unsupported protocol version", "ERR unknown command 'HELLO'"])
def test_handshake_falls_back_to_resp2_if_hello_is_rejected(refusal: str) -> None:
    options = ClientOptions(username="u", password="p")
    rounds, protocol = run_handshake(options, [error_from_reply(refusal)] * 3, [b"OK"] * 3)
    assert (rounds[1][0], protocol) == (("AUTH", "u", "p"), 2)


def test_protocol_2_skips_hello() -> None:
    rounds, protocol = run_handshake(ClientOptions(protocol=2, password="p"), [b"OK"] * 3)
    assert (rounds, protocol) == ([[("AUTH", "p"), TOKENS, LIBRARY]], 2)


def test_handshake_sends_auth_select_setname_and_readonly() -> None:
    options = ClientOptions(password="p", database=3, client_name="n", read_from=ReadFrom.REPLICA)
    rounds, _ = run_handshake(options, [{}] + [b"OK"] * 5)
    assert rounds == [
        [
            ("HELLO", 3, "AUTH", "default", "p"),
            ("SELECT", 3),
            ("CLIENT", "SETNAME", "n"),
            TOKENS,
            LIBRARY,
            ("READONLY",),
        ],
    ]


@pytest.mark.parametrize("reply", [error_from_reply("ERR unknown command 'ONCE'"), b"OK", [1, 0], [2**60, 1]])
def test_tokens_are_used_only_while_every_node_supports_them(reply: Any) -> None:
    options = ClientOptions(protocol=2)
    assert not options.tokens.is_usable()
    for support, is_usable in (([1_800_000_000_000, 300_000], True), (reply, False)):
        run_handshake(options, [support, b"OK"], [[]])
        assert options.tokens.is_usable() == is_usable


@pytest.mark.parametrize(
    ("reply", "covers_overwrites"),
    [
        ({b"consistency": b"eventual"}, False),
        (["consistency", "eventual"], False),
        ({b"consistency": b"acknowledged"}, True),
        (error_from_reply("NOPERM no"), True),
    ],
)
@pytest.mark.parametrize(
    "support", [[1_800_000_000_000, 300_000], error_from_reply("ERR 'once' is not supported at a proxy port")]
)
def test_idempotent_writes_need_tokens_unless_consistency_is_eventual(
    reply: Any, covers_overwrites: bool, support: Any
) -> None:
    options = ClientOptions(protocol=2)
    rounds, _ = run_handshake(options, [support, b"OK"], [reply])
    assert rounds[1] == [("CONFIG", "GET", "consistency")]
    assert options.tokens.covers_overwrites == covers_overwrites


def test_consistency_query_is_pipelined_once_the_server_is_known() -> None:
    options, support = ClientOptions(), [1_800_000_000_000, 300_000]
    options.tokens.handle_support_reply(support)
    rounds, _ = run_handshake(options, [{}, support, b"OK", {b"consistency": b"eventual"}])
    assert rounds == [[("HELLO", 3), TOKENS, LIBRARY, ("CONFIG", "GET", "consistency")]]
    assert not options.tokens.covers_overwrites


def test_wrong_password_raises_authentication_error() -> None:
    with pytest.raises(AuthenticationError):
        run_handshake(ClientOptions(password="p"), [error_from_reply("WRONGPASS invalid")] * 3)
    with pytest.raises(AuthenticationError):
        run_handshake(ClientOptions(protocol=2, password="p"), [error_from_reply("WRONGPASS invalid")] * 3)


@pytest.mark.parametrize("decode", [True, False], ids=["text", "bytes"])
def test_internal_user_authenticates_with_decoded_or_raw_replies(decode: bool) -> None:
    handshake = handshake_steps(ClientOptions(username=INTERNAL_USER, password="secret"), NODE)
    [(*_args, client_nonce)] = next(handshake)
    server_nonce = "0" * NONCE_DIGITS
    proof = hmac.digest(
        b"secret", f"pycluster login of the node {client_nonce}{server_nonce}".encode(), "sha256"
    ).hex()
    replies = [reply if decode else reply.encode() for reply in (server_nonce, proof)]
    assert handshake.send(replies[:1])[0][2] == "PROOF"
    assert handshake.send(replies[1:]) == [("HELLO", 3), TOKENS, LIBRARY]


def test_loading_reply_raises_a_retryable_error() -> None:
    with pytest.raises(LoadingError):
        run_handshake(ClientOptions(), [error_from_reply("LOADING reading the dump")] * 3)


def test_maxclients_reply_is_a_connection_failure() -> None:
    with pytest.raises(ConnectionFailedError, match="max number of clients"):
        run_handshake(ClientOptions(), [error_from_reply("ERR max number of clients reached")] * 3)


def test_out_of_range_database_is_a_connection_failure() -> None:
    with pytest.raises(ConnectionFailedError, match="out of range"):
        run_handshake(
            ClientOptions(database=99), [{}, error_from_reply("ERR DB index is out of range"), b"OK", b"OK"]
        )


def test_errors_of_optional_handshake_commands_are_ignored() -> None:
    refusal = error_from_reply("ERR unknown subcommand")
    assert run_handshake(ClientOptions(read_from=ReadFrom.ANY), [{}, refusal, refusal, refusal])[1] == 3


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("refusal", ["ERR max number of clients reached", "DENIED protected mode"])
def test_handshake_reports_the_refusal_although_the_server_disconnects(is_async: bool, refusal: str) -> None:
    def connect() -> object:
        if is_async:
            return asyncio.run(AsyncConnection._from_socket(client, NODE, options, CallTimer.after(60_000)))
        return Connection._from_socket(client, NODE, options, TimeLimit.within(60_000), PoolSilence())

    options = ClientOptions()
    client, server = socket.socketpair()
    with client, server:
        server.sendall(f"-{refusal}\r\n".encode())
        server.shutdown(socket.SHUT_WR)
        expected = AuthenticationError if refusal.startswith("DENIED") else ConnectionFailedError
        with pytest.raises(expected, match=refusal):
            connect()
