"""Parser for INFO replies."""

from __future__ import annotations

from typing import Any


def parse(reply: Any) -> dict[str, Any]:
    """Parse an INFO reply into a dict of numbers and strings.

    A line such as ``db0:keys=1,expires=0`` becomes a nested dict.
    """
    text = reply.decode("utf-8", "replace") if isinstance(reply, bytes) else str(reply)
    # Avoid splitlines(): it also splits on characters that can occur in error names.
    raw_lines = text.replace("\r\n", "\n").split("\n")
    lines = (line.partition(":") for line in raw_lines if line and not line.startswith("#"))
    return {name: _parse_value(value) for name, _colon, value in lines}


def _parse_value(text: str) -> Any:
    if "=" in text:
        pairs = (item.rpartition("=") for item in text.split(",") if "=" in item)
        return {name: _parse_value(value) for name, _equals, value in pairs}
    if "," in text:
        return [_parse_value(item) for item in text.split(",") if item]
    for kind in (int, float):
        try:
            return kind(text)
        except ValueError:
            continue
    return text
