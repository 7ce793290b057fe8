"""The `value-compression` setting, and the ratio that it achieves. No I/O."""

from collections.abc import Mapping

COMPRESSION_SETTING = "value-compression"


def is_compression_on(settings: Mapping[str, str]) -> bool:
    """Return whether a node with these settings compresses its values."""
    return settings.get(COMPRESSION_SETTING, "").lower() == "yes"


def format_ratio(raw_bytes: int, stored_bytes: int) -> str:
    """Format the ratio of the compressed values, such as `3.9x`; empty if there are none."""
    return f"{raw_bytes / stored_bytes:.1f}x" if stored_bytes else ""
