"""A dedicated connection, for push messages, WATCH and other per-connection state."""

from collections.abc import Sequence
from typing import Any, Self

from pycluster.client.address import Address
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.errors import (
    ConnectionFailedError,
    ConnectionLostError,
    DeadlineExceededError,
    ResponseError,
)
from pycluster.client.options import ClientOptions
from pycluster.client.protocol.resp import Argument, pack


class AsyncDedicatedConnection:
    """A dedicated connection for one task at a time, closed when its ``async with`` block exits.

    Commands are never redirected or retried. After any error other than ResponseError the connection is
    unusable, so open a new connection.
    """

    def __init__(self, connection: AsyncConnection, options: ClientOptions) -> None:
        self._connection = connection
        self._options = options
        connection.enable_push_queue()

    @property
    def address(self) -> Address:
        """The address of the connected node."""
        return self._connection.address

    @property
    def protocol(self) -> int:
        """The RESP version, 2 or 3. Push messages require RESP3."""
        return self._connection.protocol

    def fileno(self) -> int:
        """Return the socket's file descriptor, for use with ``select`` or ``poll``."""
        return self._connection.fileno()

    async def execute(self, *args: Argument, timeout_s: float | None = None) -> Any:
        """Send a command and return its reply.

        Push messages that arrive before the reply are buffered for :meth:`next_push`.

        Raises:
            ResponseError: the server returned an error.
            ConnectionFailedError, ConnectionLostError, DeadlineExceededError: the connection is no longer
            usable.
        """
        (reply,) = await self.execute_many([args], timeout_s=timeout_s)
        if isinstance(reply, ResponseError):
            raise reply
        return reply

    async def execute_many(
        self, commands: Sequence[Sequence[Argument]], *, timeout_s: float | None = None
    ) -> list[Any]:
        """Pipeline ``commands`` and return their replies in order. Error replies are returned, not raised."""
        # Even if the pipeline was only partly sent, its first commands may have been executed.
        try:
            return await self._connection.call_many(commands, self._options.limit_ms(timeout_s))
        except ConnectionFailedError as exc:
            if len(commands) == 1:
                raise
            raise ConnectionLostError(exc.address, exc.reason) from exc
        except DeadlineExceededError as exc:
            exc.maybe_executed |= len(commands) > 1
            raise

    async def send(self, *args: Argument) -> None:
        """Send a command whose replies arrive as push messages, such as SUBSCRIBE."""
        await self._connection.write_with_timeout(pack(args), self._options.timeout_ms)

    async def next_push(self, timeout_s: float) -> list[Any] | None:
        """Return the next push message, such as ``[b"invalidate", [b"key"]]``, or None on timeout.

        Raises:
            ConnectionLostError: the connection was lost, and messages may have been missed.
        """
        return await self._connection.read_push(timeout_s)

    async def aclose(self) -> None:
        """Close the connection. A task that is waiting for a message gets ConnectionLostError."""
        self._connection.shutdown()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        self._connection.close()
