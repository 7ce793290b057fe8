"""Copies individual keys with DUMP and RESTORE when replaying commands cannot keep them in sync."""

from collections.abc import AsyncIterator, Sequence

from pycluster.client import AsyncCluster, ResponseError
from pycluster.client.errors import OutOfMemoryError
from pycluster.transfer.errors import TargetError
from pycluster.transfer.values import Command, ask

KEYS_AT_ONCE = 100
BYTES_AT_ONCE = 16 * 1024 * 1024
"""The size limit of a batch. A larger value is copied on its own."""


async def copy_keys(source: AsyncCluster[bytes], target: AsyncCluster[bytes], keys: Sequence[bytes]) -> None:
    """Overwrite or delete these keys in the target to match the source. Raises TargetError or
    ClusterError.
    """
    async for some in _portions(source, keys):
        # Use PTTL, because servers before 7.0 do not have PEXPIRETIME.
        found = await ask(source, [command for key in some for command in (("DUMP", key), ("PTTL", key))])
        commands = [_copying(*each) for each in zip(some, found[::2], found[1::2], strict=True)]
        for key, reply in zip(some, await ask(target, commands, raise_on_error=False), strict=True):
            if isinstance(reply, OutOfMemoryError):
                raise TargetError(FULL) from reply
            if isinstance(reply, ResponseError):
                raise TargetError(f"the cluster rejected key {key!r:.100}: {reply}") from reply


FULL = "the cluster is out of memory: raise its maxmemory or add nodes"


async def _portions(source: AsyncCluster[bytes], keys: Sequence[bytes]) -> AsyncIterator[list[bytes]]:
    """Split the keys into batches that are bounded by count and memory usage."""
    for at in range(0, len(keys), KEYS_AT_ONCE):
        some = keys[at : at + KEYS_AT_ONCE]
        sizes = await ask(source, [("MEMORY", "USAGE", key) for key in some], raise_on_error=False)
        portion, portion_bytes = list[bytes](), 0
        for key, size in zip(some, sizes, strict=True):
            # Assume size 0 if MEMORY USAGE is denied or the key no longer exists.
            size_bytes = size if isinstance(size, int) else 0
            if portion and portion_bytes + size_bytes > BYTES_AT_ONCE:
                yield portion
                portion, portion_bytes = [], 0
            portion.append(key)
            portion_bytes += size_bytes
        yield portion


def _copying(key: bytes, payload: bytes | None, ttl_ms: int) -> Command:
    if payload is None or ttl_ms == -2:
        return ("UNLINK", key)
    # PTTL returns -1 for a key without an expiry, which RESTORE expects as 0.
    return ("RESTORE", key, max(ttl_ms, 1) if ttl_ms >= 0 else 0, payload, "REPLACE")
