"""The steps of patterns: each pattern is written once, as a generator that yields steps and gets the answers.

:class:`BlockingShell` and :class:`AsyncShell` carry them out, one with threads, the other with tasks. A
generator does no I/O and never waits, so a test can play the cluster, and choose every reply and the time.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence
from typing import Any, TypeAlias, TypeVar

import attrs

from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import Argument
from pycluster.client.routing.circuit_breaker import Hurry

R = TypeVar("R")


# Steps are not frozen, though nothing changes them: each call makes some, and frozen ones take longer.
@attrs.define(eq=False)
class Ask:
    """Send one command; the answer is its reply. Its error is raised.

    Attributes:
        request: The command.
        hurry: When to give it up; None: as for all other steps.
    """

    request: Request[Any]
    hurry: Hurry | None = None


@attrs.define(eq=False)
class AskAll:
    """Send many commands at once; the answer is the list of replies, with errors in their places.

    Commands on keys of one slot are executed in their order, unless told otherwise.

    Attributes:
        requests: The commands.
        closing: They clean up after an error or a cancellation, so they are sent in any case, and given up
            soon.
        any_order: They may be executed in any order.
        hurry: When to give them up; None: as for all other steps.
    """

    requests: Sequence[Request[Any]]
    closing: bool = False
    any_order: bool = False
    hurry: Hurry | None = None


@attrs.define(eq=False)
class Renewal:
    """What has to be repeated while a loader is at work.

    Attributes:
        steps: Makes the steps of one turn. Their errors do not matter: there will be another turn.
        interval_ms: The time between two turns.
        first_ms: The time before the first; None: the same.
    """

    steps: Callable[[], Generator[Any, Any, Any]]
    interval_ms: int
    first_ms: int | None = None


@attrs.define(eq=False)
class Load:
    """Call the loader; the answer is what it returned, and its exception is raised.

    Attributes:
        key: The key that it loads.
        timeout_ms: When to give it up, where that is possible: a blocking call cannot be ended from outside.
            None:
            never.
        renewal: Repeated meanwhile.
    """

    key: str
    timeout_ms: int | None
    renewal: Renewal | None = None


@attrs.define(eq=False)
class WaitFor:
    """Wait for an event; the answer is whether it happened in time."""

    event: Any
    timeout_ms: int


@attrs.define(eq=False)
class Pause:
    """Do nothing for a while."""

    duration_ms: int


@attrs.define(eq=False)
class InBackground:
    """Start these steps beside the caller; the answer is False if there is no background."""

    steps: Callable[[], Generator[Any, Any, Any]]


Step: TypeAlias = Ask | AskAll | Load | WaitFor | Pause | InBackground
Steps: TypeAlias = Generator[Step, Any, R]


def read(*args: Argument) -> Request[Any]:
    """Make a command that reads the key after its name.

    The primary answers, whatever the client's reads use: a replica may not know of a load lock or a deletion
    yet. The reply stays bytes, whatever the client decodes.
    """
    return Request(args, args[1], Access.IDEMPOTENT, binary=True)


def block(*args: Argument, key: str, for_ms: int) -> Request[Any]:
    """Make a command that may block at the server for ``for_ms``; it does so on a connection of its own.

    It must not matter if what it takes is lost with the reply.
    """
    return Request(args, key, Access.IDEMPOTENT, binary=True, block_ms=for_ms)


def write(*args: Argument, repeatable: bool = False) -> Request[Any]:
    """Make a command that writes to the key after its name.

    Args:
        args: The command.
        repeatable: Whether it may be sent again after a lost reply.
    """
    return Request(args, args[1], Access.IDEMPOTENT if repeatable else Access.WRITE, binary=True)
