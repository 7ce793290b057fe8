"""Monitors the memory of a migration's target, for migrations that must not cause evictions."""

from collections.abc import Mapping

from pycluster.node.replication.handshake import HandshakeError, encode_command
from pycluster.node.replication.link_stream import LinkStream
from pycluster.node.replication.member_link import RECEIVE_BYTES, read_line, send_as_member
from pycluster.runtime.parsing.info import parse_info_fields

FILL_MAX = 0.95
"""The fraction of its limit up to which a target may fill, unless it was expected to get fuller."""
_INFO_COMMAND = ("INFO", "memory", "stats")


class TargetMemory:
    """Queries the target over a connection of its own. Its methods raise `HandshakeError` or
    `trio.BrokenResourceError` if that fails.

    Args:
        stream: A new connection to the target.
        expected_bytes: The estimated size of the keys that will be sent.
    """

    def __init__(self, stream: LinkStream, expected_bytes: int) -> None:
        self._stream = stream
        self._expected_bytes = expected_bytes
        self._initial: Mapping[str, str] = {}

    async def start(self, secret: str) -> None:
        """Authenticate, and record the target's state before the first key is sent."""
        self._initial = await self._receive_info(*await send_as_member(self._stream, secret, _INFO_COMMAND))

    async def check(self) -> str:
        """Query the target and return its `memory_problem`."""
        await self._stream.send_all(encode_command(_INFO_COMMAND))
        current = await self._receive_info(*await read_line(self._stream, b""))
        return memory_problem(self._initial, current, self._expected_bytes)

    async def _receive_info(self, header: str, received: bytes) -> dict[str, str]:
        if not (header.startswith("$") and header[1:].isdecimal()):
            raise HandshakeError(f"unexpected reply to INFO: {header!r:.80}")
        while len(received) < int(header[1:]) + len(b"\r\n"):
            if not (data := await self._stream.receive_unless_stalled(RECEIVE_BYTES)):
                raise HandshakeError("the server closed the connection")
            received += data
        return parse_info_fields(received.decode("utf-8", "replace"))


def memory_problem(initial: Mapping[str, str], current: Mapping[str, str], expected_bytes: int) -> str:
    """Return why a migration must stop, given the target's INFO at its start and now; empty if it need not.

    A target that is expected to end up nearly full may use half of the remaining memory too.
    """
    if (evicted := int(current["evicted_keys"]) - int(initial["evicted_keys"])) > 0:
        return f"reached its memory limit and evicted {evicted} keys"
    limit, used = int(current["maxmemory"]), _charged_bytes(current)
    if limit and used > max(FILL_MAX * limit, (_charged_bytes(initial) + expected_bytes + limit) / 2):
        return f"is about to reach its memory limit, with {used} of {limit} bytes used"
    return ""


def _charged_bytes(info: Mapping[str, str]) -> int:
    return int(info["used_memory"]) - int(info["mem_not_counted_for_evict"])
