"""Tags: names shared by many values, used to invalidate them together.

Each tag is a small key holding a random version. A value records its tags' versions at the start of its load.
The value is valid only while those versions are unchanged. Deleting a tag's key therefore invalidates any
number of values with one write and leaves no index to clean up. If the key is lost to eviction or a failover,
the tag's values are reloaded. An invalidated value never becomes valid again.
"""

import hashlib
from collections.abc import Iterable, Sequence
from typing import Any, Final

import attrs

from pycluster.client.errors import NoPermissionError, UsageError
from pycluster.client.patterns.freshness.checks import PartitionCheck, encode_dependencies
from pycluster.client.patterns.freshness.tracker import raise_errors
from pycluster.client.patterns.steps.outages import raise_for_batch
from pycluster.client.patterns.steps.steps import SendAll, Steps, write_request
from pycluster.client.patterns.steps.versions import INVALID_VERSION, VERSION_LENGTH, create_versions
from pycluster.client.patterns.values.envelope import Entry, parse_if_tagged
from pycluster.client.protocol.request import KeyReads, PackedRead, packed_read

TAG_LIST_BYTES_MAX: Final = 65_535
_INCLUSIVE_MARKER: Final = b"="


# Tags are never mutated, but frozen classes are slower to build.
@attrs.define(unsafe_hash=True)
class Tags:
    """A set of tags in one cache.

    Attributes:
        prefix: Prepended to the tag keys.
        names: The tag names, without duplicates.
        variant: The encoded variant of the call, or empty. Some different arguments have the same
            key, such as a list and a tuple, and clients of all releases must agree on keys to invalidate
            them. A value is valid only for its own variant, which it stores like a tag without a name or a
            key.
        checks: The tags of the value's database dependencies. A value stores their versions as the name of a
            tag that never exists, so a reader that does not check the dependencies considers it invalid.
        listing: With automatic dependencies, the stored form of the checks' tags. Without checks, no value
            is valid.
        read_commands: The commands that read the tag versions. Pass their replies to :meth:`encode_versions`.
    """

    prefix: str
    names: tuple[str, ...]
    variant: bytes = b""
    checks: tuple[PartitionCheck, ...] = ()
    listing: bytes = b""
    read_commands: list[PackedRead] = attrs.field(init=False, eq=False, repr=False)
    _line_ends: list[bytes] = attrs.field(init=False, eq=False, repr=False)

    def __attrs_post_init__(self) -> None:
        self.read_commands, self._line_ends = [], []
        for name in self.names:
            self.read_commands.append(packed_read("GET", f"{self.prefix}tag:{name}"))
            self._line_ends.append(name.encode("utf-8", "surrogateescape") + b"\n")
        for check in self.checks:
            self.read_commands.append(check.command)

    @classmethod
    def of(cls, prefix: str, names: Iterable[str], variant: bytes = b"", *, is_stored: bool = True) -> Tags:
        """Validate and deduplicate tag names. Only a stored list has a size limit. Raises UsageError."""
        if isinstance(names, str):
            raise UsageError(f"tags must be a list of names, not a string; use [{names!r}]")
        names, size = tuple(names), len(variant)
        for name in names:
            if not isinstance(name, str) or not name or "\n" in name:
                raise UsageError(f"invalid tag {name!r}: a tag must be a non-empty, single-line string")
            size += 4 * len(name) + VERSION_LENGTH + 1  # at most four UTF-8 bytes per character
        if is_stored and size > TAG_LIST_BYTES_MAX:
            raise UsageError(
                f"too many tags: {len(names)} tags take up to {size} bytes, and the limit is "
                f"{TAG_LIST_BYTES_MAX}"
            )
        return cls(prefix, tuple(dict.fromkeys(names)), variant)

    @property
    def keys(self) -> list[str]:
        """The keys that hold the tag versions."""
        return [str(command.key) for command in self.read_commands[: len(self.names)]]

    @property
    def has_keys(self) -> bool:
        """Whether the validity of a value depends on other keys."""
        return bool(self.names or self.checks or self.listing)

    def with_marks(self, marks: str) -> Tags:
        """Return the same tags, with a variant that also has these marks."""
        return Tags(self.prefix, self.names, extend_variant(self.variant, marks))

    def without_variant(self) -> Tags:
        """Return the tags alone. The variant is a prefix of their encoded versions."""
        return attrs.evolve(self, variant=b"") if self.variant else self

    def encode_versions(self, versions: Sequence[Any]) -> bytes | None:
        """Encode the tag versions in the form in which a valid value stores them. Return None if a tag has no
        version (no value is valid).
        """
        encoded, checked, is_complete = self.variant, b"", True
        tag_count = len(self.names)
        for position, reply in enumerate(versions):
            if isinstance(reply, Exception):
                if position >= tag_count:
                    raise_errors([reply])
                raise reply
            if position >= tag_count:
                if (found := self.checks[position - tag_count].versions(reply)) is None:
                    is_complete = False
                else:
                    checked += found
            elif reply is None:
                is_complete = False
            else:
                encoded += reply + self._line_ends[position]
        if not is_complete:
            return None
        if not checked:
            return None if self.listing else encoded
        return encoded + encode_dependencies(checked, self.listing)

    def parse_if_valid(self, raw: bytes, encoded: bytes | None) -> Entry | None:
        """Return the entry if ``raw`` is a readable value that is valid for these :meth:`encode_versions`.

        A value from ``set`` or a write pattern has no variant and no load duration.
        """
        entry = parse_if_tagged(raw, encoded)
        if entry is None and encoded and self.variant.startswith(_INCLUSIVE_MARKER):
            entry = parse_if_tagged(raw, encoded[len(self.variant) :])
            return None if entry is None or entry.cost_us else entry
        return entry

    def stale_leases(self, versions: Sequence[Any]) -> list[tuple[PartitionCheck, bytes | None]]:
        """Return the checks whose lease is not fresh, each with that lease."""
        replies = zip(self.checks, versions[len(self.names) :], strict=True)
        return [(check, reply[0]) for check, reply in replies if not check.is_fresh(reply[0])]

    def has_versions(self, encoded: bytes) -> Steps[bool]:
        """Return whether the tags still have the ``encoded`` versions."""
        reads = self.read_commands if self.checks else KeyReads(self.keys)
        versions = (yield SendAll(reads)) if reads else []
        return self.encode_versions(versions) == encoded

    def ensure_versions(self, ttl_ms: int) -> Steps[bytes]:
        """Create any missing tag versions, and return the encoded versions for a value with a TTL of
        ``ttl_ms``.

        Call this before loading the value, so that an invalidation during the load applies to that value.
        """
        if not self.has_keys:
            return self.variant
        keys: list[str | bytes] = [*self.keys, *(key for check in self.checks for key in check.keys[1:])]
        requests = create_versions(keys, ttl_ms)
        replies = yield SendAll([*requests, *self.read_commands])
        # Other errors are transient, but without permission no value would ever be valid.
        raise_errors(
            one for one in replies[2 * len(self.names) : len(requests)] if isinstance(one, NoPermissionError)
        )
        # If a tag was invalidated concurrently, use a dummy version so that the value is invalid from the
        # start.
        return self.encode_versions(replies[len(requests) :]) or self.variant + INVALID_VERSION + b"-\n"

    def invalidate(self) -> Steps[None]:
        """Invalidate all values that have any of these tags."""
        return invalidate_tag_keys(self.keys)


