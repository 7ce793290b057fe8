"""``backup.json``: the manifest that describes a backup and holds its functions, users and settings. No
I/O.
"""

import json
import re
from collections.abc import Mapping
from typing import Any, Self, get_args, get_origin

import attrs

from pycluster.cluster.slots import SLOT_COUNT
from pycluster.transfer.errors import TransferError

MANIFEST_NAME = "backup.json"
FORMAT_VERSION = 2
"""The manifest format. Increment it when older releases can no longer read a backup."""
MANIFEST_BYTES_MAX = 32 << 20
"""The size limit of a manifest."""

_FILE_NAME_PATTERN = re.compile(r"\w[\w.-]{0,254}", re.ASCII)
_SLOT_RANGE = re.compile(r"(\d{1,5})(?:-(\d{1,5}))?", re.ASCII)
_RELEASE_PATTERN = re.compile(r"[\w.+-]{1,40}", re.ASCII)


class BackupError(TransferError):
    """A backup cannot be written or read."""


@attrs.frozen(kw_only=True)
class Part:
    """The manifest entry for one RDB file.

    Attributes:
        file: the file name within the backup.
        slots: the slots that it covers, such as ``0-5460``, or None for a server without slots.
        open_slots: the subset of `slots` that was migrating. A supplement holds the rest of their keys.
        is_supplement: whether it holds keys that had already migrated away from their slot's owner. If both
            files contain a key, the owner's version wins, because clients saw that version.
        keys: the key count, approximate because clients kept writing.
        databases: the non-empty databases.
        memory_bytes: the data's memory usage on the server, or 0 if unknown.
        saved_bytes: the memory that `value-compression` saved on the server, in addition to `memory_bytes`.
        size_bytes: the file size.
        unix_ms: the time of the snapshot.
    """

    file: str
    slots: str | None = None
    open_slots: str = ""
    is_supplement: bool = False
    keys: int = 0
    databases: tuple[int, ...] = ()
    memory_bytes: int = 0
    saved_bytes: int = 0
    size_bytes: int = 0
    unix_ms: int = 0

    @property
    def covered_slots(self) -> frozenset[int] | None:
        """``slots`` as a set of slot numbers."""
        return None if self.slots is None else _parse_slots(self.slots)

    @property
    def migrating_slots(self) -> frozenset[int]:
        """``open_slots`` as a set of slot numbers."""
        return _parse_slots(self.open_slots)


@attrs.frozen(kw_only=True)
class DataSet:
    """One keyspace, which clients see as a single server or cluster.

    Attributes:
        plain_port: the plain port that served it, or 0 if it was not behind a plain port.
        parts: its RDB files.
        functions: library code by library name, with undecodable bytes as surrogates.
        settings: the plain port's own settings.
        client_settings: the values that clients changed with `CONFIG SET` at its ports.
        is_memcached: whether the port served only memcached clients.
    """

    plain_port: int = 0
    parts: tuple[Part, ...]
    functions: Mapping[str, str] = attrs.field(factory=dict)
    settings: Mapping[str, str] = attrs.field(factory=dict)
    client_settings: Mapping[str, str] = attrs.field(factory=dict)
    is_memcached: bool = False

    @property
    def name(self) -> str:
        """The name shown to users: ``slots``, or the plain port."""
        return str(self.plain_port) if self.plain_port else "slots"

    @property
    def keys(self) -> int:
        """The approximate key count."""
        return sum(part.keys for part in self.parts)

    @property
    def is_empty(self) -> bool:
        """Whether it has neither keys nor functions."""
        return not (self.keys or self.functions)


