"""Idempotency tokens, which make any write safe to retry on a pycluster server (the ONCE command).

Each call or pipeline borrows a *session* for as long as it runs. The next borrower can therefore acknowledge
all of the session's earlier tokens, and no outstanding sequence numbers need to be tracked.
"""

import os
import time
from collections.abc import Iterable
from typing import Any, Final

from pycluster.client.errors import ResponseError
from pycluster.client.forks import IS_CURRENT, check_fork, track_forks
from pycluster.client.protocol import accelerator

SUPPORT_QUERY: Final = ("ONCE",)
"""A server that supports tokens replies with its clock and the lifetime of a session."""
REROUTED_NOTICE: Final = ("ONCE", "REROUTED")
"""Precedes a retry that goes to another shard than an attempt that may have been executed."""
RETRIED_NOTICE: Final = ("ONCE", "RETRIED")
"""Precedes the retry of a script that may have been executed, so that the script does not publish again."""
CONSISTENCY_QUERY: Final = ("CONFIG", "GET", "consistency")
CONSISTENCY_QUERY_INTERVAL_S: Final = 60
UNSUPPORTED_PAUSE_S: Final = 60
"""How long no tokens are sent after a node has turned out not to support them, as during an upgrade."""
_PROXY_REFUSAL: Final = "is not supported at a "
"""Precedes the kind of port in the proxy's reply to :data:`SUPPORT_QUERY`."""

# All sequence numbers have seven digits, so that one template encodes them.
_SEQUENCE_MIN: Final = 1_000_000
_SEQUENCE_REUSE_MAX: Final = 2_000_000
TOKENS_PER_CALL_MAX: Final = 2_000_000

_ARRAY_HEADERS: Final = {b"*%d\r\n" % count: b"*%d\r\n" % (count + 4) for count in range(10)}
"""Maps the header of a short command to the header of the same command with a token."""


class TokenSession:
    """A session ID and its sequence numbers.

    Attributes:
        acknowledged: The first sequence number of the current borrower.
        next_sequence: The first unused sequence number.
        reuse_until_s: The Unix time after which the session is not lent again.
    """

    __slots__ = ("__weakref__", "_template", "acknowledged", "id", "next_sequence", "reuse_until_s")

    def __init__(self, created_ms: int, reuse_until_s: float) -> None:
        uuid = bytearray(created_ms.to_bytes(6, "big") + os.urandom(10))
        uuid[6], uuid[8] = uuid[6] & 0x0F | 0x70, uuid[8] & 0x3F | 0x80  # version 7, RFC 9562
        self.id = bytes(uuid)
        self.acknowledged = self.next_sequence = _SEQUENCE_MIN
        self.reuse_until_s = reuse_until_s
        self._template = (
            b"%b$4\r\nONCE\r\n$16\r\n" + self.id.replace(b"%", b"%%") + b"\r\n$7\r\n%d\r\n$7\r\n%d\r\n%b"
        )
        track_forks(self)

    def reset_after_fork(self) -> None:
        """Retire the session, whether it is idle or borrowed, because the parent still uses it."""
        self.reuse_until_s = 0

    def reserve(self, count: int = 1) -> int:
        """Reserve ``count`` consecutive sequence numbers and return the first."""
        self.next_sequence += count
        return self.next_sequence - count

    def wrap(self, payload: bytes, sequence: int) -> bytes:
        """Add a token to an encoded command."""
        header = _ARRAY_HEADERS.get(payload[:4])
        if header is not None:
            return self._template % (header, sequence, self.acknowledged, payload[4:])
        count, _, rest = payload.partition(b"\r\n")
        return self._template % (b"*%d\r\n" % (int(count[1:]) + 4), sequence, self.acknowledged, rest)

    def wrap_all(self, commands: accelerator.PackedCommands, positions: Iterable[int]) -> None:
        """Add tokens to the commands at ``positions``, each numbered ``acknowledged`` plus its position."""
        prefix = b"$4\r\nONCE\r\n$16\r\n%b\r\n$7\r\n" % self.id
        commands.add_tokens(positions, prefix, self.acknowledged, b"\r\n$7\r\n%d\r\n" % self.acknowledged)


