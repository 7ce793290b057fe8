"""The command queue of a pipeline or transaction, and the merging of replies into results."""

from collections.abc import Awaitable, Generator, Sequence
from typing import Any, Final

from pycluster.client.errors import (
    PipelineError,
    ResponseError,
    UnansweredError,
    UnexpectedReplyError,
    is_outcome_unknown,
)
from pycluster.client.protocol import accelerator
from pycluster.client.protocol.blocking_commands import FOREVER_MS
from pycluster.client.protocol.request import Operation, Part, Request
from pycluster.client.protocol.resp import UNANSWERED
from pycluster.client.routing.acknowledgement import route_wait_in_pipeline


class _CompletedAwaitable:
    """An awaitable that completes immediately."""

    def __await__(self) -> Generator[Any]:
        return
        yield


COMPLETED_AWAITABLE: Final[Awaitable[None]] = _CompletedAwaitable()


Queued = accelerator.Queued


class CommandQueue:
    """The commands of one execution of a pipeline or transaction, and their results.

    Attributes:
        add: Queues an operation and returns its handle. Raises PipelineFullError.
        pack: Encodes the commands, or returns None unless all are simple, non-blocking and valid requests.
        outcomes: The result, exception or ``UNANSWERED`` of each command. Empty until :meth:`close`. The
            handles share this list until :meth:`results` or :meth:`detach_handles`.
    """

    __slots__ = ("_commands", "add", "outcomes", "pack")

    def __init__(self, depth_max: int, pipeline: Any = None) -> None:
        commands = self._commands = accelerator.CommandList(depth_max, pipeline, Request)
        self.add: Final = commands.add
        self.pack: Final = commands.pack
        self.outcomes: Final = commands.outcomes

    @property
    def operations(self) -> list[Operation[Any]]:
        """The commands. The fast path avoids this property, which may have to construct them."""
        return self._commands.operations

    def add_raw[R](self, request: Request[R]) -> Queued[R]:
        """Queue a command that was given as raw args. Raises PipelineFullError."""
        return self.add(route_wait_in_pipeline(request, self.operations) if request.block_ms else request)

    def __len__(self) -> int:
        return len(self._commands)

    def close(self) -> None:
        """Prepare the queue for its results. No command may be added afterwards."""
        self.outcomes[:] = [UNANSWERED] * len(self._commands)

    def total_block_ms(self) -> int:
        """Return the total time that the commands may block on the servers."""
        return min(sum([getattr(operation, "block_ms", 0) for operation in self.operations]), FOREVER_MS)

    def mark_unanswered(self) -> None:
        """Set UnansweredError on each command that has no result, because it may have been sent."""
        for position, outcome in enumerate(self.outcomes):
            if outcome is UNANSWERED:
                self.outcomes[position] = UnansweredError(
                    "execute() ended before the reply arrived; the command may have been executed"
                )

    def detach_handles(self) -> None:
        """Stop the handles from retaining other commands' data. The outcomes must not change afterwards."""
        self._commands.detach_handles()

    def results(self, *, raise_on_error: bool) -> list[Any]:
        """Return the results in command order, including errors. With ``raise_on_error``, raise PipelineError
        instead.
        """
        self.detach_handles()
        results = self.outcomes.copy()
        if raise_on_error and (failed := accelerator.find_instances(results, Exception)):
            first = failed[0]
            raise PipelineError(
                first, self.operations[first].display_name(), results[first], results
            ) from results[first]
        return results


def merge_replies[R](operation: Operation[R], parts: Sequence[Part], replies: Sequence[Any]) -> R | Exception:
    """Merge an operation's replies into its result, or return an error if any part has failed.

    An error that reports an unknown outcome takes precedence, because the caller must not assume that the
    command did not run.
    """
    if failed := accelerator.find_instances(replies, Exception):
        errors: list[Exception] = [replies[position] for position in failed]
        error = next(filter(is_outcome_unknown, errors), errors[0])
        if len(parts) > 1:
            rest = "; the rest succeeded" if len(failed) < len(parts) else ""
            error.add_note(f"{len(failed)} of the {len(parts)} parts of this command failed{rest}")
        return error
    return merge_or_error(operation, parts, replies)


def merge_or_error[R](
    operation: Operation[R], parts: Sequence[Part], replies: Sequence[Any]
) -> R | Exception:
    """Merge replies that contain no errors. Return the exception if they cannot be decoded."""
    try:
        return operation.merge(parts, replies)
    except (UnexpectedReplyError, ResponseError) as exc:  # must not affect the results of other commands
        return exc
    except (TypeError, ValueError) as exc:  # raised while merging the parts of one command
        return UnexpectedReplyError(type(operation).__name__, str(exc))
