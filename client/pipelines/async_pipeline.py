"""Pipelines of the async client."""

from __future__ import annotations

from collections.abc import Awaitable
from typing import Any, Generic, Self, TypeVar

from pycluster.client.commands.arguments import one_by_one
from pycluster.client.commands.methods import QueuedCommands
from pycluster.client.executors.async_executor import AsyncExecutor
from pycluster.client.pipelines.queue import (
    DONE,
    CommandQueue,
    Queued,
    begin,
    block_ms,
    leave_unanswered,
    plain_requests,
    results_of,
)
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Operation, Request, Target, V
from pycluster.client.protocol.resp import Argument

R = TypeVar("R")


class AsyncPipeline(QueuedCommands[V], Target, Generic[V]):
    """A queue of commands that are sent to all their nodes at once. Belongs to one task.

    It saves round trips, and promises no more: the commands of one slot are executed in their order, unless
    the slot moves meanwhile, and other clients' commands may come between them.

    Typed commands return a handle whose ``result()`` has the command's type once :meth:`execute` has run.
    """

    def __init__(self, executor: AsyncExecutor, *, raise_on_error: bool) -> None:
        self._executor = executor
        self._raise_on_error = raise_on_error
        self._queue = CommandQueue(executor.options.pipeline_depth_max, self)
        self.scripts = executor.router.scripts
        self._unresolved: list[tuple[Queued[Any], tuple[Argument, ...]]] = []

    def run(self, operation: Operation[R]) -> Queued[R]:
        """Queue an operation; raises PipelineFullError."""
        return self._queue.add(operation)

    def queue(self, *args: Argument) -> Queued[Any]:
        """Queue any command; its result is the reply as it comes.

        Raises:
            PipelineFullError: ``pipeline_depth_max`` commands are queued already.
            UnsupportedCommandError: it would change the state of a pooled connection.
        """
        request = self._executor.router.request_for(args)
        if request is not None:
            return self._queue.add_any(request)
        # Only a server knows where its keys are. It is asked in `execute`, as queueing sends nothing.
        queued = self._queue.add(Request[Any](args, None, Access.WRITE))
        self._unresolved.append((queued, args))
        return queued

    def execute_command(self, *args: Argument) -> Queued[Any]:
        """The same as :meth:`queue`, by redis-py's name; ``"CONFIG GET"`` may be one argument, as there."""
        return self.queue(*one_by_one(args))

    async def execute(
        self, *, raise_on_error: bool | None = None, timeout_s: float | None = None
    ) -> list[Any]:
        """Execute what is queued; the queue is empty afterwards.

        Args:
            raise_on_error: raise PipelineError if a command failed, rather than put its error in its place.
            timeout_s: for all commands together; default: the client's.

        Returns:
            The results, in the order of the commands.
        """
        queued = self._queue.take()
        unresolved, self._unresolved = self._unresolved, []
        for one, args in unresolved:
            one.operation = await self._executor.request_for(args)
        plain = plain_requests(queued)
        timeout_ms = self._executor.options.limit_ms(timeout_s, held_ms=0 if plain else block_ms(queued))
        pending = begin(queued, plain, await self._executor.new_batch(timeout_ms))
        try:
            await self._executor.run_queued(pending.batch)
            pending.finish()
        except BaseException:
            leave_unanswered(queued)
            raise
        return results_of(
            queued, raise_on_error=self._raise_on_error if raise_on_error is None else raise_on_error
        )

    def reset(self) -> Awaitable[None]:
        """Drop the queued commands; may be awaited, as in redis-py."""
        self._queue.take()
        self._unresolved.clear()
        return DONE  # async only

    def __len__(self) -> int:
        return len(self._queue)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        """Drop the commands that were not executed."""
        self._queue.take()
        self._unresolved.clear()
