"""Reads the state of any number of search indexes in one round trip, while an import's source is paused."""

from contextlib import suppress
from typing import Any

from pycluster.client import Address, ClusterError, ResponseError
from pycluster.client.connections.connection import Connection
from pycluster.client.options import ClientOptions
from pycluster.runtime import clock
from pycluster.transfer.freshness import TIMEOUT_MS
from pycluster.transfer.search.steps import READ_COMMANDS, CommandSteps


class PrefetchedReads:
    """Records the reads of earlier runs, and pipelines them for the next run. `connect` and `fetch` block.

    If the connection fails, the run sends its reads through its own client, which reports any error.
    """

    def __init__(self, *commands: tuple[bytes | str, ...]) -> None:
        self._commands = dict.fromkeys(commands)
        self._replies: dict[tuple[bytes | str, ...], Any] = {}
        self._connection: Connection | None = None

    def connect(self, address: Address, options: ClientOptions) -> None:
        """Open the connection for `fetch`."""
        deadline_ms = clock.monotonic_ms() + TIMEOUT_MS
        with suppress(ClusterError):
            self._connection = Connection.open(address, options, deadline_ms=deadline_ms)

    def fetch(self) -> None:
        """Store the replies to the recorded reads. Each is used at most once, and none after a write."""
        if self._connection is not None and self._commands:
            with suppress(ClusterError):
                replies = self._connection.call_many([*self._commands], TIMEOUT_MS)
                self._replies = dict(zip(self._commands, replies, strict=True))

    def close(self) -> None:
        """Close the connection, and discard the unused replies."""
        if self._connection is not None:
            self._connection.close()
        self._connection, self._replies = None, {}

    def wrap[R](self, steps: CommandSteps[R]) -> CommandSteps[R]:
        """Run `steps`, and yield only the commands that have no stored reply."""
        try:
            args = next(steps)
            while True:
                if args[0] in READ_COMMANDS:
                    self._commands[args] = None
                else:
                    self._replies.clear()
                reply = self._replies.pop(args, None)
                try:
                    # The client retries an error such as LOADING, so only a generic error is final.
                    if reply is None or (isinstance(reply, ResponseError) and reply.code != "ERR"):
                        reply = yield args
                except ResponseError as exc:
                    reply = exc
                args = steps.throw(reply) if isinstance(reply, ResponseError) else steps.send(reply)
        except StopIteration as stop:
            result: R = stop.value
            return result
