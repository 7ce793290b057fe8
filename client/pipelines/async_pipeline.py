"""Pipelines for the async client."""

from collections.abc import Awaitable
from functools import partial
from typing import Any, Self

from pycluster.client.commands.arguments import split_command_name
from pycluster.client.commands.methods import QueuedCommands
from pycluster.client.errors import ClosedError, ClusterError
from pycluster.client.executors.async_broadcast import run_on_current_shards
from pycluster.client.executors.async_executor import AsyncExecutor
from pycluster.client.pipelines.pending import PendingBatch, PendingFanOut
from pycluster.client.pipelines.queue import COMPLETED_AWAITABLE, CommandQueue, Queued
from pycluster.client.pipelines.stages import check_time_to_block, split_into_stages
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Operation, OperationRunner, Request
from pycluster.client.protocol.resp import Argument
from pycluster.client.routing.batch import Batch
from pycluster.runtime import clock


class AsyncPipeline[V: (bytes, str)](QueuedCommands[V], OperationRunner):
    """A queue of commands that are sent to all their nodes at once. Use it from one task only.

    A pipeline saves round trips but is not atomic: other clients' commands may be interleaved. Commands for
    the same key run in order. A command that covers all shards, such as a search or ``flushall``, runs after
    all earlier commands and before all later ones.

    Typed commands return a handle whose ``result()`` returns the typed reply after :meth:`execute`.
    """

    def __init__(self, executor: AsyncExecutor, *, raise_on_error: bool) -> None:
        self._executor = executor
        self._raise_on_error = raise_on_error
        self._queue: CommandQueue | None = None
        self.scripts = executor.router.scripts
        self._unresolved: list[tuple[int, tuple[Argument, ...]]] = []

    def run[R](self, operation: Operation[R]) -> Queued[R]:
        """Queue an operation. Raises PipelineFullError."""
        queue = self._open_queue() if self._queue is None else self._queue
        add = queue.add  # CPython optimises this lookup of a slot, but not one inside a method call
        return add(operation)

    def _open_queue(self) -> CommandQueue:
        """Return the queue. It exists only while it is needed, because it forms a cycle with the pipeline."""
        if self._queue is None:
            self._queue = CommandQueue(self._executor.options.pipeline_depth_max, self)
        return self._queue

    def queue(self, *args: Argument) -> Queued[Any]:
        """Queue an arbitrary command. Its result is the raw reply.

        Raises:
            PipelineFullError: ``pipeline_depth_max`` commands are already queued.
            UnsupportedCommandError: the command would change the state of a pooled connection.
        """
        request, queue = self._executor.router.request_for(args), self._open_queue()
        if request is not None:
            return queue.add_raw(request)
        # Only a server knows this command's key positions. Queueing does no I/O, so `execute` looks them up.
        queued = queue.add(Request[Any](args, None, Access.WRITE))
        self._unresolved.append((len(queue) - 1, args))
        return queued

    def execute_command(self, *args: Argument) -> Queued[Any]:
        """redis-py's name for :meth:`queue`. As in redis-py, ``"CONFIG GET"`` may be a single argument."""
        return self.queue(*split_command_name(args))

    async def execute(
        self, *, raise_on_error: bool | None = None, timeout_s: float | None = None
    ) -> list[Any]:
        """Execute the queued commands and clear the queue.

        Args:
            raise_on_error: If True, raise PipelineError when a command fails. If False, return the error as
                that command's result.
            timeout_s: The timeout for the whole pipeline. Defaults to the client's timeout.

        Returns:
            The results, in the order of the commands.
        """
        queue, unresolved = self._open_queue(), self._unresolved
        self._queue, self._unresolved = None, []
        queue.close()
        for position, args in unresolved:
            queue.operations[position] = await self._executor.request_for(args)
        simple = PendingFanOut.try_pack(queue)
        timeout_ms = self._executor.options.limit_ms(
            timeout_s, held_ms=0 if simple else queue.total_block_ms()
        )
        batch = await self._executor.new_batch(timeout_ms)
        try:
            if simple:
                replies = batch.add_fan_out(simple.fan_out)
                await self._executor.run_pipeline(batch)
                simple.finish(replies())
            else:
                await self._run_stages(queue, batch, timeout_ms)
        except BaseException:
            queue.mark_unanswered()
            queue.detach_handles()
            raise
        return queue.results(
            raise_on_error=self._raise_on_error if raise_on_error is None else raise_on_error
        )

    async def _run_stages(self, queue: CommandQueue, batch: Batch, timeout_ms: int) -> None:
        for stage in split_into_stages(queue.operations, batch.router):
            attempt = partial(self._run_stage, queue, stage, batch.deadline_ms)
            operations = queue.operations[stage.start : stage.stop]
            try:
                if stage.start:
                    check_time_to_block(operations, timeout_ms, batch.deadline_ms - clock.monotonic_ms())
                await run_on_current_shards(self._executor, operations, attempt)
            except ClosedError:
                raise
            except ClusterError as exc:
                queue.outcomes[stage.start : stage.stop] = [exc] * len(stage)

    async def _run_stage(self, queue: CommandQueue, stage: range, deadline_ms: int) -> bool:
        """Execute the commands of a stage, and return whether any has succeeded."""
        batch = Batch(self._executor.router, deadline_ms)
        pending = PendingBatch(queue, stage, batch)
        await self._executor.run_pipeline(batch)
        pending.finish()
        return not all(isinstance(queue.outcomes[position], Exception) for position in stage)

    def _discard(self) -> None:
        queue, self._queue, self._unresolved = self._queue, None, []
        if queue is not None:
            queue.detach_handles()

    def reset(self) -> Awaitable[None]:
        """Discard the queued commands; may be awaited, as in redis-py."""
        self._discard()
        return COMPLETED_AWAITABLE  # async only

    def __len__(self) -> int:
        return 0 if self._queue is None else len(self._queue)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        """Discard any commands that were not executed."""
        self._discard()
