"""Restores a value that is too large for one request, by RESTORECHUNK and RESTOREFROM.

The chunks wait in a *buffer*, an expiring key in the same slot, so the value appears atomically. The
target recognises a buffer by its name, and neither counts it towards `maxmemory` nor evicts it. The logic is
a generator of requests, which the blocking and the async client both run.
"""

import hashlib
import re
from collections.abc import Callable, Generator, Sequence
from functools import cache
from typing import Any

import attrs

from pycluster.client import AsyncCluster, Cluster, ResponseError
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Request
from pycluster.client.routing.acknowledgement import with_marker_write
from pycluster.client.slots import hash_tag_for_slot, key_slot
from pycluster.transfer.errors import TargetError
from pycluster.transfer.replies import reply_to_dict
from pycluster.transfer.snapshot_keys import MEMORY_BYTES_MAX, Payload

ALWAYS_ACCEPTED_BYTES = 512 * 1024
"""A request of this size is within any `proto-max-bulk-len` and `client-query-buffer-limit`."""
CHUNK_BYTES = ALWAYS_ACCEPTED_BYTES
"""A node without free or evictable memory refuses requests above 1 MiB."""
ATTEMPTS_MAX = 3
"""How often a value is sent if the target loses its buffer, as a failover can cause."""
TIMEOUT_S = 60.0
DECODED_BYTES_PER_S_MIN = 1024 * 1024
"""The timeout of RESTOREFROM allows for a target that is this slow."""
_REQUEST_OVERHEAD_BYTES = 64 * 1024
_DEFAULT_LIMITS = {"proto-max-bulk-len": 512 << 20, "client-query-buffer-limit": 1 << 30}
_MATCH_BUFFER_KEY = re.compile(rb"\{\d+\}pycluster:restore:[0-9a-f]{32}").fullmatch

type RequestSteps[R] = Generator[tuple[Request[Any], float], Any, R]
"""Yields each request with its timeout in seconds, and receives its reply or its error."""


class ValueTooLargeError(TargetError):
    """A key exceeds the target's request limit, and chunks cannot avoid that."""


@attrs.frozen(order=True)
class RequestLimit:
    """The size of the largest request that the target accepts, and the setting that causes it."""

    size_bytes: int
    setting: str
    is_known: bool = True
    """False if the target hides its settings, so that the default is assumed."""

    @property
    def argument_bytes(self) -> int:
        """The size of the largest argument. `proto-max-bulk-len` does not count the rest of the request."""
        return self.size_bytes + (_REQUEST_OVERHEAD_BYTES if self.setting == "proto-max-bulk-len" else 0)


class LargeValueWriter:
    """Writes the large values of one target.

    Args:
        is_cancelled: Checked between chunks.
    """

    def __init__(self, is_cancelled: Callable[[], bool] = lambda: False) -> None:
        self._is_cancelled = is_cancelled
        self._limit: RequestLimit | None = None

    def restore(
        self, key: bytes, ttl_ms: int, payload: Payload, flags: Sequence[bytes], script: str | None = None
    ) -> RequestSteps[object | None]:
        """Restore a value in chunks, and return the reply or error that RESTORE would return.

        Returns None, without a change, if the caller should send one RESTORE instead. If `script` is given,
        it runs the final command, and receives the command's name and the arguments that follow `key`.
        """
        limit = yield from self.request_limit(key)
        safe_bytes = limit.size_bytes if limit.is_known else ALWAYS_ACCEPTED_BYTES
        size_bytes = len(key) + len(payload)
        if limit.is_known and len(key) > limit.argument_bytes:
            return ValueTooLargeError(f"its name exceeds the target's {limit.setting}: raise that setting")
        if size_bytes <= min(safe_bytes, MEMORY_BYTES_MAX):
            return None
        for _attempt in range(ATTEMPTS_MAX):
            reply = yield from self._upload(key, ttl_ms, payload, flags, script)
            if not (isinstance(reply, ResponseError) and reply.code == "NOCHUNK"):
                break
        if not isinstance(reply, Exception) and len(payload) > MEMORY_BYTES_MAX:
            yield from _wait_for_replicas(key, _decode_timeout_s(payload))
        if not _is_unsupported(reply):
            return reply
        if size_bytes <= limit.size_bytes:
            return None
        return ValueTooLargeError(
            f"its {size_bytes} bytes exceed the target's {limit.setting}, and the target does not accept it "
            f"in chunks: {reply!s:.120}"
        )

    def request_limit(self, key: bytes) -> RequestSteps[RequestLimit]:
        """Return the target's limit. The first call queries the node that has `key`."""
        if self._limit is None:
            limits = []
            for setting, default in _DEFAULT_LIMITS.items():
                reply = yield Request((b"CONFIG", b"GET", setting), key, Access.IDEMPOTENT), TIMEOUT_S
                value = None if isinstance(reply, Exception) else reply_to_dict(reply).get(setting.encode())
                size_bytes = int(value or default) - _REQUEST_OVERHEAD_BYTES
                limits.append(RequestLimit(size_bytes, setting, is_known=value is not None))
            self._limit = min(limits)
        return self._limit

    def _upload(
        self, key: bytes, ttl_ms: int, payload: Payload, flags: Sequence[bytes], script: str | None
    ) -> RequestSteps[object]:
        buffer = buffer_key(key)
        # If this fails, the buffer expires, and the checksum protects against stale chunks.
        discard: Request[Any] = Request((b"UNLINK", buffer), buffer, Access.IDEMPOTENT)
        yield discard, TIMEOUT_S
        reply: object
        for index, start in enumerate(range(0, len(payload), CHUNK_BYTES)):
            if self._is_cancelled():
                reply = TargetError(f"the restore of key {key!r:.100} was cancelled")
                break
            chunk = payload[start : start + CHUNK_BYTES]
            reply = yield (
                Request((b"RESTORECHUNK", buffer, index, chunk), buffer, Access.IDEMPOTENT),
                TIMEOUT_S,
            )
            if isinstance(reply, Exception):
                break
        else:
            head = (b"EVAL", script, 2, key, buffer, b"RESTOREFROM") if script else (b"RESTOREFROM", key)
            args = (*head, b"%d" % ttl_ms, buffer, *flags)
            # As a write, it gets an idempotency token. The client then retries the NOACK of a replica that is
            # still decoding.
            reply = yield Request(args, key, Access.WRITE), _decode_timeout_s(payload)
        if isinstance(reply, ResponseError | TargetError):
            yield discard, TIMEOUT_S
        return reply


