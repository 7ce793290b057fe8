"""zstd compression of large values."""

from compression import zstd

from pycluster.client.patterns.errors import UnreadableValueError

COMPRESSION_LEVEL = 1
"""Compresses a page in about 70% of the time of the default level 3, to a size that is 3% larger."""
COMPRESSION_RATIO_MAX = 0.9
"""A value is stored compressed only if it shrinks below this fraction of its original size."""
SAMPLE_ABOVE_BYTES = 256 * 1_024
SAMPLE_COUNT = 16
SAMPLE_BYTES = 4 * 1_024


def compress(data: bytes, *, may_sample: bool = True) -> bytes | None:
    """Compress ``data``. Return None if the saving is small, which for large data is judged by a sample."""
    if may_sample and len(data) > SAMPLE_ABOVE_BYTES:
        starts = range(0, len(data), len(data) // SAMPLE_COUNT)
        if compress(b"".join(data[start : start + SAMPLE_BYTES] for start in starts)) is None:
            return None
    compressed = zstd.compress(data, COMPRESSION_LEVEL)
    return compressed if len(compressed) < COMPRESSION_RATIO_MAX * len(data) else None


def decompress(data: bytes) -> bytes:
    """Decompress ``data``. Raises UnreadableValueError."""
    try:
        return zstd.decompress(data)
    except zstd.ZstdError as exc:
        raise UnreadableValueError(f"zstd decompression failed: {exc}") from exc
