"""The client's exceptions. Errors that callers handle differently have different classes.

::

    ClusterError
    ├── UsageError                  invalid use of the client; nothing was sent
    │   ├── ArgumentError           a value that cannot be encoded (also a TypeError)
    │   ├── InvalidCallError        arguments that do not match the method (also a TypeError)
    │   ├── UnsupportedCommandError a command that would change the state of a pooled connection
    │   ├── PipelineFullError       too many queued commands
    │   ├── NotExecutedError        a queued command's result was read before execution
    │   └── ClosedError             the client is closed
    ├── ResponseError               an error reply from the server, with ``code`` and ``message``
    │   ├── WrongTypeError, OutOfMemoryError, CrossSlotError, ReadOnlyError, NoScriptError, ...
    │   ├── NoAckError              replicas did not acknowledge a write; see ``maybe_executed``
    │   ├── AuthenticationError, NoPermissionError
    │   ├── RedirectError           MovedError, AskError: handled by the client
    │   └── ClusterDownError, TryAgainError, LoadingError, MasterDownError: retried until the deadline
    │       └── LockUnavailableError a ClusterDownError for locks only, shortly after a crash
    ├── WatchError                  a transaction was aborted because a watched key changed
    ├── TooManyRedirectsError
    ├── SlotNotCoveredError
    ├── NodeError                   communication failed with the node at ``address``
    │   ├── ConnectionFailedError   nothing was executed; TlsError: the certificate was rejected
    │   ├── ConnectionLostError     the command may have been executed
    │   └── ProtocolError           the peer sent invalid RESP
    ├── UnexpectedReplyError        a reply has the wrong shape for its command
    ├── NoNodeReachableError
    ├── DeadlineExceededError       also a TimeoutError; see ``maybe_executed`` and ``is_local``
    ├── UnansweredError             ``execute`` was interrupted; the queued command may have been executed
    ├── PatternError                including LockError; see :mod:`pycluster.client.patterns.errors`
    └── PipelineError               the first error of a pipeline, with all its results
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

from pycluster.client.address import UNKNOWN_HOST, Address
from pycluster.client.key_names import describe_key, hide_echoed_keys

FREE_CONNECTION: Final = "a free connection"
"""The value of ``DeadlineExceededError.waited_for`` when the connection pool was exhausted."""
NOT_RESPONDING: Final = "the node is not responding"
"""The ``reason`` of a connection that was given up because of its node's silence."""
UNREACHABLE: Final = "the node's host is unreachable"
"""The value of ``ConnectionLostError.reason`` when the peer has stopped acknowledging packets."""


class ClusterError(Exception):
    """Base class of all client errors. They are picklable, so worker processes can pass them on."""

    _failed_slot: int | None = None  # identifies the failed shard for the circuit breaker
    _silent_ms = 0  # the silence that caused the error, which counts against a fail-fast limit

    def __reduce__(self) -> tuple[Callable[..., ClusterError], tuple[Any, ...], dict[str, Any]]:
        # Default unpickling calls the class with the message only, but most subclasses take other arguments.
        return _unpickle_error, (type(self), self.args), self.__dict__


def _unpickle_error(error_class: type[ClusterError], args: tuple[Any, ...]) -> ClusterError:
    error = error_class.__new__(error_class)
    error.args = args
    return error


class UsageError(ClusterError, ValueError):
    """The call is invalid and cannot be sent. Nothing reached a server."""


class ArgumentError(UsageError, TypeError):
    """A command argument is not bytes, str, int or float."""

    def __init__(self, position: int, value: object) -> None:
        kind = type(value).__name__
        hint = " (bool and None are ambiguous)" if value is None or isinstance(value, bool) else ""
        if isinstance(value, (list, tuple)) or kind in ("array", "ndarray", "Tensor"):
            hint = " (convert a vector to bytes with pycluster.client.search.pack_vector)"
        super().__init__(
            f"argument {position} has the unsupported type {kind}; use bytes, str, int or float{hint}"
        )
        self.position, self.kind = position, kind


