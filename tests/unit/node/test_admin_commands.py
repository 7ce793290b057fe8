"""SHUTDOWN and its options."""

from collections.abc import Awaitable
from typing import cast

import pytest
import trio

from pycluster.node.commands.admin import AdminCommands
from pycluster.node.commands.handling import CommandCall, Handler
from pycluster.node.process.shutdown import ShutdownRequest
from pycluster.node.replies import NO_REPLY, OK, CommandError, CommandReply


class FakeShutdown:
    """Records shutdown requests, and reports whether the keys could be saved."""

    def __init__(self) -> None:
        self.requests: list[ShutdownRequest] = []
        self.can_save = True
        self.is_waiting = False

    async def begin(self, request: ShutdownRequest) -> bool:
        self.requests.append(request)
        return self.can_save or request.force

    def abort(self) -> bool:
        return self.is_waiting


@pytest.fixture
def shutdowns() -> FakeShutdown:
    return FakeShutdown()


@pytest.fixture
def shutdown(shutdowns: FakeShutdown) -> Handler:
    return AdminCommands(shutdowns).table()["SHUTDOWN"]


def run(handler: Handler, *args: bytes) -> CommandReply:
    """Call the handler with these arguments and return its reply."""

    async def call() -> CommandReply:
        return await cast(Awaitable[CommandReply], handler(CommandCall(arguments=args)))

    return trio.run(call)


@pytest.mark.parametrize(
    ("args", "expected"),
    [
        ((), ShutdownRequest()),
        ((b"NOSAVE",), ShutdownRequest(save=False)),
        ((b"nosave", b"now"), ShutdownRequest(save=False, now=True)),
        ((b"FORCE",), ShutdownRequest(force=True)),
        ((b"SAVE",), ShutdownRequest(save=True)),
        ((b"SAVE", b"FORCE"), ShutdownRequest(save=True, force=True)),
    ],
)
def test_shutdown_forwards_its_options_and_sends_no_reply(
    args: tuple[bytes, ...], expected: ShutdownRequest, shutdown: Handler, shutdowns: FakeShutdown
) -> None:
    assert run(shutdown, *args) == NO_REPLY
    assert shutdowns.requests == [expected]


@pytest.mark.parametrize(
    ("args", "error"),
    [
        ((b"FOO",), "ERR syntax error"),
        ((b"\xff",), "ERR syntax error"),
        ((b"SAVE", b"NOSAVE"), "ERR syntax error"),
        ((b"ABORT", b"NOW"), "ERR syntax error"),
        ((b"ABORT",), "ERR No shutdown in progress."),
    ],
)
def test_invalid_shutdown_returns_an_error_and_stops_nothing(
    args: tuple[bytes, ...], error: str, shutdown: Handler, shutdowns: FakeShutdown
) -> None:
    with pytest.raises(CommandError) as raised:
        run(shutdown, *args)
    assert (str(raised.value), shutdowns.requests) == (error, [])


def test_failed_save_prevents_the_shutdown_unless_forced(shutdown: Handler, shutdowns: FakeShutdown) -> None:
    shutdowns.can_save = False
    with pytest.raises(CommandError, match="Errors trying to SHUTDOWN"):
        run(shutdown, b"SAVE")
    assert run(shutdown, b"SAVE", b"FORCE") == NO_REPLY


def test_a_shutdown_that_waits_for_replicas_can_be_aborted(
    shutdown: Handler, shutdowns: FakeShutdown
) -> None:
    shutdowns.is_waiting = True
    assert (run(shutdown, b"ABORT"), shutdowns.requests) == (OK, [])