def buffer_key(key: bytes) -> bytes:
    """Return the buffer for `key`. It is fixed, so that a repeated restore frees an abandoned buffer."""
    digest = hashlib.blake2b(key, digest_size=16).hexdigest()
    return f"{{{_hash_tag(key_slot(key))}}}pycluster:restore:{digest}".encode()


def is_buffer_key(key: bytes) -> bool:
    """Return whether `key` is the buffer of an unfinished restore."""
    return _MATCH_BUFFER_KEY(key) is not None


def run_requests[R](client: Cluster[bytes], steps: RequestSteps[R]) -> R:
    """Run `steps` with the blocking client. Raises ClusterError."""
    try:
        request, timeout_s = next(steps)
        while True:
            pipeline = client.pipeline(raise_on_error=False)
            pipeline.run(request)
            request, timeout_s = steps.send(*pipeline.execute(timeout_s=timeout_s))
    except StopIteration as stop:
        result: R = stop.value
        return result


async def run_requests_async[R](client: AsyncCluster[bytes], steps: RequestSteps[R]) -> R:
    """Run `steps` with the async client. Raises ClusterError."""
    try:
        request, timeout_s = next(steps)
        while True:
            pipeline = client.pipeline(raise_on_error=False)
            pipeline.run(request)
            request, timeout_s = steps.send(*await pipeline.execute(timeout_s=timeout_s))
    except StopIteration as stop:
        result: R = stop.value
        return result


_hash_tag = cache(hash_tag_for_slot)


def _decode_timeout_s(payload: Payload) -> float:
    return TIMEOUT_S + len(payload) / DECODED_BYTES_PER_S_MIN


def _wait_for_replicas(key: bytes, timeout_s: float) -> RequestSteps[None]:
    """Wait while the replicas decode a value, because further keys could overflow their output buffers.

    This is only backpressure, so a failure does not fail the key.
    """
    role = yield Request((b"ROLE",), key, Access.IDEMPOTENT), TIMEOUT_S
    if isinstance(role, list) and role[0] == b"master" and role[2]:
        wait: Request[Any] = Request((b"WAIT", len(role[2]), int(1_000 * timeout_s)), key, Access.IDEMPOTENT)
        yield with_marker_write(wait, key_slot(key)), timeout_s + TIMEOUT_S


def _is_unsupported(reply: object) -> bool:
    """Return whether the target, a replica, an ACL or a key-by-key migration prevents chunks."""
    return isinstance(reply, ResponseError) and (
        reply.code in ("NOSUPPORT", "NOPERM", "TRYAGAIN") or reply.message.startswith("ERR unknown command")
    )
