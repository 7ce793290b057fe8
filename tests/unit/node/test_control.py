"""Dispatch of control requests to Python handlers, and conversion of their results to replies."""

from collections.abc import Callable
from typing import Any, cast

import attrs
import pytest
import trio
import trio.testing
from support.waiting import WAIT_TIMEOUT_S
from unit.node.fake_engine import EngineStandIn

from pycluster.node._engine import ControlRequest, EngineError
from pycluster.node.commands import control
from pycluster.node.commands.control import CommandDispatcher
from pycluster.node.commands.handling import CommandCall, HandlerTable
from pycluster.node.replies import NO_REPLY, OK, CommandError, CommandReply, VerbatimString


@attrs.frozen
class VisibleReply:
    """A stand-in for `Reply`, whose content is not accessible from Python."""

    kind: str
    text: str

    @classmethod
    def simple(cls, text: str) -> VisibleReply:
        return cls("simple", text)

    @classmethod
    def error(cls, text: str) -> VisibleReply:
        return cls("error", text)

    @classmethod
    def verbatim(cls, text: str) -> VisibleReply:
        return cls("verbatim", text)


class Replies(EngineStandIn):
    """A fake engine that records replies."""

    def __init__(self) -> None:
        self.sent: list[tuple[int, Any]] = []

    def reply(self, request_id: int, value: Any) -> None:
        if request_id < 0:
            raise EngineError("unknown request")
        self.sent.append((request_id, value))


@attrs.frozen
class Request:
    """A stand-in for `ControlRequest`, which only the engine can construct."""

    argv: list[bytes]
    id: int = 1
    local_address: str = "127.0.0.1"
    client_id: int = 7
    is_from_script: bool = False


def request(*argv: bytes, id: int = 1) -> ControlRequest:
    return cast(ControlRequest, Request(list(argv), id))


@pytest.fixture
def replies(monkeypatch: pytest.MonkeyPatch) -> Replies:
    monkeypatch.setattr(control, "Reply", VisibleReply)
    return Replies()


MakeControl = Callable[[HandlerTable], CommandDispatcher]


@pytest.fixture
def make(replies: Replies, nursery: trio.Nursery) -> MakeControl:
    return lambda table: CommandDispatcher(replies, table, nursery)


async def test_a_subcommand_is_called_with_its_arguments(make: MakeControl, replies: Replies) -> None:
    calls: list[CommandCall] = []

    def handler(call: CommandCall) -> CommandReply:
        calls.append(call)
        return [1, "two"]

    make({"CLUSTER REPLICAS": handler}).handle(request(b"CLUSTER", b"REPLICAS", b"\xff"))
    assert calls == [CommandCall(arguments=(b"\xff",), local_address="127.0.0.1")]
    assert replies.sent == [(1, [1, "two"])]


async def test_a_command_without_subcommands_gets_all_its_arguments(
    make: MakeControl, replies: Replies
) -> None:
    make({"SHUTDOWN": lambda call: len(call.arguments)}).handle(request(b"SHUTDOWN", b"NOSAVE", b"\xff"))
    make({"SHUTDOWN": lambda call: len(call.arguments)}).handle(request(b"SHUTDOWN", id=2))
    assert replies.sent == [(1, 2), (2, 0)]


@pytest.mark.parametrize(
    ("result", "sent"),
    [
        (OK, VisibleReply("simple", "OK")),
        (VerbatimString("a\nb"), VisibleReply("verbatim", "a\nb")),
        ({"a": [None, b"x"]}, {"a": [None, b"x"]}),
    ],
)
async def test_handler_results_are_converted_to_replies(
    result: CommandReply, sent: object, make: MakeControl, replies: Replies
) -> None:
    make({"ASK": lambda _call: result}).handle(request(b"ASK"))
    assert replies.sent == [(1, sent)]


async def test_handler_can_suppress_its_reply(make: MakeControl, replies: Replies) -> None:
    make({"SHUTDOWN": lambda _call: NO_REPLY}).handle(request(b"SHUTDOWN"))
    assert replies.sent == []


