"""Value encoding: values are serialized, and compressed if large."""

from typing import Any, Final

import attrs

from pycluster.client.errors import raise_first_error
from pycluster.client.patterns.steps.steps import SendAll, Steps, read_request
from pycluster.client.patterns.values.envelope import (
    FLAG_FINGERPRINT,
    FLAG_TYPE_CONVERTED,
    Entry,
    pack_envelope,
)
from pycluster.client.patterns.values.parts import join_parts, part_keys
from pycluster.client.patterns.values.results import ResultCodec, load_plain
from pycluster.client.patterns.values.serializers import Codec

COMPRESS_ABOVE_DEFAULT_BYTES: Final = 4 * 1024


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
        value: Any,
        *,
        fresh_until_ms: int,
        tags: bytes = b"",
        flags: int = 0,
        entry_id: tuple[int, int] | None = None,
    ) -> Entry:
        """Encode a value that is not from a loader. Raises SerializationError.

        See :mod:`~pycluster.client.patterns.values.envelope` for the keyword arguments.
        """
        code, payload = self.codec.dumps(value)
        envelope = pack_envelope(
            payload,
            code=code,
            flags=flags,
            fresh_until_ms=fresh_until_ms,
            tags=tags,
            entry_id=entry_id,
            compress_above=self.compress_above,
        )
        return Entry(envelope, envelope[2], code, fresh_until_ms, 0, tags)

    def encode_result(
        self, results: ResultCodec, value: Any, fresh_until_ms: int, cost_us: int, tags: bytes, flags: int
    ) -> Entry:
        """Encode a loader's result, or with ``FLAG_ERROR`` its exception. Raises SerializationError."""
        if flags:
            (code, payload), fingerprint = self.codec.dumps(value), results.error_fingerprint
        else:
            code, payload, flags, fingerprint = results.dumps(self.codec, value)
        cost_us = max(1, cost_us)  # 0 marks a value that is not from a loader
        envelope = pack_envelope(
            payload,
            code=code,
            flags=flags,
            fresh_until_ms=fresh_until_ms,
            cost_us=cost_us,
            tags=tags,
            fingerprint=fingerprint,
            code_digest=results.code_digest,
            compress_above=self.compress_above,
        )
        return Entry(envelope, envelope[2], code, fresh_until_ms, cost_us, tags)

    def reassemble(self, key: str, entry: Entry) -> Steps[Entry | None]:
        """Fetch the value's parts, if any, and reassemble it. Return None if a part is missing."""
        keys = part_keys(key, entry)
        if not keys:
            return entry
        pieces = yield SendAll([read_request("GET", part) for part in keys])
        raise_first_error(pieces)
        return join_parts(entry, pieces)

    def decode(self, entry: Entry) -> Any:
        """Decode an entry without a loader's classes. Raises UnreadableValueError."""
        if entry.flags & FLAG_TYPE_CONVERTED and entry.flags & FLAG_FINGERPRINT:
            return load_plain(entry)
        return self.codec.loads(entry.code, entry.payload())
