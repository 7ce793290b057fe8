"""Sans-I/O steps: each pattern is written once, as a generator that yields steps and receives their results.

:class:`BlockingDriver` executes the steps with threads, and :class:`AsyncDriver` with tasks. A generator
never does I/O or waits, so a test can simulate the cluster and control every reply and the clock.
"""

from collections.abc import Callable, Generator, Sequence
from typing import Any

import attrs

from pycluster.client.protocol.command_table import IDEMPOTENT, WRITE
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import Argument
from pycluster.client.routing.circuit_breaker import RetryBudget


# Steps are never mutated, but they are not frozen: every call creates some, and frozen classes are slower to
# build.
@attrs.define(eq=False)
class Send:
    """Send one command. The result is its reply, and an error reply is raised.

    Attributes:
        request: The command.
        hurry: Fail-fast limits for this command, or None for the driver's default.
        is_probe: Whether a reply ends the outage of the key's shard.
    """

    request: Request[Any]
    hurry: RetryBudget | None = None
    is_probe: bool = False


@attrs.define(eq=False)
class SendAll:
    """Send any number of non-blocking commands. The result is the list of replies, including errors.

    Commands for the same slot run in order.

    Attributes:
        requests: The commands.
        cleanup: Whether they clean up after an error or cancellation. Such commands are shielded from
            cancellation and fail fast.
        hurry: Fail-fast limits for these commands, or None for the driver's default.
    """

    requests: Sequence[Request[Any]]
    cleanup: bool = False
    hurry: RetryBudget | None = None


@attrs.define(eq=False)
class Renewal:
    """Steps to repeat periodically while a loader is running.

    Attributes:
        steps: Returns the steps of one renewal. Their errors are not fatal, because another renewal follows.
        interval_ms: The time between renewals.
        first_ms: The delay before the first renewal, or None for ``interval_ms``.
    """

    steps: Callable[[], Generator[Any, Any, Any]]
    interval_ms: int
    first_ms: int | None = None


@attrs.define(eq=False)
class CallLoader:
    """Call the loader. The result is the loader's return value. An exception from the loader is raised.

    Attributes:
        key: The key being loaded.
        timeout_ms: The loader's timeout, or None for no limit. Blocking loaders cannot be interrupted and
            ignore it.
        renewal: Repeated while the loader runs.
    """

    key: str
    timeout_ms: int | None
    renewal: Renewal | None = None


@attrs.define(eq=False)
class WaitForEvent:
    """Wait for an event. The result is False on timeout."""

    event: Any
    timeout_ms: int


@attrs.define(eq=False)
class Sleep:
    """Sleep for the given duration."""

    duration_ms: int


@attrs.define(eq=False)
class RunInBackground:
    """Run ``steps`` in the background, in a copy of the caller's context.

    The result is False if background execution is unavailable.
    """

    steps: Callable[[], Generator[Any, Any, Any]]


type Step = Send | SendAll | CallLoader | WaitForEvent | Sleep | RunInBackground
type Steps[R] = Generator[Step, Any, R]


def read_request(*args: Argument) -> Request[Any]:
    """Build a read request whose first argument is the key.

    It always goes to the primary, regardless of the client's read preference, because a replica may not have
    seen a load lock or a deletion yet. The reply is never decoded.
    """
    return Request(args, args[1], IDEMPOTENT, None, True)


def blocking_request(*args: Argument, key: str, block_ms: int) -> Request[Any]:
    """Build a request that may block on the server for ``block_ms``. It does not use a multiplexed
    connection.

    If the reply is lost, the popped element is lost too, so that loss must be harmless.
    """
    return Request(args, key, IDEMPOTENT, binary=True, block_ms=block_ms)


def write_request(*args: Argument, repeatable: bool = False) -> Request[Any]:
    """Build a write request whose first argument is the key.

    Args:
        args: The command and its arguments.
        repeatable: Whether the command is safe to retry after a lost reply.
    """
    return Request(args, args[1], IDEMPOTENT if repeatable else WRITE, None, True)
