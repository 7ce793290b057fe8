"""Request objects, and the machinery that turns one command definition into a method of every client.

Each command is written once, as a :class:`CommandSet` method that only builds an :class:`Operation`. Each
client implements :meth:`OperationRunner.run` to execute or queue that operation. Type checkers and editors
use ``commands/methods.pyi``, which is generated from the same definitions.
"""

import functools
import inspect
from abc import ABC, abstractmethod
from annotationlib import Format, call_annotate_function
from collections.abc import Callable, Mapping, Sequence
from typing import Any, ClassVar, Final, Protocol, Self, get_args, overload

import attrs

from pycluster.client.address import Address
from pycluster.client.errors import InvalidCallError, UnexpectedReplyError, UsageError
from pycluster.client.protocol import accelerator
from pycluster.client.protocol.command_table import (
    IDEMPOTENT,
    WRITE,
    Access,
    command_name,
)
from pycluster.client.protocol.resp import Argument, encode
from pycluster.client.slots import key_slot


class Topology(Protocol):
    """The cluster layout that an operation needs in order to split itself into parts."""

    @property
    def sharded(self) -> bool:
        """False for a standalone server, which serves all slots and accepts any combination of keys."""

    def primaries(self) -> tuple[Address, ...]:
        """Return the addresses of all primaries."""

    def replicas(self) -> tuple[Address, ...]:
        """Return the addresses of all replicas."""

    def track_primaries(self) -> Callable[[Address], Address]:
        """Return a function that maps a current primary to the node that later replaces it, if any."""


class Operation[R](ABC):
    """One client call: the commands to send, and how to combine their replies into a result."""

    __slots__ = ()

    @abstractmethod
    def parts(self, topology: Topology) -> Sequence[Part]:
        """Return the commands to send."""

    @abstractmethod
    def merge(self, parts: Sequence[Part], replies: Sequence[Any]) -> R:
        """Build the result from the replies to ``parts``, which are in the same order and contain no
        errors.
        """

    def display_name(self) -> str:
        """Return the command's name, for error messages."""
        return type(self).__name__


_REQUEST_FIELDS: Final = (
    *("args", "key", "access", "decode", "binary"),
    *("prelude", "block_ms", "noscript_fallback", "use_token", "spans_shards"),
)


class Request[R](Operation[R], accelerator.RequestFields[R]):
    """A single command for a single node.

    Attributes:
        args: The command's name and arguments.
        key: The routing key, or None to use any primary.
        access: Whether the command writes and is safe to retry.
        decode: Converts the reply to the result. If None, the reply is returned unchanged.
        binary: Keep strings in the reply as bytes, even with ``decode_responses``.
        prelude: Encoded commands to send immediately before this one on the same connection, such as the
            commands that an EXEC executes. Their replies are discarded. Only batches send them.
        block_ms: How long the server may block before replying. This is added to the timeout.
        noscript_fallback: The EVAL command to send instead if the node replies NOSCRIPT.
        use_token: Whether to send an idempotency token if the server supports it. By default, only writes
            that are unsafe to retry get one.
        spans_shards: Whether the node that receives the command executes it on all shards.
    """

    __slots__ = ()

    def replace(self, **changes: Any) -> Request[R]:
        """Return a copy with other values for some fields."""
        return Request(**{name: getattr(self, name) for name in _REQUEST_FIELDS} | changes)

    def __repr__(self) -> str:
        return f"Request({', '.join(f'{name}={getattr(self, name)!r}' for name in _REQUEST_FIELDS)})"

    def display_name(self) -> str:
        return str(self.args[0])

    def is_script(self) -> bool:
        """Return whether the command runs a script or a function that may write."""
        return command_name(self.args) in ("EVAL", "EVALSHA", "FCALL")

    def parts(self, topology: Topology) -> list[Part]:
        return [Part(self)]

    def merge(self, parts: Sequence[Part], replies: Sequence[Any]) -> R:
        return self.result(replies[0])

    def result(self, reply: Any) -> R:
        """Decode a reply to the caller's result. Raises ``UnexpectedReplyError`` if the reply is invalid."""
        if self.decode is None:
            return reply  # type: ignore[no-any-return]  # R is the type of the raw reply
        try:
            return self.decode(reply)
        except (TypeError, ValueError) as exc:
            raise self.unexpected_reply(exc) from exc

    def unexpected_reply(self, cause: Exception) -> UnexpectedReplyError:
        """Return the error for a reply that ``decode`` has rejected."""
        error = UnexpectedReplyError(self.display_name(), str(cause))
        error.__cause__ = cause
        return error


class PackedRead(Request[Any]):
    """A read that is encoded once and may be sent many times. It goes to the primary of its first argument.

    Attributes:
        payload: The encoded command.
        slot: The hash slot of its key.
    """

    __slots__ = ("payload", "slot")

    payload: bytes
    slot: int


