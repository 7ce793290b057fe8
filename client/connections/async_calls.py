"""One attempt to send commands to a node, on a multiplexed or a pooled connection."""

from typing import Any

from pycluster.client.address import Address
from pycluster.client.connections.async_timer import CallTimer
from pycluster.client.connections.channel import Channel
from pycluster.client.errors import ClusterError
from pycluster.client.protocol.fan_out import FanOut
from pycluster.client.protocol.resp import INCOMPLETE


class Call(CallTimer):
    """An attempt of one command.

    Attributes:
        address: The node.
        payload: The encoded command.
        binary: Whether strings in the reply are left as bytes.
        repeatable: Whether the command is safe to retry even if it may have been executed.
        is_blocking: Whether the call uses the pool for blocking commands.
        waiter: The object that the calling task waits on. Set by a multiplexed connection.
    """

    is_blocking = False
    waiter: Any

    def __init__(
        self,
        address: Address,
        payload: bytes,
        binary: bool,
        repeatable: bool,
        now_ms: int,
        end_ms: int,
        limit_ms: int,
    ) -> None:
        self.address, self.payload = address, payload
        self.binary, self.repeatable = binary, repeatable
        self.start_ms = self.progress_ms = now_ms
        self.end_ms, self.limit_ms = end_ms, limit_ms

    @property
    def is_batch(self) -> bool:
        """Whether the payload contains more than one command."""
        return False

    def read(self, connection: Channel) -> Any:
        """Return the reply, or ``INCOMPLETE``. Raises the same errors as :meth:`Channel.next_reply`."""
        return connection.next_reply(self.binary)

    def is_retry_safe(self) -> bool:
        """Return whether the command is safe to retry even if it may have been executed."""
        return self.repeatable


class PipelinedCall(Call):
    """An attempt of any number of commands. Its reply is the list of their replies.

    Attributes:
        binary_flags: One flag per command; see :meth:`Channel.next_replies`.
        positions: The positions of the commands among those of a first attempt.
        replies: The replies received so far.
        error: The reason why some replies are missing. Set by the executor.
        fan_out: The commands that ``positions`` refers to, if they decide :meth:`is_retry_safe`.
    """

    error: ClusterError | None = None
    fan_out: FanOut | None = None
    repeatable = False

    def __init__(
        self,
        address: Address,
        payload: bytes,
        binary_flags: bytes,
        timer: CallTimer,
        positions: list[int] | None = None,
    ) -> None:
        self.address, self.payload, self.binary_flags = address, payload, binary_flags
        self.progress_ms, self.end_ms, self.limit_ms = timer.progress_ms, timer.end_ms, timer.limit_ms
        self.start_ms, self.spent_ms, self.is_fail_fast = timer.start_ms, timer.spent_ms, timer.is_fail_fast
        self.positions = positions or []
        self.replies: list[Any] = []

    @property
    def is_batch(self) -> bool:
        return len(self.binary_flags) > 1

    def read(self, connection: Channel) -> Any:
        return self.replies if connection.next_replies(self.binary_flags, self.replies) else INCOMPLETE

    def is_retry_safe(self) -> bool:
        return self.repeatable or (self.fan_out is not None and self.fan_out.is_retry_safe(self.positions))
