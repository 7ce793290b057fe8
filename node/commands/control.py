"""Dispatches the commands that the engine delegates to Python, using a table of handlers."""

import logging
from collections.abc import Awaitable
from inspect import isawaitable
from typing import TYPE_CHECKING, Protocol, cast

import trio

from pycluster.node._engine import ControlRequest, EngineError, Reply
from pycluster.node.answers import Answer, CommandError, Silence, Simple, Verbatim
from pycluster.node.commands.handling import Call, Handler, Table

if TYPE_CHECKING:
    from pycluster.node._engine import ReplyValue

log = logging.getLogger(__name__)

WAITING_MAX = 1_000
"""Maximum number of pending async handlers. Further such commands fail immediately."""


class Replier(Protocol):
    """The subset of the engine API that accepts replies."""

    def reply(self, request_id: int, value: "ReplyValue") -> None:
        """See ``Engine.reply``."""


class Control:
    """Dispatches control requests. Async handlers run as tasks in ``tasks``.

    Args:
        engine: Receives the replies.
        table: The handlers by command name.
        tasks: A nursery that is cancelled, along with pending handlers, when the node shuts down.
    """

    def __init__(self, engine: Replier, table: Table, tasks: trio.Nursery) -> None:
        self._engine = engine
        self._table = table
        self._tasks = tasks
        self._waiting_count = 0
        self._latest: dict[int, trio.Event] = {}
        """For each client, an event set when its latest command completes. The next command in the same
        transaction waits for it.
        """

    def handle(self, request: ControlRequest) -> None:
        """Reply to a request now, or start a task that will. Never raises because of client input."""
        try:
            handler, call = self._look_up(request)
            answer = handler(call)
        except CommandError as exc:
            self._reply(request.id, Reply.error(str(exc)))
        except Exception:
            self._reply_internal_error(request)
        else:
            if not isawaitable(answer):
                self._reply(request.id, to_reply(answer))
            elif refusal := self._refusal_to_wait(request):
                # Close the coroutine to avoid a "never awaited" warning.
                getattr(answer, "close", lambda: None)()
                self._reply(request.id, Reply.error(refusal))
            else:
                self._waiting_count += 1
                before, ended = self._latest.get(request.client_id), trio.Event()
                self._latest[request.client_id] = ended
                self._tasks.start_soon(self._answer_later, request, answer, before, ended)

    def _refusal_to_wait(self, request: ControlRequest) -> str:
        """Return the error for an async command that must be rejected, or an empty string."""
        if request.is_from_script:
            # A script or transaction blocks all clients, and the command might wait for those clients in
            # turn.
            name = b" ".join(request.argv[:2]).decode("utf-8", "replace")
            return f"ERR {name} is a blocking command and cannot be called from a script"
        return (
            "ERR too many administrative commands are pending on this node"
            if self._waiting_count >= WAITING_MAX
            else ""
        )

    async def _answer_later(
        self,
        request: ControlRequest,
        awaitable: Awaitable[Answer],
        before: trio.Event | None,
        ended: trio.Event,
    ) -> None:
        try:
            if before is not None:
                await before.wait()
            reply = to_reply(await awaitable)
        except CommandError as exc:
            self._reply(request.id, Reply.error(str(exc)))
        except Exception:
            self._reply_internal_error(request)
        else:
            self._reply(request.id, reply)
        finally:
            self._waiting_count -= 1
            ended.set()
            if self._latest.get(request.client_id) is ended:
                del self._latest[request.client_id]

    def _look_up(self, request: ControlRequest) -> tuple[Handler, Call]:
        """Return a request's handler and its `Call`. Raises `LookupError` if there is no handler."""
        argv = request.argv
        for words_count in (2, 1):
            name = b" ".join(argv[:words_count]).decode("utf-8", "replace")
            handler = self._table.get(name)
            if handler is not None:
                return handler, Call(arguments=tuple(argv[words_count:]), local_address=request.local_address)
        raise LookupError("no handler for this command")

    def _reply_internal_error(self, request: ControlRequest) -> None:
        log.exception(
            "internal error while handling %s", b" ".join(request.argv[:2]).decode("utf-8", "replace")
        )
        self._reply(request.id, Reply.error("ERR internal error, see the node's log"))

    def _reply(self, request_id: int, reply: "ReplyValue | Silence") -> None:
        if isinstance(reply, Silence):
            return
        try:
            self._engine.reply(request_id, reply)
        except EngineError as exc:
            log.error("cannot send a reply: %s", exc)


def to_reply(answer: Answer) -> "ReplyValue | Silence":
    """Convert a handler's result to an engine reply value. `Silence` is returned unchanged."""
    match answer:
        case Simple(text):
            return Reply.simple(text)
        case Verbatim(text):
            return Reply.verbatim(text)
        case _:
            return cast("ReplyValue | Silence", answer)
