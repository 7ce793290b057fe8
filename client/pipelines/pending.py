"""Adds a pipeline's commands to a batch, and stores their results once the batch has completed."""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, cast

from pycluster.client.errors import ResponseError, UnexpectedReplyError, UsageError
from pycluster.client.pipelines.queue import CommandQueue, merge_or_error, merge_replies
from pycluster.client.protocol.fan_out import FanOut
from pycluster.client.protocol.request import Part, Request
from pycluster.client.routing.batch import Batch
from pycluster.client.routing.batch_items import BatchItem


class PendingFanOut:
    """The fast path: a queue of simple requests, which a batch executes without an item per command.

    Attributes:
        fan_out: The commands. The caller adds them to a batch, runs it and then calls :meth:`finish`.
    """

    def __init__(
        self, queue: CommandQueue, fan_out: FanOut, decoders: dict[int, Callable[[Any], Any]]
    ) -> None:
        self.fan_out = fan_out
        self._queue = queue
        self._decoders = decoders

    @classmethod
    def try_pack(cls, queue: CommandQueue) -> PendingFanOut | None:
        """Encode the queue. Return None unless all commands are simple, non-blocking and valid."""
        packed = queue.pack()
        if packed is None:
            return None
        commands, binary, decoders, token_count = packed
        fan_out = FanOut(commands, partial(_request_at, queue), token_count, binary=frozenset(binary))
        return cls(queue, fan_out, decoders)

    def finish(self, replies: list[Any]) -> None:
        """Decode the replies in place, and store them as the queue's outcomes."""
        for position, decode in self._decoders.items():
            if not isinstance(reply := replies[position], Exception):
                try:
                    replies[position] = decode(reply)
                except (UnexpectedReplyError, ResponseError) as exc:  # must not affect the other commands
                    replies[position] = exc
                except (TypeError, ValueError) as exc:
                    replies[position] = _request_at(self._queue, position).unexpected_reply(exc)
        self._queue.outcomes[:] = replies


def _request_at(queue: CommandQueue, position: int) -> Request[Any]:
    return cast("Request[Any]", queue.operations[position])


class PendingBatch:
    """The general path: any commands of a queue, each as one or more items of a batch.

    A command that cannot be encoded fails immediately. The caller runs the batch and then calls
    :meth:`finish`.
    """

    def __init__(self, queue: CommandQueue, positions: Iterable[int], batch: Batch) -> None:
        self._queue = queue
        self._simple: list[tuple[int, Request[Any], BatchItem]] = []
        self._compound: list[tuple[int, Sequence[Part], Sequence[BatchItem]]] = []
        for position in positions:
            operation = queue.operations[position]
            try:
                if type(operation) is Request:
                    self._simple.append((position, operation, batch.add_request(operation)))
                else:
                    parts = operation.parts(batch.router.slots)
                    self._compound.append((position, parts, batch.add(parts)))
            except UsageError as exc:
                queue.outcomes[position] = exc

    def finish(self) -> None:
        """Decode the replies and store the results."""
        operations, outcomes = self._queue.operations, self._queue.outcomes
        for position, request, item in self._simple:
            reply = item.reply
            if request.decode is not None and not isinstance(reply, Exception):
                reply = merge_or_error(request, (), (reply,))
            outcomes[position] = reply
        for position, parts, items in self._compound:
            outcomes[position] = merge_replies(operations[position], parts, [item.reply for item in items])