class InvalidCallError(UsageError, TypeError):
    """The arguments do not match the command method's signature, such as a list instead of a mapping."""


class UnencodableError(UsageError, UnicodeEncodeError):
    """A ``str`` argument cannot be encoded as UTF-8 because it contains a lone surrogate."""

    def __reduce__(self) -> tuple[Callable[..., ClusterError], tuple[Any, ...], dict[str, Any]]:
        # The message is built from fields that only the constructor sets.
        return type(self), self.args, self.__dict__


class UnsupportedCommandError(UsageError):
    """The command would change the state of a shared connection."""

    def __init__(self, command: str) -> None:
        super().__init__(f"{command} changes connection state and cannot be sent over a pooled connection")
        self.command = command


class PipelineFullError(UsageError):
    """The pipeline has reached its maximum number of commands. Execute it before queueing more."""

    def __init__(self, depth_max: int) -> None:
        super().__init__(f"the pipeline is full: it already holds {depth_max} commands")
        self.depth_max = depth_max


class NotExecutedError(UsageError):
    """The result of a queued command was read before its pipeline was executed."""


class ClosedError(UsageError):
    """The client is closed. ``connect()`` or a new ``with`` block reopens it."""


class ResponseError(ClusterError):
    """The server replied with an error.

    Attributes:
        code: The first word of the error, such as ``WRONGTYPE``.
        message: The complete error text. Unlike ``str(error)``, it can contain a key.
    """

    def __init__(self, message: str) -> None:
        super().__init__(hide_echoed_keys(message))
        self.message = message
        self.code = message.partition(" ")[0]


class WrongTypeError(ResponseError):
    """The command does not apply to the data type stored at the key."""


class OutOfMemoryError(ResponseError):
    """The server is at its memory limit, and its eviction policy cannot free enough memory."""


class CrossSlotError(ResponseError):
    """The keys of a command are in different hash slots. Give them a common hash tag."""


class ReadOnlyError(ResponseError):
    """A write was sent to a replica that is not in cluster mode."""


class NoScriptError(ResponseError):
    """The server has no script with this digest. Send the script's source instead."""


class NoReplicasError(ResponseError):
    """The primary has fewer connected replicas than a write requires."""


class NoAckError(ResponseError):
    """In acknowledged mode, replicas did not acknowledge a write. The command either made that write or would
    expose it.
    """

    @property
    def maybe_executed(self) -> bool:
        """True if the command's own write is unacknowledged, False if the command changed nothing."""
        return not self.message.startswith("NOACK the reply depends on")


class AuthenticationError(ResponseError):
    """The username or password is missing or wrong."""


class NoPermissionError(ResponseError):
    """The user is not allowed to run this command or access this key."""


class ClusterDownError(ResponseError):
    """The cluster is not currently serving this slot. The command was not executed."""


class LockUnavailableError(ClusterDownError):
    """The lock's shard grants no lock for ten seconds, because it may have lost writes. It serves all other
    commands, and the lock may well be free.
    """

    def __init__(self, name: str, delay_ms: int) -> None:
        super().__init__(
            f"CLUSTERDOWN lock {describe_key(name)} is not granted for another {delay_ms / 1_000:g} s, "
            "because its shard may have lost writes; try again then, or see `pycluster history`"
        )


class TryAgainError(ResponseError):
    """The command's keys are split between two nodes during a slot migration. It was not executed."""


class LoadingError(ResponseError):
    """The server is still loading its data or building a search index. The command was not executed."""


class MasterDownError(ResponseError):
    """A replica has lost the link to its primary and refuses to serve stale data."""


class RedirectError(ResponseError):
    """Another node serves the slot. The client follows redirects; see :class:`TooManyRedirectsError`.

    Attributes:
        slot: The hash slot, 0 to 16383.
        endpoint: ``host:port`` as sent by the server. An empty host means that server's own host.
    """

    def __init__(self, message: str) -> None:
        super().__init__(message)
        parts = message.split(" ")
        if len(parts) != 3 or not (parts[1].isascii() and parts[1].isdigit()):
            raise ValueError(f"malformed redirect: {message!r}")
        self.slot, self.endpoint = int(parts[1]), parts[2]

    def address(self, asked: Address) -> Address | None:
        """Return the target of a redirect sent by ``asked``, or None if the server does not know its host.

        Raises:
            ValueError: The endpoint is malformed.
        """
        address = Address.parse(self.endpoint, host_default=asked.host)
        return None if address.host == UNKNOWN_HOST else address


