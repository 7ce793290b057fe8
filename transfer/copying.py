"""Copies individual keys with DUMP and RESTORE when replaying commands cannot keep them in sync."""

from collections.abc import AsyncIterator, Sequence

from pycluster.client import AsyncCluster, ResponseError
from pycluster.client.errors import OutOfMemoryError
from pycluster.transfer.errors import TargetError
from pycluster.transfer.large_values import ALWAYS_ACCEPTED_BYTES, LargeValueWriter, run_requests_async
from pycluster.transfer.values import Command, execute_pipeline

BATCH_KEYS_MAX = 100
BATCH_BYTES_MAX = 16 * 1024 * 1024
"""The size limit of a batch. A larger value is copied on its own."""


async def copy_keys(source: AsyncCluster[bytes], target: AsyncCluster[bytes], keys: Sequence[bytes]) -> None:
    """Overwrite or delete these keys in the target to match the source. Raises TargetError or
    ClusterError.
    """
    large_values = LargeValueWriter()
    async for chunk in _batches(source, keys):
        # Use PTTL, because servers before 7.0 do not have PEXPIRETIME.
        replies = await execute_pipeline(
            source, [command for key in chunk for command in (("DUMP", key), ("PTTL", key))]
        )
        commands: dict[bytes, Command] = {}
        for key, payload, ttl_ms in zip(chunk, replies[::2], replies[1::2], strict=True):
            if payload is None or ttl_ms == -2:
                commands[key] = ("UNLINK", key)
                continue
            # PTTL returns -1 for a key without an expiry, but RESTORE expects 0.
            ttl_arg, reply = max(ttl_ms, 1) if ttl_ms >= 0 else 0, None
            if len(key) + len(payload) > ALWAYS_ACCEPTED_BYTES:
                reply = await run_requests_async(
                    target, large_values.restore(key, ttl_arg, payload, [b"REPLACE"])
                )
                _check_reply(key, reply)
            if reply is None:
                commands[key] = ("RESTORE", key, ttl_arg, payload, "REPLACE")
        replies = await execute_pipeline(target, [*commands.values()], raise_on_error=False)
        for key, reply in zip(commands, replies, strict=True):
            _check_reply(key, reply)


TARGET_FULL_MESSAGE = "the cluster is out of memory: raise its maxmemory or add nodes"


async def _batches(source: AsyncCluster[bytes], keys: Sequence[bytes]) -> AsyncIterator[list[bytes]]:
    """Split the keys into batches that are bounded by count and memory usage."""
    for at in range(0, len(keys), BATCH_KEYS_MAX):
        chunk = keys[at : at + BATCH_KEYS_MAX]
        sizes = await execute_pipeline(
            source, [("MEMORY", "USAGE", key) for key in chunk], raise_on_error=False
        )
        batch, batch_bytes = list[bytes](), 0
        for key, size in zip(chunk, sizes, strict=True):
            # Assume size 0 if MEMORY USAGE is denied or the key no longer exists.
            size_bytes = size if isinstance(size, int) else 0
            if batch and batch_bytes + size_bytes > BATCH_BYTES_MAX:
                yield batch
                batch, batch_bytes = [], 0
            batch.append(key)
            batch_bytes += size_bytes
        yield batch


def _check_reply(key: bytes, reply: object) -> None:
    if isinstance(reply, OutOfMemoryError):
        raise TargetError(TARGET_FULL_MESSAGE) from reply
    if isinstance(reply, ResponseError | TargetError):
        raise TargetError(f"the cluster rejected key {key!r:.100}: {reply}") from reply
    if isinstance(reply, Exception):
        raise reply