@attrs.frozen(kw_only=True)
class Manifest:
    """The contents of ``backup.json``.

    Attributes:
        release: the pycluster version that created the backup.
        unix_ms: the start time of the backup.
        source: a human-readable name of the source.
        users: one line per user, in ACL LIST format.
        settings: the cluster's settings by name, without passwords and paths.
        cache: the value of ``up --cache`` (the memory shared by a host's nodes), or "" if unset.
        ports: the facts that define the client ports and the number of databases; see `port_facts`.
        authority: the source's `authority_id`.
        omits_functions: the libraries did not fit in the manifest, and must be read from the RDB files.
    """

    release: str
    unix_ms: int
    source: str
    data: tuple[DataSet, ...]
    users: tuple[str, ...] = ()
    settings: Mapping[str, str] = attrs.field(factory=dict)
    cache: str = ""
    ports: Mapping[str, str] = attrs.field(factory=dict)
    authority: str = ""
    omits_functions: bool = False

    def to_bytes(self) -> bytes:
        """Serialize to JSON. Raises `BackupError` if the result is too large to be read back."""
        fields = {"format": FORMAT_VERSION, **attrs.asdict(self)}
        text = (json.dumps(fields, indent=2) + "\n").encode()
        if len(text) <= MANIFEST_BYTES_MAX:
            return text
        if not any(each.functions for each in self.data):
            raise BackupError(f"users and settings exceed the limit of {MANIFEST_BYTES_MAX >> 20} MiB")
        data = tuple(attrs.evolve(each, functions={}) for each in self.data)
        return attrs.evolve(self, data=data, omits_functions=True).to_bytes()

    @classmethod
    def from_bytes(cls, text: bytes) -> Self:
        """Parse a manifest. Raises BackupError if it is invalid or has a newer format."""
        try:
            fields = _parse(json.loads(text), dict, "the top level")
            if _parse(fields.get("format"), int, "format") > FORMAT_VERSION:
                release = _RELEASE_PATTERN.fullmatch(str(fields.get("release")))
                raise BackupError(
                    f"it was created by pycluster {release[0] if release else '?'} in format "
                    f"{fields['format']}, but this version only supports format {FORMAT_VERSION}"
                )
            manifest: Self = _parse(fields, cls, "the top level")
            _validate(manifest)
        except RecursionError as exc:
            raise BackupError(f"its {MANIFEST_NAME} is invalid: it is nested too deeply") from exc
        except ValueError as exc:
            raise BackupError(f"its {MANIFEST_NAME} is invalid: {exc}") from exc
        return manifest


def _parse(value: Any, kind: Any, name: str) -> Any:
    """Convert a JSON value to the annotated type `kind`; raises `ValueError`, which names the field."""
    if attrs.has(kind):
        given = _parse(value, dict, name)
        # Unknown fields are ignored: a later release may add fields without changing the format version.
        known = [each for each in attrs.fields(kind) if each.name in given or each.default is attrs.NOTHING]
        return kind(**{each.name: _parse(given.get(each.name), each.type, each.name) for each in known})
    if get_origin(kind) is tuple:
        return tuple(_parse(item, get_args(kind)[0], name) for item in _parse(value, list, name))
    if get_origin(kind) is Mapping:
        return {key: _parse(item, get_args(kind)[1], name) for key, item in _parse(value, dict, name).items()}
    if type(value) not in (get_args(kind) or (kind,)):
        raise ValueError(f"{name} is missing or has the wrong type")
    if type(value) is int and not 0 <= value < 2**63:
        raise ValueError(f"{name} is out of range")
    return value


def _validate(manifest: Manifest) -> None:
    """Check the constraints that the field types do not express; raises `ValueError`."""
    if not manifest.data:
        raise ValueError("data is empty")
    if not all(line.removeprefix("user ").strip(" ") for line in manifest.users):
        raise ValueError("a user has no name")
    files: set[str] = set()
    for part in (part for data in manifest.data for part in data.parts):
        if not _FILE_NAME_PATTERN.fullmatch(part.file) or part.file in files:
            raise ValueError(f"file {part.file!r:.80} is not a plain file name, or is listed twice")
        files.add(part.file)
        _slot_ranges(part.slots or "")
        _slot_ranges(part.open_slots)


def _parse_slots(text: str) -> frozenset[int]:
    return frozenset(slot for slots in _slot_ranges(text) for slot in slots)


def _slot_ranges(text: str) -> list[range]:
    """Parse ascending ranges such as `0-99 200`; raises `ValueError`."""
    ranges: list[range] = []
    for word in text.split(maxsplit=SLOT_COUNT):
        found = _SLOT_RANGE.fullmatch(word)
        slots = range(int(found[1]), int(found[2] or found[1]) + 1) if found else range(0)
        if not slots or slots.stop > SLOT_COUNT or (ranges and slots.start < ranges[-1].stop):
            raise ValueError(f"slots {word!r:.40} are not an ascending range within 0-{SLOT_COUNT - 1}")
        ranges.append(slots)
    return ranges