class TokenSource:
    """One client's idle sessions, and whether its servers support tokens. Shared between threads.

    Attributes:
        block_ms_max: How long a command with a token may block, so that its session outlives any retry.
        covers_overwrites: Whether idempotent writes are retried only with a token. They are unless the
            servers are known to use eventual consistency.
        has_consistency_modes: Whether the servers are pycluster's, whose mode can change at runtime.
    """

    def __init__(self) -> None:
        self.block_ms_max = 0
        self.covers_overwrites = True
        self.has_consistency_modes = False
        self._consistency_due_s = 0.0
        self._idle: list[TokenSession] = []
        self._usable_from_s = float("inf")
        self._paused_until_s = 0.0
        self._clock_offset_ms = 0
        self._reuse_s = 0.0

    def handle_support_reply(self, reply: Any) -> None:
        """Record a node's reply to :data:`SUPPORT_QUERY`."""
        match reply:
            case [int(now_ms), int(ttl_ms)] if 0 < now_ms < 2**47 and ttl_ms > 0:
                self._set_clock(now_ms)
                self._reuse_s, self.block_ms_max = ttl_ms / 10_000, ttl_ms // 2
                self._usable_from_s = self._paused_until_s
                self.has_consistency_modes = True
            case ResponseError() if _PROXY_REFUSAL in reply.message:
                self._pause()
                self.has_consistency_modes = True
            case _:
                self._pause()
                self.has_consistency_modes = self.covers_overwrites = False
                self._consistency_due_s = 0.0

    def is_consistency_query_due(self) -> bool:
        """Return whether a new connection should send :data:`CONSISTENCY_QUERY`."""
        return self.has_consistency_modes and time.time() >= self._consistency_due_s

    def handle_consistency_reply(self, reply: Any) -> None:
        """Record a node's reply to :data:`CONSISTENCY_QUERY`."""
        values = reply.values() if isinstance(reply, dict) else reply if isinstance(reply, list) else ()
        self.covers_overwrites = not any(value in (b"eventual", "eventual") for value in values)
        self._consistency_due_s = time.time() + CONSISTENCY_QUERY_INTERVAL_S

    def handle_rejection(self, session: TokenSession, error: ResponseError) -> None:
        """Record an error for which :func:`is_token_rejection` is true."""
        session.reuse_until_s = 0
        if error.code == "TOKENEXPIRED":
            time_ms = error.message.partition(" ")[2].partition(" ")[0]
            if time_ms.isascii() and time_ms.isdigit() and len(time_ms) < 15:
                self._set_clock(int(time_ms))
            self._idle.clear()  # they are as old as this session, or dated by the same clock
        elif is_unknown_to_server(error):
            self._pause()

    def _set_clock(self, server_ms: int) -> None:
        self._clock_offset_ms = server_ms - int(time.time() * 1_000)

    def _pause(self) -> None:
        self._paused_until_s = time.time() + UNSUPPORTED_PAUSE_S
        self._usable_from_s = max(self._usable_from_s, self._paused_until_s)

    def is_usable(self) -> bool:
        """Return whether commands get tokens now."""
        return time.time() >= self._usable_from_s

    def acquire(self, count: int = 1) -> TokenSession | None:
        """Borrow a session with ``count`` tokens from ``acknowledged`` on, or None if tokens are unusable."""
        if not IS_CURRENT[0]:
            check_fork()
        # The wall clock also advances while a process is frozen or its virtual machine is suspended.
        now_s = time.time()
        if now_s < self._usable_from_s:
            return None
        try:
            session = self._idle.pop()
        except IndexError:
            session = None
        if session is None or now_s >= session.reuse_until_s or session.next_sequence > _SEQUENCE_REUSE_MAX:
            session = TokenSession(int(now_s * 1_000) + self._clock_offset_ms, now_s + self._reuse_s)
        session.acknowledged = session.next_sequence
        session.next_sequence += count
        return session

    def release(self, session: TokenSession) -> None:
        """Return a session whose tokens will not be sent again."""
        self._idle.append(session)


def is_unknown_to_server(reply: Any) -> bool:
    """Return whether a reply says that the server has no ONCE command."""
    return isinstance(reply, ResponseError) and reply.message.startswith(
        ("ERR unknown command 'ONCE'", "ERR unknown command `ONCE`")
    )


def is_lost_value(reply: Any) -> bool:
    """Return whether a retry has found only the digest of a value that has since changed, which is final."""
    return isinstance(reply, ResponseError) and reply.message.startswith("NOACK The value has changed ")


def is_token_rejection(reply: Any) -> bool:
    """Return whether a command was rejected because of its token, and was therefore not executed."""
    return isinstance(reply, ResponseError) and (
        reply.message.startswith(("TOKENEXPIRED ", "ERR ONCE cannot be used")) or is_unknown_to_server(reply)
    )