class MovedError(RedirectError):
    """The slot has moved permanently to another node."""


class AskError(RedirectError):
    """The slot is being migrated, and this command must be sent to the target node."""


class WatchError(ClusterError):
    """A watched key changed before the transaction ran, so none of its commands were executed."""


class MissedMessagesError(ClusterError):
    """A subscriber's thread has reconnected, so its handlers may have missed messages."""


class TooManyRedirectsError(ClusterError):
    """A command exceeded the redirect limit, probably because slot ownership is changing."""

    def __init__(self, slot: int, hops: tuple[str, ...]) -> None:
        super().__init__(f"slot {slot} redirected {len(hops)} times: {' -> '.join(hops)}")
        self.slot, self.hops = slot, hops


class SlotNotCoveredError(ClusterError):
    """No known node serves the slot, even after refreshing the slot table."""

    def __init__(self, slot: int) -> None:
        super().__init__(f"no node serves slot {slot}")
        self.slot = slot


class NodeError(ClusterError):
    """Communication with one node failed.

    Attributes:
        address: The node's address.
        reason: The error reported by the operating system or the parser.
    """

    def __init__(self, address: Address, reason: str) -> None:
        super().__init__(f"{address}: {reason}")
        self.address, self.reason = address, reason


class ConnectionFailedError(NodeError):
    """The connection failed, or broke before a complete command was sent. Nothing was executed."""


class TlsError(ConnectionFailedError):
    """The server's certificate was rejected, or the server does not use TLS. Retrying will not help."""


class ConnectionLostError(NodeError):
    """The connection broke after the command was sent. The command may or may not have been executed."""


class ProtocolError(NodeError):
    """The peer sent invalid RESP, or a reply that exceeds the client's limits."""


class UnexpectedReplyError(ClusterError):
    """A reply has the wrong shape for its command. The server may be a different implementation.

    Attributes:
        command: The command's name.
        detail: A description of the mismatch.
    """

    def __init__(self, command: str, detail: str) -> None:
        super().__init__(f"unexpected reply to {command}: {detail}")
        self.command, self.detail = command, detail


class NoNodeReachableError(ClusterError):
    """The slot table could not be fetched from any of the nodes that were tried.

    Attributes:
        causes: The address and the error of each attempt.
    """

    def __init__(self, causes: Sequence[tuple[Address, Exception]]) -> None:
        # A NodeError already includes the address; prefix the address to other errors.
        messages = [
            str(exc) if isinstance(exc, NodeError) else f"{address}: {exc}" for address, exc in causes
        ]
        super().__init__(
            "no cluster node is reachable: " + ("; ".join(messages) or "no node address is known")
        )
        self.causes = tuple(causes)


class DeadlineExceededError(ClusterError, TimeoutError):
    """A command timed out.

    Attributes:
        waited_for: A description of the step that timed out, such as "the reply".
        address: The node involved, if any.
        maybe_executed: Whether the command had been sent, and so may have been executed.
        is_local: Whether the time was spent in this process or on a transfer that made progress. The timeout
            then does not indicate that the node has failed.
    """

    is_local = False  # for errors that an earlier release has pickled

    def __init__(
        self, waited_for: str, address: Address | None, *, maybe_executed: bool, is_local: bool = False
    ) -> None:
        message = f"timed out waiting for {waited_for}" + (f" (node {address})" if address else "")
        if waited_for == FREE_CONNECTION:
            is_local = True
            message += ": the connection pool is exhausted; raise pool_size_max"
        elif is_local:
            message += ": timeout_s was spent in this process or on a slow transfer, not on a silent node"
        super().__init__(message)
        self.waited_for, self.address = waited_for, address
        self.maybe_executed, self.is_local = maybe_executed, is_local


