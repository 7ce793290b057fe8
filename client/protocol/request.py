"""Commands as values, and how one definition becomes a method of every client.

A command is written once, as a method of a :class:`CommandSet` that only builds an :class:`Operation`. Each
client defines in :meth:`Target.run` what its methods do with an operation. Type checkers and editors read
``commands/methods.pyi``, which is made from the same definitions.
"""

from __future__ import annotations

import functools
import inspect
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Generic, Protocol, TypeVar, overload

import attrs

from pycluster.client.address import Address
from pycluster.client.errors import InvalidCallError, UnexpectedReplyError, UsageError
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.resp import Argument, encode_all, pack, template
from pycluster.client.protocol.volley import Volley
from pycluster.client.slots import key_slots

R = TypeVar("R")
V = TypeVar("V", bytes, str)
"""The type of strings in replies: bytes, or str with ``decode_responses``."""


class Topology(Protocol):
    """What an operation needs to know to be split into parts."""

    @property
    def sharded(self) -> bool:
        """False if one server has all slots and accepts any keys together."""

    def primaries(self) -> tuple[Address, ...]:
        """All primaries."""

    def replicas(self) -> tuple[Address, ...]:
        """All replicas."""


class Operation(ABC, Generic[R]):
    """A request to the cluster: one command or several, and how to read the replies."""

    __slots__ = ()

    @abstractmethod
    def parts(self, topology: Topology) -> Sequence[Part]:
        """The commands to send."""

    @abstractmethod
    def merge(self, parts: Sequence[Part], replies: Sequence[Any]) -> R:
        """The result, from the replies to ``parts`` in the same order; none of them is an error."""


# Not frozen, though nothing changes it: every call makes one, and a frozen one takes three times as long.
@attrs.define(eq=False)
class Request(Operation[R]):
    """One command for one node.

    Attributes:
        args: The command's name and arguments.
        key: The key that decides which node; None: any primary.
        access: The effect of a repetition.
        decode: Makes the result from the reply; None: the reply is the result.
        binary: Whether strings in the reply stay bytes, whatever the client decodes.
        before: Packed commands that are sent right before this one, on the same connection, and whose replies
            are
            dropped: the commands that EXEC executes. Only batches send them.
        block_ms: How long the server may block before it replies; added to the time limit.
        unless_known: Sent instead to a node that does not know the script.
    """

    args: tuple[Argument, ...]
    key: Argument | None
    access: Access
    decode: Callable[[Any], R] | None = None
    binary: bool = False
    before: tuple[bytes, ...] = ()
    block_ms: int = 0
    unless_known: tuple[Argument, ...] | None = None

    def parts(self, topology: Topology) -> list[Part]:
        return [Part(self)]

    def merge(self, parts: Sequence[Part], replies: Sequence[Any]) -> R:
        return self.result(replies[0])

    def result(self, reply: Any) -> R:
        """The caller's result for a reply; raises UnexpectedReplyError for an invalid one."""
        if self.decode is None:
            return reply  # type: ignore[no-any-return]  # R says what the server answers
        try:
            return self.decode(reply)
        except (TypeError, ValueError) as exc:
            raise UnexpectedReplyError(str(self.args[0]), str(exc)) from exc


@attrs.define(eq=False)
class Part:
    """One command of an operation.

    Attributes:
        request: The command.
        node: The node that has to execute it; None: the one that serves its key.
        positions: The positions of the operation's items in it.
        slot: Its hash slot, if that is known already.
    """

    request: Request[Any]
    node: Address | None = None
    positions: Sequence[int] = ()
    slot: int | None = None


@attrs.define(eq=False)
class SplitRequest(Operation[R]):
    """A command on many keys, which is sent as one command for each slot. Not atomic across slots.

    Attributes:
        name: The command.
        items: For each key: the key and what belongs to it.
        access: The effect of a repetition.
        combine: Makes the result from the number of items and, for each part, its items' positions and its
            reply.
    """

    name: str
    items: Sequence[tuple[Argument, ...]]
    access: Access
    combine: Callable[[int, Sequence[tuple[Sequence[int], Any]]], R]

    def parts(self, topology: Topology) -> Sequence[Part]:
        if not self.items:
            return []
        if not topology.sharded:
            return [self.part(range(len(self.items)))]
        keys = encode_all([item[0] for item in self.items])
        by_slot: dict[int, list[int]] = {}
        for position, slot in enumerate(key_slots(keys)):
            if slot in by_slot:
                by_slot[slot].append(position)
            else:
                by_slot[slot] = [position]
        return SplitParts(self, keys, list(by_slot), list(by_slot.values()))

    def part(self, positions: Sequence[int], slot: int | None = None) -> Part:
        """The command with the items at ``positions``."""
        args = (self.name, *(arg for position in positions for arg in self.items[position]))
        return Part(Request(args, args[1], self.access), positions=positions, slot=slot)

    def merge(self, parts: Sequence[Part], replies: Sequence[Any]) -> R:
        positions = parts.positions if isinstance(parts, SplitParts) else [part.positions for part in parts]
        return self.combine(len(self.items), list(zip(positions, replies, strict=True)))