def invalidate_tag_keys(keys: list[str], done: dict[str, Any] | None = None) -> Steps[None]:
    """Invalidate the tags that have these keys. See :func:`raise_for_batch` for ``done``."""
    replies = yield SendAll([write_request("UNLINK", key, repeatable=True) for key in keys])
    raise_for_batch(keys, replies, done)


def tags_in(prefix: str, encoded: bytes) -> Tags:
    """Return the tags of an encoded tag list."""
    lines = encoded.decode("utf-8", "surrogateescape").split("\n")[:-1]
    variant = f"{lines.pop(0)}\n".encode() if lines and len(lines[0]) == VERSION_LENGTH else b""
    return Tags(prefix, tuple(line[VERSION_LENGTH:] for line in lines), variant)


def encode_variant(marks: str, *, is_exclusive: bool = False) -> bytes:
    """Return the :attr:`Tags.variant` of a call with these marks.

    An exclusive variant is for a call whose key also stands for unrelated arguments. Any other call accepts a
    value that the application has stored under its key.
    """
    if not marks:
        return b""
    digest = hashlib.blake2b(marks.encode("utf-8", "surrogatepass"), digest_size=VERSION_LENGTH // 2)
    encoded = digest.hexdigest().encode() + b"\n"
    return encoded if is_exclusive else _INCLUSIVE_MARKER + encoded[1:]


def extend_variant(variant: bytes, marks: str) -> bytes:
    """Return a variant that also has these marks. An exclusive variant stays exclusive."""
    is_exclusive = bool(variant) and not variant.startswith(_INCLUSIVE_MARKER)
    return encode_variant(variant.decode() + marks, is_exclusive=is_exclusive)
