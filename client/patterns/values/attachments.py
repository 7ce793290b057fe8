"""Writes a tree as JSON, with its bytes after the text, because Base64 is slow for a large frame.

A payload with attachments consists of a zero byte, the length of the text, the text, and the attachments.
Each attachment has a node with its start and its end after the text, and whether it is a ``memoryview``.
"""

import json
import struct
from collections.abc import Callable
from typing import Any, Final

from pycluster.client.patterns.values.state_tags import ATTACHMENT, PARTS, TAG

ATTACHMENTS_MARK: Final = 0
"""The first byte of a payload with attachments. No JSON text starts with it."""
_HEADER: Final = struct.Struct(">BQ")
_OPTIONS: Final[dict[str, Any]] = {"ensure_ascii": False, "check_circular": False, "separators": (",", ":")}


class _HasBytesError(Exception):
    """A tree needs attachments."""


def _reject_bytes(_: object) -> Any:
    raise _HasBytesError


_encode_json: Final = json.JSONEncoder(default=_reject_bytes, **_OPTIONS).encode


def dump_json_tree(tree: Any) -> bytes:
    """Serialize a tree of JSON's types and bytes. Without bytes, the payload is ordinary JSON."""
    try:
        return _encode_json(tree).encode("utf-8", "surrogatepass")
    except _HasBytesError:
        return _dump_with_attachments(tree)


def _dump_with_attachments(tree: Any) -> bytes:
    attachments, end = list[bytes | memoryview](), 0

    def attach(data: bytes | memoryview) -> Any:
        nonlocal end
        attachments.append(data)
        end += len(data)
        return {TAG: ATTACHMENT, PARTS: [end - len(data), end, type(data) is memoryview]}

    text = json.dumps(tree, default=attach, **_OPTIONS).encode("utf-8", "surrogatepass")
    return b"".join([_HEADER.pack(ATTACHMENTS_MARK, len(text)), text, *attachments])


def load_with_attachments(payload: bytes, read: Callable[[dict[str, Any]], Any]) -> Any:
    """Deserialize a payload with attachments, and replace each object with what ``read`` returns."""
    text_end = _HEADER.size + _HEADER.unpack_from(payload)[1]

    def read_node(node: dict[str, Any]) -> Any:
        if node.get(TAG) != ATTACHMENT:
            return read(node)
        start, end, is_view = node[PARTS]
        if not 0 <= start <= end <= len(payload) - text_end:
            raise ValueError("an attachment is outside the payload")
        return (memoryview(payload) if is_view else payload)[text_end + start : text_end + end]

    return json.loads(
        payload[_HEADER.size : text_end].decode("utf-8", "surrogatepass"), object_hook=read_node
    )
