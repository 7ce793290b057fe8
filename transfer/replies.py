"""Converts the replies that import, backup and restore have in common. No I/O."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from pycluster.client import ClusterError
from pycluster.transfer.errors import TargetError


def reply_to_dict(reply: Any) -> dict[Any, Any]:
    """Convert a RESP3 map, or its flat RESP2 form, to a dict."""
    return reply if isinstance(reply, dict) else dict(zip(reply[::2], reply[1::2], strict=True))


def named_fields(reply: Any) -> dict[str, Any]:
    """Like `reply_to_dict`, with decoded lowercase names."""
    return {decode(name).lower(): value for name, value in reply_to_dict(reply).items()}


def decode(value: bytes | str) -> str:
    """Decode a string reply, keeping undecodable bytes as surrogates."""
    return value.decode("utf-8", "surrogateescape") if isinstance(value, bytes) else value


def is_unknown_command(message: str) -> bool:
    """Whether a server's error names a command that it lacks. Redis has no error code for this."""
    return "unknown command" in message.lower()


def is_unknown_database(message: str) -> bool:
    """Whether a server's error refuses the database of SELECT. Redis has no error code for this."""
    return "DB index is out of range" in message or "SELECT is not allowed" in message


def raise_first_error(replies: Mapping[Any, Any]) -> list[Any]:
    """Return the replies of `execute_all`, or raise the error of the first node that failed."""
    for reply in replies.values():
        if isinstance(reply, Exception):
            raise reply
    return list(replies.values())


@contextmanager
def as_target_error(message: str) -> Iterator[None]:
    """Re-raise a `ClusterError` as a `TargetError` that starts with `message`."""
    try:
        yield
    except ClusterError as exc:
        raise TargetError(f"{message}: {exc}") from exc
