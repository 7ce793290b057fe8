"""Dispatches the commands that the engine delegates to Python, using a table of handlers."""

import logging
from collections.abc import Awaitable
from inspect import isawaitable
from typing import TYPE_CHECKING, cast

import trio

from pycluster.node._engine import ControlRequest, Engine, EngineError, Reply
from pycluster.node.commands.handling import CommandCall, Handler, HandlerTable
from pycluster.node.replies import CommandError, CommandReply, NoReply, SimpleString, VerbatimString

if TYPE_CHECKING:
    from pycluster.node._engine import ReplyValue

log = logging.getLogger(__name__)

PENDING_HANDLERS_MAX = 1_000
"""Maximum number of pending async handlers. Beyond this limit, commands with an async handler fail
immediately.
"""


class CommandDispatcher:
    """Dispatches control requests. Async handlers run as tasks in ``tasks``.

    Args:
        engine: Receives the replies.
        table: The handlers by command name.
        tasks: A nursery that is cancelled, along with pending handlers, when the node shuts down.
    """

    def __init__(self, engine: Engine, table: HandlerTable, tasks: trio.Nursery) -> None:
        self._engine = engine
        self._table = table
        self._tasks = tasks
        self._pending_count = 0
        self._last_command_done: dict[int, trio.Event] = {}
        """For each client, an event that is set when the client's latest command completes. The next command
        in the same transaction waits for this event.
        """

    def handle(self, request: ControlRequest) -> None:
        """Reply to a request now, or start a task that replies later. Never raises because of client
        input.
        """
        try:
            handler, call = self._find_handler(request)
            result = handler(call)
        except CommandError as exc:
            self._reply(request.id, Reply.error(str(exc)))
        except Exception:
            self._reply_internal_error(request)
        else:
            if not isawaitable(result):
                self._reply(request.id, to_reply(result))
            elif rejection := self._async_rejection_error(request):
                # Close the coroutine to avoid a "never awaited" warning.
                getattr(result, "close", lambda: None)()
                self._reply(request.id, Reply.error(rejection))
            else:
                self._pending_count += 1
                previous_done, done = self._last_command_done.get(request.client_id), trio.Event()
                self._last_command_done[request.client_id] = done
                self._tasks.start_soon(self._reply_later, request, result, previous_done, done)

    def _async_rejection_error(self, request: ControlRequest) -> str:
        """Return the error for an async command that must be rejected, or an empty string."""
        if request.is_from_script:
            # A script or transaction blocks all clients, and the command might wait for those clients in
            # turn.
            name = b" ".join(request.argv[:2]).decode("utf-8", "replace")
            return f"ERR {name} is a blocking command and cannot be called from a script"
        return (
            "ERR too many administrative commands are pending on this node"
            if self._pending_count >= PENDING_HANDLERS_MAX
            else ""
        )

    async def _reply_later(
        self,
        request: ControlRequest,
        awaitable: Awaitable[CommandReply],
        previous_done: trio.Event | None,
        done: trio.Event,
    ) -> None:
        try:
            if previous_done is not None:
                await previous_done.wait()
            reply = to_reply(await awaitable)
        except CommandError as exc:
            self._reply(request.id, Reply.error(str(exc)))
        except Exception:
            self._reply_internal_error(request)
        else:
            self._reply(request.id, reply)
        finally:
            self._pending_count -= 1
            done.set()
            if self._last_command_done.get(request.client_id) is done:
                del self._last_command_done[request.client_id]

    def _find_handler(self, request: ControlRequest) -> tuple[Handler, CommandCall]:
        """Return a request's handler and its `CommandCall`. Raises `LookupError` if there is no handler."""
        argv = request.argv
        for name_length in (2, 1):
            name = b" ".join(argv[:name_length]).decode("utf-8", "replace")
            handler = self._table.get(name)
            if handler is not None:
                return handler, CommandCall(
                    arguments=tuple(argv[name_length:]), local_address=request.local_address
                )
        raise LookupError("no handler for this command")

    def _reply_internal_error(self, request: ControlRequest) -> None:
        log.exception(
            "internal error while handling %s", b" ".join(request.argv[:2]).decode("utf-8", "replace")
        )
        self._reply(request.id, Reply.error("ERR internal error, see the node's log"))

    def _reply(self, request_id: int, reply: ReplyValue | NoReply) -> None:
        if isinstance(reply, NoReply):
            return
        try:
            self._engine.reply(request_id, reply)
        except EngineError as exc:
            log.error("cannot send a reply: %s", exc)


def to_reply(result: CommandReply) -> ReplyValue | NoReply:
    """Convert a handler's result to an engine reply value. `NoReply` is returned unchanged."""
    match result:
        case SimpleString(text):
            return Reply.simple(text)
        case VerbatimString(text):
            return Reply.verbatim(text)
        case _:
            return cast("ReplyValue | NoReply", result)
