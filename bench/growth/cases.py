"""The records from which the table of dimensions is built."""

import enum
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Literal

import attrs

from pycluster.bench.errors import BenchError

type Args = tuple[str | bytes | int, ...]
type Command = str | Args
"""The arguments of a command. A string is split at its spaces."""


class Interface(enum.StrEnum):
    """A way to reach the cluster."""

    NODE_PORT = "node port"
    REDIS_PORT = "Redis port"
    CACHE_PORT = "cache port"
    MEMCACHED = "memcached"
    SYNC_CLIENT = "sync client"
    ASYNC_CLIENT = "async client"
    COMMAND_LINE = "command line"


PORTS = (Interface.NODE_PORT, Interface.REDIS_PORT, Interface.CACHE_PORT)
CLIENTS = (Interface.SYNC_CLIENT, Interface.ASYNC_CLIENT)
RESP = (*PORTS, *CLIENTS)
NETWORK = (*RESP, Interface.MEMCACHED)

HOME_TAG = "{t}"
"""The hash tag of the node to which a connection at the node port goes first."""
RECEIVE = "RECEIVE"
"""A pseudo-command whose reply is the subscriber's next message."""
NEW_FOLDER = "NEW_FOLDER"
"""An argument of the command line that stands for a path that does not exist yet."""


@attrs.frozen
class Containing:
    """Expects a string that contains ``text``."""

    text: str


type Expected = str | bytes | int | Containing | type[int] | None
"""A reply, or any element of a nested reply. `int` stands for every integer."""
type Step = tuple[Command, Expected]


def split(command: Command) -> Args:
    """Return the arguments of a command."""
    return tuple(command.split()) if isinstance(command, str) else command


@attrs.frozen
class Operation:
    """Commands with their expected replies, which leave the data as they found it.

    Attributes:
        steps: Without steps, the operation measures the idle servers.
        touches_all: The operation must process everything, or all of a large value.
        pipelined: Unless 0, the steps are sent that many times in one round trip.
        tasks: The number of concurrent tasks that run the steps.
    """

    name: str
    steps: Sequence[Step]
    via: Sequence[Interface] = RESP
    touches_all: bool = False
    pipelined: int = 0
    tasks: int = 1

    @property
    def copies(self) -> int:
        """How often one run performs the steps."""
        return self.pipelined or self.tasks

    def check(self, replies: Sequence[object]) -> None:
        """Raise `BenchError` unless ``replies`` are those that one run expects."""
        if len(replies) != len(self.steps) * self.copies:
            raise BenchError(f"got {len(replies)} replies to {len(self.steps) * self.copies} commands")
        for (command, expected), reply in zip([*self.steps] * self.copies, replies, strict=True):
            reject_errors(command, reply)
            if not any(_matches(element, expected) for element in _elements(reply)):
                raise BenchError(f"{command!r:.80} returned {reply!r:.200} instead of {expected!r:.80}")


@attrs.frozen(kw_only=True)
class Scenario:
    """The state of a dimension at one size, and the operations to measure in it.

    Attributes:
        data: Commands that fill each data set.
        session: Commands that set up the measured connection or client itself.
        crowd: The commands of each additional connection. A final `BLPOP` stays blocked.
        up_options: Options of `up`, which need a new cluster. `FREE_PORT` stands for an unused port.
        directory_name: The last component of the cluster directory.
    """

    operations: Sequence[Operation]
    data: Callable[[], Iterable[Command]] = tuple
    session: Sequence[Command] = ()
    crowd: Sequence[Sequence[Command]] = ()
    up_options: tuple[str, ...] = ()
    directory_name: str = "cluster"


FREE_PORT = "FREE_PORT"


@attrs.frozen
class Dimension:
    """A quantity that grows from ``small`` to ``large``.

    Attributes:
        limits: The rows of `docs/reference/limits.md` that it covers.
        peer: The server that sets the limit for operations that touch everything. Without a peer that has
            the commands, their cost may grow in proportion to the size.
    """

    name: str
    small: int
    large: int
    scenario: Callable[[int], Scenario]
    limits: Sequence[str] = ()
    peer: Literal["valkey", "redis"] | None = "valkey"


def reject_errors(command: Command, reply: object) -> None:
    """Raise `BenchError` if the reply is or contains an error."""
    for element in _elements(reply):
        if isinstance(element, Exception):
            raise BenchError(f"{command!r:.80} failed: {element!s:.200}")


def _elements(reply: object) -> Iterator[object]:
    if isinstance(reply, dict):
        reply = [*reply, *reply.values()]
    if isinstance(reply, list | tuple | set):
        for element in reply:
            yield from _elements(element)
    else:
        yield reply


def _matches(element: object, expected: Expected) -> bool:
    if expected is int:
        return isinstance(element, int)
    if isinstance(expected, Containing):
        return isinstance(element, bytes | str) and expected.text.encode() in _as_bytes(element)
    if expected is None or element is None:
        return element is expected
    return _as_bytes(element) == _as_bytes(expected)


def _as_bytes(value: object) -> bytes:
    """Return a scalar as RESP2 would, so that one expectation serves both protocol versions."""
    if isinstance(value, bool | float):
        return b"%.17g" % value
    return value if isinstance(value, bytes) else str(value).encode()
