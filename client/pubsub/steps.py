"""The steps that a subscriber yields, and that each client executes with its own I/O."""

from collections.abc import Callable, Generator, Sequence
from typing import Any

import attrs

from pycluster.client.address import Address

type Message = dict[str, Any]
"""A dict with ``type``, ``pattern``, ``channel`` and ``data``, as in redis-py."""

type Handler = Callable[[Message], Any]


@attrs.frozen
class Connect:
    """Connect to a node. The result is the connection or the error."""

    node: Address


@attrs.frozen
class Send:
    """Send encoded commands. The result is None or the error."""

    connection: Any
    payload: bytes


@attrs.frozen
class WaitReadable:
    """Wait up to ``wait_ms`` for any connection to become readable, or for ``_interrupt_wait``."""

    connections: Sequence[Any]
    wait_ms: int


@attrs.frozen
class WaitForEvent:
    """Wait up to ``wait_ms`` for an event that ``_new_event`` has returned."""

    event: Any
    wait_ms: int


@attrs.frozen
class RefreshSlots:
    """Refresh the slot table if a refresh is due."""


@attrs.frozen
class CallHandler:
    """Pass a message to its handler, which may use the subscriber."""

    handler: Handler
    message: Message


type Step = Connect | Send | WaitReadable | WaitForEvent | RefreshSlots | CallHandler
type Steps[R] = Generator[Step, Any, R]
