"""What INFO answers, as a dict."""

from __future__ import annotations

from typing import Any


def parse(reply: Any) -> dict[str, Any]:
    """Values by their names: numbers, text, and dicts for lines such as ``db0:keys=1,expires=0``."""
    text = reply.decode("utf-8", "replace") if isinstance(reply, bytes) else str(reply)
    # Not splitlines(), which also cuts at characters that the names of errors may have.
    ended = text.replace("\r\n", "\n").split("\n")
    lines = (line.partition(":") for line in ended if line and not line.startswith("#"))
    return {name: _value(value) for name, _colon, value in lines}


def _value(text: str) -> Any:
    if "=" in text:
        pairs = (item.rpartition("=") for item in text.split(",") if "=" in item)
        return {name: _value(value) for name, _equals, value in pairs}
    if "," in text:
        return [_value(item) for item in text.split(",") if item]
    for kind in (int, float):
        try:
            return kind(text)
        except ValueError:
            continue
    return text
