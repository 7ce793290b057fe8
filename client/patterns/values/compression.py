"""zstd compression, using the standard library on Python 3.14+ or else ``zstandard`` if it is installed."""

from collections.abc import Callable
from functools import cache
from importlib import import_module

import attrs

from pycluster.client.forks import defer_forks
from pycluster.client.patterns.errors import UnreadableValueError
from pycluster.client.patterns.values.interruptions import raise_if_interrupted

COMPRESSION_LEVEL = 1
"""Compresses a page in about 70% of the time of the default level 3, to a size that is 3% larger."""
COMPRESSION_RATIO_MAX = 0.9
"""A value is stored compressed only if it shrinks below this fraction of its original size."""


@attrs.frozen
class Zstd:
    """The compress and decompress functions of a zstd implementation."""

    compress: Callable[[bytes, int], bytes]
    decompress: Callable[[bytes], bytes]


@cache
def _load_zstd() -> Zstd | None:
    for name in ("compression.zstd", "zstandard"):
        try:
            with defer_forks():
                module = import_module(name)
        except ImportError:
            continue
        return Zstd(module.compress, module.decompress)
    return None


def compress(data: bytes) -> bytes | None:
    """Compress ``data``. Return None if the saving is small or zstd is unavailable."""
    zstd = _load_zstd()
    if zstd is None:
        return None
    compressed = zstd.compress(data, COMPRESSION_LEVEL)
    return compressed if len(compressed) < COMPRESSION_RATIO_MAX * len(data) else None


def decompress(data: bytes) -> bytes:
    """Decompress ``data``. Raises UnreadableValueError."""
    zstd = _load_zstd()
    if zstd is None:
        raise UnreadableValueError("it is compressed with zstd: pip install zstandard")
    try:
        return zstd.decompress(data)
    except Exception as exc:  # each implementation has its own exception class
        raise_if_interrupted(exc, zstd.decompress, data)
        raise UnreadableValueError(f"zstd decompression failed: {exc}") from exc