def packed_read(*args: Argument) -> PackedRead:
    """Build a :class:`PackedRead` whose reply keeps its strings as bytes. Raises the errors of ``pack``."""
    read = PackedRead(args, args[1], IDEMPOTENT, None, True)
    read.payload, read.slot = accelerator.pack_command(args), key_slot(encode(args[1]))
    return read


@attrs.define(eq=False)
class KeyCommands(Sequence[Request[Any]]):
    """One command for each key, at its primary and with a binary reply. The requests are built lazily."""

    command: ClassVar[str]
    access: ClassVar[Access]
    keys: list[str]

    @overload
    def __getitem__(self, index: int) -> Request[Any]: ...
    @overload
    def __getitem__(self, index: slice) -> Self: ...
    def __getitem__(self, index: int | slice) -> Request[Any] | Self:
        if isinstance(index, slice):
            return type(self)(self.keys[index])
        return Request((self.command, self.keys[index]), self.keys[index], self.access, None, True)

    def __len__(self) -> int:
        return len(self.keys)


class KeyReads(KeyCommands):
    """One GET for each key."""

    command, access = "GET", IDEMPOTENT


class KeyUnlinks(KeyCommands):
    """One UNLINK for each key, because one with several keys fails while their slot migrates key by key."""

    command, access = "UNLINK", WRITE


@attrs.define(eq=False)
class Part:
    """One command of an operation.

    Attributes:
        request: The command.
        node: The node that must execute it, or None to route it by key.
        slot: Its hash slot, if already computed.
        current_primary: If the command is meant for the shard of ``node``, finds that shard's primary.
    """

    request: Request[Any]
    node: Address | None = None
    slot: int | None = None
    current_primary: Callable[[Address], Address] | None = None


