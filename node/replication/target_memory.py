"""Detects evictions at the target of a planned migration.

The target refuses imported keys that do not fit, but its clients can still fill the remaining memory.
"""

from collections.abc import Mapping

from pycluster.node.replication.handshake import HandshakeError, encode_command
from pycluster.node.replication.link_stream import LinkStream
from pycluster.node.replication.member_link import RECEIVE_BYTES, read_line, send_as_member
from pycluster.runtime.parsing.info import parse_info_fields

_INFO_COMMAND = ("INFO", "stats")


class TargetMemory:
    """Queries the target over a connection of its own. Its methods raise `HandshakeError` or
    `trio.BrokenResourceError` if that fails.

    Args:
        stream: A new connection to the target.
    """

    def __init__(self, stream: LinkStream) -> None:
        self._stream = stream
        self._initial: Mapping[str, str] = {}

    async def start(self, secret: str) -> None:
        """Authenticate, and record the target's state before the first key is sent."""
        self._initial = await self._receive_info(*await send_as_member(self._stream, secret, _INFO_COMMAND))

    async def check(self) -> str:
        """Query the target and return its `memory_problem`."""
        await self._stream.send_all(encode_command(_INFO_COMMAND))
        current = await self._receive_info(*await read_line(self._stream, b""))
        return memory_problem(self._initial, current)

    async def _receive_info(self, header: str, received: bytes) -> dict[str, str]:
        if not (header.startswith("$") and header[1:].isdecimal()):
            raise HandshakeError(f"unexpected reply to INFO: {header!r:.80}")
        while len(received) < int(header[1:]) + len(b"\r\n"):
            if not (data := await self._stream.receive_unless_stalled(RECEIVE_BYTES)):
                raise HandshakeError("the server closed the connection")
            received += data
        return parse_info_fields(received.decode("utf-8", "replace"))


def memory_problem(initial: Mapping[str, str], current: Mapping[str, str]) -> str:
    """Describe the evictions between two INFO replies of the target; empty if there were none."""
    evicted = int(current["evicted_keys"]) - int(initial["evicted_keys"])
    return f"reached its memory limit and evicted {evicted} keys" if evicted > 0 else ""