async def test_command_error_becomes_an_error_reply(make: MakeControl, replies: Replies) -> None:
    def handler(_call: CommandCall) -> CommandReply:
        raise CommandError("ERR rejected")

    make({"ASK": handler}).handle(request(b"ASK"))
    assert replies.sent == [(1, VisibleReply("error", "ERR rejected"))]


async def test_handler_exception_is_logged_and_returns_an_error(
    make: MakeControl, replies: Replies, caplog: pytest.LogCaptureFixture
) -> None:
    def handler(call: CommandCall) -> CommandReply:
        return call.arguments[7]

    make({"ASK": handler}).handle(request(b"ASK", b"me"))
    make({"ASK": handler}).handle(request(b"UNHANDLED", id=2))
    assert [(number, reply.kind) for number, reply in replies.sent] == [(1, "error"), (2, "error")]
    assert "IndexError" in caplog.text
    assert "while handling UNHANDLED" in caplog.text


async def test_reply_to_an_unknown_request_is_logged(
    make: MakeControl, caplog: pytest.LogCaptureFixture
) -> None:
    make({"ASK": lambda _call: 1}).handle(request(b"ASK", id=-1))
    assert "unknown request" in caplog.text


async def test_async_handler_does_not_block_other_requests(make: MakeControl, replies: Replies) -> None:
    gate = trio.Event()

    async def wait(call: CommandCall) -> CommandReply:
        await gate.wait()
        if call.arguments:
            raise CommandError("ERR failed after waiting")
        return "waited"

    dispatcher = make({"WAIT": wait, "ASK": lambda _call: "at once"})
    dispatcher.handle(request(b"WAIT", id=1))
    dispatcher.handle(request(b"WAIT", b"x", id=2))
    dispatcher.handle(request(b"ASK", id=3))
    assert replies.sent == [(3, "at once")]
    gate.set()
    with trio.fail_after(WAIT_TIMEOUT_S):
        while len(replies.sent) < 3:
            await trio.lowlevel.checkpoint()
    assert sorted(replies.sent[1:]) == [(1, "waited"), (2, VisibleReply("error", "ERR failed after waiting"))]


async def test_pending_async_handlers_are_bounded(
    make: MakeControl, replies: Replies, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(control, "PENDING_HANDLERS_MAX", 2)
    gate = trio.Event()

    async def wait(_call: CommandCall) -> CommandReply:
        await gate.wait()
        return "waited"

    dispatcher = make({"WAIT": wait})
    for number in (1, 2, 3):
        dispatcher.handle(request(b"WAIT", id=number))
    assert [(number, reply.kind) for number, reply in replies.sent] == [(3, "error")]
    gate.set()
    with trio.fail_after(WAIT_TIMEOUT_S):
        while len(replies.sent) < 3:
            await trio.lowlevel.checkpoint()
        dispatcher.handle(request(b"WAIT", id=4))
        while len(replies.sent) < 4:
            await trio.lowlevel.checkpoint()
    assert replies.sent[-1] == (4, "waited")


async def test_script_can_call_sync_handlers_but_not_async_ones(make: MakeControl, replies: Replies) -> None:
    async def wait(_call: CommandCall) -> CommandReply:
        raise AssertionError("the handler must not be started")

    dispatcher = make({"CLUSTER FAILOVER": wait, "CLUSTER MYID": lambda _call: "me"})
    for number, name in enumerate((b"MYID", b"FAILOVER")):
        from_script = Request([b"CLUSTER", name], number, is_from_script=True)
        dispatcher.handle(cast(ControlRequest, from_script))
    error = "ERR CLUSTER FAILOVER is a blocking command and cannot be called from a script"
    assert replies.sent == [(0, "me"), (1, VisibleReply("error", error))]


async def test_async_handlers_of_one_client_run_in_order(make: MakeControl, replies: Replies) -> None:
    done: list[bytes] = []

    async def handler(call: CommandCall) -> CommandReply:
        for _ in range(5 - len(done)):
            await trio.lowlevel.checkpoint()
        done.append(call.arguments[0])
        return OK

    control = make({"CHANGE": handler})
    for number in range(5):
        control.handle(request(b"CHANGE", b"%d" % number, id=number))
    await trio.testing.wait_all_tasks_blocked()
    assert done == [b"%d" % number for number in range(5)]
    assert [request_id for request_id, _ in replies.sent] == list(range(5))
