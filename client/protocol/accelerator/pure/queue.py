"""The commands that a pipeline has queued, and the handles to their results."""

from collections.abc import Generator, Sequence
from typing import Any, Self

from pycluster.client.errors import NotExecutedError, PipelineFullError
from pycluster.client.protocol.accelerator.pure.requests import PackedRequests, pack_requests
from pycluster.client.protocol.resp import UNANSWERED


class CommandList:
    """A bounded list of operations. ``request_type`` is the class of the single requests among them.

    Attributes:
        pipeline: The pipeline that the commands belong to.
        operations: The commands. The native class stores only their fields until this attribute is read.
        outcomes: The result, exception or ``UNANSWERED`` of each command. Empty until they are executed.
    """

    __slots__ = ("_depth_max", "_handles", "_request_type", "operations", "outcomes", "pipeline")

    def __init__(self, depth_max: int, pipeline: Any, request_type: type) -> None:
        self._depth_max = depth_max
        self._request_type = request_type
        self.pipeline = pipeline
        self.operations: list[Any] = []
        self.outcomes: list[Any] = []
        self._handles: list[Queued[Any]] = []

    def __len__(self) -> int:
        return len(self.operations)

    def add(self, operation: Any) -> Queued[Any]:
        """Queue an operation. Raises PipelineFullError."""
        position = len(self.operations)
        if position >= self._depth_max:
            raise PipelineFullError(self._depth_max)
        self.operations.append(operation)
        queued: Queued[Any] = Queued()  # an `__init__` method would double the cost of the handle
        queued._pipeline = self.pipeline
        queued._operation = operation
        queued._outcomes = self.outcomes
        queued._position = position
        self._handles.append(queued)
        return queued

    def detach_handles(self) -> None:
        """Give each handle a copy of its own outcome, so that it retains no other command's data. Call this
        once the outcomes are final.
        """
        for queued, outcome in zip(self._handles, self.outcomes, strict=False):
            queued._outcomes = (outcome,)
            queued._position = 0
        self._handles.clear()

    def pack(self) -> PackedRequests | None:
        """Encode the commands. Return None unless all are simple, non-blocking and valid requests."""
        return pack_requests(self.operations, self._request_type)


class Queued[R]:
    """A handle to the future result of a queued command.

    Commands can be chained: calling a command on a handle forwards it to the pipeline.
    """

    __slots__ = ("__weakref__", "_operation", "_outcomes", "_pipeline", "_position")

    _pipeline: Any
    _operation: Any
    _outcomes: Sequence[Any]
    _position: int

    @property
    def outcome(self) -> Any:
        """The result or exception, as it appears in the pipeline's results."""
        return self._outcomes[self._position] if self._outcomes else UNANSWERED

    def result(self) -> R:
        """Return the result or raise the command's error. Raises NotExecutedError before the pipeline has
        run.
        """
        outcome = self.outcome
        if outcome is UNANSWERED:
            raise NotExecutedError("the command has no result: it is queued, in progress or discarded")
        if isinstance(outcome, Exception):
            raise outcome
        return outcome  # type: ignore[no-any-return]

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return getattr(self._pipeline, name)

    def __copy__(self) -> Self:
        return self

    def __await__(self) -> Generator[Any, None, Self]:
        """Complete immediately, so that an async transaction's queued and immediate commands can both be
        awaited.
        """
        return completed(self)

    @property
    def name(self) -> str:
        """The command's name."""
        name: str = self._operation.display_name()
        return name

    def __repr__(self) -> str:
        return f"<queued {self.name}>" if self.outcome is UNANSWERED else f"<{self.name}: {self.outcome!r}>"


def completed[R](value: R) -> Generator[Any, None, R]:
    """Return the iterator of an awaitable that yields ``value`` immediately."""
    return value
    yield
