"""Parser for INFO replies."""

from typing import Any

from pycluster.runtime.parsing.info import parse_info_fields


def parse(reply: Any) -> dict[str, Any]:
    """Parse an INFO reply into a dict of numbers and strings.

    A line such as ``db0:keys=1,expires=0`` becomes a nested dict.
    """
    text = reply.decode("utf-8", "replace") if isinstance(reply, bytes) else str(reply)
    return {name: _parse_value(value) for name, value in parse_info_fields(text).items()}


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