@attrs.define(eq=False)
class SplitRequest[R](Operation[R]):
    """A multi-key command that is sent as one command per slot. It is not atomic across slots.

    Attributes:
        name: The command name.
        args: The keys, each followed by its associated arguments.
        access: Whether the command writes and is safe to retry.
        combine: Builds the result from the part index of each key, and the reply to each part.
        trailing_args: The arguments that come last in every part.
        args_per_key: The number of arguments per key, including the key.
    """

    name: str
    args: tuple[Argument, ...]
    access: Access
    combine: Callable[[list[int], Sequence[Any]], R]
    trailing_args: tuple[Argument, ...] = ()
    args_per_key: int = 1

    def display_name(self) -> str:
        return self.name

    def parts(self, topology: Topology) -> Sequence[Part]:
        if not self.args:
            return []
        if not topology.sharded:
            return [self.part(self.args)]
        return SplitParts(self, *accelerator.group_by_slot(self.args[:: self.args_per_key]))

    def part(self, args: Sequence[Argument], slot: int | None = None) -> Part:
        """Build the command for some of the keys and their arguments."""
        return Part(Request((self.name, *args, *self.trailing_args), args[0], self.access), slot=slot)

    def merge(self, parts: Sequence[Part], replies: Sequence[Any]) -> R:
        if isinstance(parts, SplitParts):
            return self.combine(parts.part_indexes, replies)
        return self.combine([0] * (len(self.args) // self.args_per_key), replies)


@attrs.define(eq=False)
class SplitParts(Sequence[Part]):
    """The parts of a split command. They are built lazily, because there may be thousands.

    Attributes:
        operation: The split command.
        slots: The hash slot of each part.
        part_indexes: The part index of each key.
    """

    operation: SplitRequest[Any]
    slots: list[int]
    part_indexes: list[int]

    @functools.cached_property
    def _args(self) -> list[list[Argument]]:
        """The keys of each part, with their arguments."""
        args, step = self.operation.args, self.operation.args_per_key
        by_part: list[list[Argument]] = [[] for _ in self.slots]
        for position, part_index in enumerate(self.part_indexes):
            by_part[part_index] += args[position * step : (position + 1) * step]
        return by_part

    @overload
    def __getitem__(self, index: int) -> Part: ...
    @overload
    def __getitem__(self, index: slice) -> list[Part]: ...
    def __getitem__(self, index: int | slice) -> Part | list[Part]:
        if isinstance(index, slice):
            return [self[part_index] for part_index in range(len(self))[index]]
        return self.operation.part(self._args[index], self.slots[index])

    def __len__(self) -> int:
        return len(self.slots)


@attrs.define(eq=False)
class BroadcastRequest[R](Operation[R]):
    """A command that is sent to every primary, or to every node.

    Attributes:
        args: The command's name and arguments.
        access: Whether the command writes and is safe to retry.
        combine: Builds the result from all replies.
        replicas: Whether the command is also sent to replicas.
    """

    args: tuple[Argument, ...]
    access: Access
    combine: Callable[[Sequence[Any]], R]
    replicas: bool = False

    def display_name(self) -> str:
        return str(self.args[0])

    def parts(self, topology: Topology) -> list[Part]:
        request = Request[Any](self.args, None, self.access)
        nodes = topology.primaries() + (topology.replicas() if self.replicas else ())
        current_primary = topology.track_primaries() if topology.sharded and not self.replicas else None
        return [Part(request, node, current_primary=current_primary) for node in nodes]

    def merge(self, parts: Sequence[Part], replies: Sequence[Any]) -> R:
        return self.combine(replies)


class OperationRunner(ABC):
    """Base class of clients and pipelines, which decide how the operations of their command methods run."""

    @abstractmethod
    def run(self, operation: Operation[Any]) -> Any:
        """Execute an operation and return its result or an awaitable, or queue it and return a handle."""


_TYPES_SHOWN_MAX = 16
_ABSENT: Final = sentinel("_ABSENT")
_INVALID_ARGUMENT_ERRORS: Final = (TypeError, AttributeError, ValueError, OverflowError)
"""A builder does no I/O and depends only on its arguments, so these errors mean that they are invalid."""


def command[B: Callable[..., Operation[Any]]](build: B) -> B:
    """Mark a request builder in a :class:`CommandSet`, so that it becomes a method of every client."""
    build.is_command = True  # type: ignore[attr-defined]
    build.__annotate__ = functools.partial(_method_annotations, build.__annotate__)
    return build


def _method_annotations(annotate: Any, form: Format) -> dict[str, Any]:
    """Evaluate a builder's annotations on demand, with the result type in place of the request type."""
    annotations = call_annotate_function(annotate, form)
    request = annotations["return"]
    result = request.partition("[")[2][:-1] if isinstance(request, str) else get_args(request)[0]
    return annotations | {"return": result}


@functools.cache
def _make_method(build: Callable[..., Operation[Any]]) -> Callable[..., Any]:
    """Wrap a builder in a client method that builds the operation and runs it. All clients share it."""

    # `self` stays in `args`, so the tuple can be forwarded without copying.
    @functools.wraps(build)
    def method(*args: Any, **kwargs: Any) -> Any:
        try:
            operation = build(*args, **kwargs) if kwargs else build(*args)
        except UsageError:
            raise
        except _INVALID_ARGUMENT_ERRORS as exc:
            raise _invalid_call(build, args[1:], kwargs, exc) from exc
        return args[0].run(operation)

    if build.__code__.co_argcount != 2 or build.__code__.co_flags & inspect.CO_VARARGS:
        return method

    # For commands such as GET, a call without argument unpacking is measurably cheaper in a pipeline.
    @functools.wraps(build)
    def unary_method(self: Any, argument: Any = _ABSENT, /, *args: Any, **kwargs: Any) -> Any:
        if argument is _ABSENT:
            return method(self, **kwargs)
        if args or kwargs:
            return method(self, argument, *args, **kwargs)
        try:
            operation = build(self, argument)
        except UsageError:
            raise
        except _INVALID_ARGUMENT_ERRORS as exc:
            raise _invalid_call(build, (argument,), kwargs, exc) from exc
        return self.run(operation)

    return unary_method


def _invalid_call(
    build: Callable[..., Any], args: Sequence[Any], kwargs: Mapping[str, Any], cause: Exception
) -> InvalidCallError:
    """Build an error that shows the types of the actual arguments next to the method's signature."""
    actual = [type(item).__name__ for item in args[:_TYPES_SHOWN_MAX]]
    actual += [f"{name}={type(item).__name__}" for name, item in kwargs.items()]
    _self, *parameters = inspect.signature(build, annotation_format=Format.STRING).parameters.values()
    expected = ", ".join(str(item).replace("'", "") for item in parameters)
    name = build.__name__
    return InvalidCallError(f"invalid call {name}({', '.join(actual)}): {cause}; expected {name}({expected})")


class CommandSet[V: (bytes, str)]:
    """Base class of a command family. A client inherits from its families and from :class:`OperationRunner`.

    Attributes:
        scripts: The sources of the scripts that the client has loaded, by digest.
    """

    scripts: dict[str, Argument]

    def __init_subclass__(cls, **kwargs: Any) -> None:
        super().__init_subclass__(**kwargs)
        if not issubclass(cls, OperationRunner):
            return
        # The bases that are runners already have methods, which a subclass must not wrap again.
        for base in (base for base in cls.__mro__ if not issubclass(base, OperationRunner)):
            for name, build in list(vars(base).items()):
                if getattr(build, "is_command", False) and getattr(cls, name) is build:
                    setattr(cls, name, _make_method(build))