class UnansweredError(ClusterError):
    """``execute`` was cancelled or interrupted before this command's reply. It may have been executed."""


class PatternError(ClusterError):
    """Base class of all pattern errors."""


class LockError(PatternError):
    """Base class of lock errors.

    Attributes:
        name: The lock's name.
    """

    def __init__(self, name: str, text: str) -> None:
        super().__init__(f"lock {describe_key(name)} {text}")
        self.name = name


class LockTimeoutError(LockError, TimeoutError):
    """Timed out waiting for another caller to release the lock. The lock was not acquired."""


class LockLostError(LockError):
    """The lock expired or its key was lost while it was held, so another caller may have acquired it.

    Work protected by the fencing token is safe. Any other work may have been done twice.
    """


class PipelineError(ClusterError):
    """A command in a pipeline failed. The other commands were still executed.

    Attributes:
        index: The position of the first failed command.
        command: The name of that command.
        error: Its exception, which is also ``__cause__``.
        results: The results of all commands in order, with exceptions in place of failed commands.
    """

    def __init__(self, index: int, command: str, error: Exception, results: list[Any]) -> None:
        super().__init__(f"command {index} ({command}) of {len(results)} failed: {error}")
        self.index, self.command, self.error, self.results = index, command, error, results


_NOT_EXECUTED_ERRORS = (
    UsageError,
    WatchError,
    ConnectionFailedError,
    NoNodeReachableError,
    SlotNotCoveredError,
    ClusterDownError,
    TryAgainError,
    LoadingError,
    MasterDownError,
    AuthenticationError,
    NoPermissionError,
)


def is_outcome_unknown(error: BaseException) -> bool:
    """Return whether ``error`` leaves open whether the command took effect."""
    if isinstance(error, (DeadlineExceededError, NoAckError)):
        return error.maybe_executed
    return isinstance(error, (ConnectionLostError, ProtocolError))


def is_local_timeout(error: object) -> bool:
    """Return whether ``error`` is a timeout that no node has caused."""
    return isinstance(error, DeadlineExceededError) and error.is_local


def drop_tracebacks(error: BaseException | None) -> None:
    """Prepare a caught error and its causes for being stored.

    Their frames would form a cycle with the storage, and keep a dropped client's connections open.
    """
    while error is not None and error.__traceback__ is not None:
        error = error.with_traceback(None).__cause__


def raise_first_error(replies: Iterable[Any]) -> Any:
    """Return the replies to a batch, unless one of them is an error."""
    for reply in replies:
        if isinstance(reply, Exception):
            raise reply
    return replies


def maybe_executed(error: BaseException) -> bool:
    """Return whether a write that failed with ``error`` may have been executed, in any attempt."""
    if isinstance(error, DeadlineExceededError):
        return error.maybe_executed
    return not isinstance(error, _NOT_EXECUTED_ERRORS)


_ERROR_CLASS_BY_CODE: dict[str, type[ResponseError]] = {
    "WRONGTYPE": WrongTypeError,
    "OOM": OutOfMemoryError,
    "CROSSSLOT": CrossSlotError,
    "READONLY": ReadOnlyError,
    "NOSCRIPT": NoScriptError,
    "NOREPLICAS": NoReplicasError,
    "NOACK": NoAckError,
    "NOAUTH": AuthenticationError,
    "WRONGPASS": AuthenticationError,
    "NOPERM": NoPermissionError,
    "CLUSTERDOWN": ClusterDownError,
    "TRYAGAIN": TryAgainError,
    "LOADING": LoadingError,
    "MASTERDOWN": MasterDownError,
    "MOVED": MovedError,
    "ASK": AskError,
}


def error_from_reply(message: str) -> ResponseError:
    """Build the exception for an error reply. The error code, its first word, selects the class."""
    error_class = _ERROR_CLASS_BY_CODE.get(message.partition(" ")[0], ResponseError)
    try:
        return error_class(message)
    except ValueError:  # a malformed MOVED or ASK cannot be followed
        return ResponseError(message)
