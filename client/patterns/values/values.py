"""Value encoding: values are serialized, compressed if large, and split into parts if very large."""

from __future__ import annotations

from typing import Any, Final

import attrs

from pycluster.client.patterns.steps.steps import SendAll, Steps, read_request, write_request
from pycluster.client.patterns.values.envelope import (
    HEADER_BYTES,
    Entry,
    pack_envelope,
    parse_envelope,
    replace_tags,
)
from pycluster.client.patterns.values.parts import join_parts, part_keys, split_envelope
from pycluster.client.patterns.values.serializers import Codec
from pycluster.runtime import clock

COMPRESS_ABOVE_DEFAULT_BYTES: Final = 4 * 1024


@attrs.frozen(eq=False)
class EncodedValue:
    """An encoded value, ready to be stored.

    Attributes:
        head: The bytes to store under the value's key.
        parts: The parts, by key, which must be stored first.
        entry: The value as readers will see it.
    """

    head: bytes
    parts: dict[str, bytes]
    entry: Entry


@attrs.frozen(eq=False)
class ValueCodec:
    """Encodes and decodes the values of a cache.

    Attributes:
        codec: Serializes the values.
        compress_above: Values larger than this many bytes are compressed. None disables compression.
    """

    codec: Codec
    compress_above: int | None = COMPRESS_ABOVE_DEFAULT_BYTES

    def encode(
        self,
        key: str,
        value: Any,
        *,
        fresh_until_ms: int,
        cost_us: int = 0,
        tags: bytes = b"",
        flags: int = 0,
        entry_id: tuple[int, int] | None = None,
        never_split: bool = False,
    ) -> EncodedValue:
        """Encode a value for storage. Raises SerializationError.

        Args:
            key: The value's key.
            value: Any value that the serializer supports.
            fresh_until_ms, cost_us, tags, flags, entry_id: See
            :mod:`~pycluster.client.patterns.values.envelope`.
            never_split: Never split the value. Required for values without a TTL, because parts are only
                removed by expiry.
        """
        code, payload = self.codec.dumps(value)
        envelope = pack_envelope(
            payload,
            code=code,
            flags=flags,
            fresh_until_ms=fresh_until_ms,
            cost_us=cost_us,
            tags=tags,
            entry_id=entry_id,
            compress_above=self.compress_above,
        )
        return self.split(key, envelope, never_split)

    def with_tags(self, key: str, encoded: EncodedValue, tags: bytes) -> EncodedValue:
        """Return an encoded value with another tag list."""
        return self.split(key, replace_tags(encoded.entry, tags), False)

    def split(self, key: str, envelope: bytes, never_split: bool) -> EncodedValue:
        """Prepare an envelope for storage. See :meth:`encode`."""
        entry = parse_envelope(envelope)
        assert isinstance(entry, Entry)
        parts = (
            None
            if never_split
            else split_envelope(key, envelope, entry.body_offset - HEADER_BYTES, clock.new_token)
        )
        return (
            EncodedValue(envelope, {}, entry)
            if parts is None
            else EncodedValue(parts.head, parts.rest, entry)
        )

    def store_parts(self, encode: EncodedValue, ttl_ms: int | None) -> Steps[None]:
        """Store the value's parts, if any. Call this before storing its head."""
        if encode.parts:
            expiry = () if ttl_ms is None else ("PX", ttl_ms)
            requests = [
                write_request("SET", key, part, *expiry, repeatable=True)
                for key, part in encode.parts.items()
            ]
            for reply in (yield SendAll(requests)):
                if isinstance(reply, Exception):
                    raise reply

    def reassemble(self, key: str, entry: Entry) -> Steps[Entry | None]:
        """Fetch the value's parts, if any, and reassemble it. Return None if a part is missing."""
        keys = part_keys(key, entry)
        if not keys:
            return entry
        pieces = yield SendAll([read_request("GET", part) for part in keys])
        for piece in pieces:
            if isinstance(piece, Exception):
                raise piece
        return join_parts(entry, pieces)

    def decode(self, entry: Entry) -> Any:
        """Decode an entry. Raises UnreadableValueError."""
        return self.codec.loads(entry.code, entry.payload())