@attrs.define(eq=False)
class SplitParts(Sequence[Part]):
    """The parts of a split command, each of which is made when it is needed: there may be thousands.

    Attributes:
        operation: The command.
        keys: Its keys, encoded.
        slots: The hash slot of each part.
        positions: The positions of its items.
    """

    operation: SplitRequest[Any]
    keys: Sequence[bytes]
    slots: list[int]
    positions: list[list[int]]

    def volley(self) -> Volley:
        """All parts as plain lists; raises ArgumentError."""
        operation, keys = self.operation, self.keys
        if len(operation.items[0]) == 1:
            alone = template(operation.name, 1)
            payloads = [
                alone % (len(keys[positions[0]]), keys[positions[0]])
                if len(positions) == 1  # as is usual for keys of many slots
                else pack((operation.name, *[keys[position] for position in positions]))
                for positions in self.positions
            ]
        else:
            payloads = [pack(part.request.args) for part in self]
        count = len(payloads)
        return Volley(
            payloads,
            self.slots,
            [operation.access] * count,
            [False] * count,
            lambda place: self[place].request,
        )

    @overload
    def __getitem__(self, index: int) -> Part: ...
    @overload
    def __getitem__(self, index: slice) -> list[Part]: ...
    def __getitem__(self, index: int | slice) -> Part | list[Part]:
        if isinstance(index, slice):
            return [self[place] for place in range(len(self))[index]]
        return self.operation.part(self.positions[index], self.slots[index])

    def __len__(self) -> int:
        return len(self.slots)


@attrs.define(eq=False)
class BroadcastRequest(Operation[R]):
    """One command for every primary, or for every node.

    Attributes:
        args: The command's name and arguments.
        access: The effect of a repetition.
        combine: Makes the result from all replies.
        replicas: Whether replicas get it, too.
    """

    args: tuple[Argument, ...]
    access: Access
    combine: Callable[[Sequence[Any]], R]
    replicas: bool = False

    def parts(self, topology: Topology) -> list[Part]:
        request = Request[Any](self.args, None, self.access)
        nodes = topology.primaries() + (topology.replicas() if self.replicas else ())
        return [Part(request, node) for node in nodes]

    def merge(self, parts: Sequence[Part], replies: Sequence[Any]) -> R:
        return self.combine(replies)


class Target(ABC):
    """A client: it defines what its methods do with an operation."""

    @abstractmethod
    def run(self, operation: Operation[Any]) -> Any:
        """Execute an operation and return the result, or an awaitable of it; or queue it and return a
        handle."""


_TYPES_SHOWN_MAX = 16

B = TypeVar("B", bound=Callable[..., Operation[Any]])


def command(build: B) -> B:
    """Decorator for a builder in a :class:`CommandSet`, which makes it a method of clients."""
    build.is_command = True  # type: ignore[attr-defined]
    # help() should show what the method returns to users, not how it builds its request.
    returned = build.__annotations__.get("return", "")
    if "Request[" in returned:
        build.__annotations__["return"] = returned.partition("[")[2][:-1]
    return build


def renamed(**names: str) -> Callable[[B], B]:
    """Decorator below :func:`command`: parameters can also be given by these names, which redis-py has."""

    def decorate(build: B) -> B:
        build.names = names  # type: ignore[attr-defined]
        return build

    return decorate


@functools.cache
def _method(build: Callable[..., Operation[Any]]) -> Callable[..., Any]:
    """The method of all clients, which builds the operation and runs it."""
    names: dict[str, str] | None = getattr(build, "names", None)

    # The client stays among the arguments, which are then passed on without being copied.
    @functools.wraps(build)
    def method(*args: Any, **kwargs: Any) -> Any:
        try:
            if not kwargs:
                operation = build(*args)
            else:
                if names:
                    kwargs = {names.get(name, name): value for name, value in kwargs.items()}
                operation = build(*args, **kwargs)
        except UsageError:
            raise
        except (TypeError, AttributeError, ValueError, OverflowError) as exc:
            # A builder does no I/O and depends only on its arguments.
            raise _invalid_call(build, args[1:], kwargs, exc) from exc
        return args[0].run(operation)

    return method


def _invalid_call(
    build: Callable[..., Any], args: Sequence[Any], kwargs: Mapping[str, Any], cause: Exception
) -> InvalidCallError:
    """Make an error that compares the types of the given arguments with the method's signature."""
    given = [type(one).__name__ for one in args[:_TYPES_SHOWN_MAX]]
    given += [f"{name}={type(one).__name__}" for name, one in kwargs.items()]
    _self, *parameters = inspect.signature(build).parameters.values()
    expected = ", ".join(str(one).replace("'", "") for one in parameters)
    name = build.__name__
    return InvalidCallError(f"invalid call {name}({', '.join(given)}): {cause}; expected {name}({expected})")


class CommandSet(Generic[V]):
    """Base of a family of commands. A client inherits the families it offers, and :class:`Target`.

    Attributes:
        scripts: Scripts that the client has loaded, by their digests.
    """

    scripts: dict[str, Argument]

    def __init_subclass__(cls, **kwargs: Any) -> None:
        super().__init_subclass__(**kwargs)
        if not issubclass(cls, Target):
            return
        for base in cls.__mro__[1:]:
            for name, build in list(vars(base).items()):
                if getattr(build, "is_command", False) and name not in vars(cls):
                    setattr(cls, name, _method(build))
