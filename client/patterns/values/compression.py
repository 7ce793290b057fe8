"""zstd compression of large values."""

from compression import zstd

from pycluster.client.patterns.errors import UnreadableValueError

COMPRESSION_LEVEL = 1
"""Compresses a page in about 70% of the time of the default level 3, to a size that is 3% larger."""
COMPRESSION_RATIO_MAX = 0.9
"""A value is stored compressed only if it shrinks below this fraction of its original size."""


def compress(data: bytes) -> bytes | None:
    """Compress ``data``. Return None if the saving is small."""
    compressed = zstd.compress(data, COMPRESSION_LEVEL)
    return compressed if len(compressed) < COMPRESSION_RATIO_MAX * len(data) else None


def decompress(data: bytes) -> bytes:
    """Decompress ``data``. Raises UnreadableValueError."""
    try:
        return zstd.decompress(data)
    except zstd.ZstdError as exc:
        raise UnreadableValueError(f"zstd decompression failed: {exc}") from exc
