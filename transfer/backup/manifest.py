"""``backup.json``: what a backup is of, and what belongs to the data beside its keys; does no I/O."""

import json
from collections.abc import Iterator, Mapping
from typing import Any, Self

import attrs

from pycluster.transfer.errors import TransferError

MANIFEST_NAME = "backup.json"
FORMAT = 1
"""A version that can't be read by those before it has a higher number."""


class BackupError(TransferError):
    """A backup cannot be written, or read."""


@attrs.frozen(kw_only=True)
class Part:
    """One dump file, and what counts in it.

    Attributes:
        file: its name in the backup.
        slots: those whose keys it has the data of, such as ``0-5460``; None: there are no slots.
        open_slots: of these, those whose keys were being moved one by one: a supplement has the others.
        is_supplement: it has keys that had left the owners of their slots; where both have one, the owner's
            counts, as it did for clients.
        keys: how many there were, about: clients went on.
        databases: which had keys.
        memory_bytes: what its data took in the server's memory; 0: not known.
        size_bytes: the length of the file.
        unix_ms: the moment that it is of.
    """

    file: str
    slots: str | None = None
    open_slots: str = ""
    is_supplement: bool = False
    keys: int = 0
    databases: tuple[int, ...] = ()
    memory_bytes: int = 0
    size_bytes: int = 0
    unix_ms: int = 0

    @property
    def slots_counting(self) -> frozenset[int] | None:
        """Each of ``slots``."""
        return None if self.slots is None else _each_slot(self.slots)

    @property
    def slots_open(self) -> frozenset[int]:
        """Each of ``open_slots``."""
        return _each_slot(self.open_slots)


@attrs.frozen(kw_only=True)
class DataSet:
    """What clients see as one server or cluster.

    Attributes:
        plain_port: the one of a cluster that it was behind; 0: it was no such part of a cluster.
        parts: its dump files.
        functions: the code of libraries by their names, with undecodable bytes as surrogates.
        settings: those that its plain port had of its own.
        is_memcached: whether only memcached's clients used that port.
    """

    plain_port: int = 0
    parts: tuple[Part, ...]
    functions: Mapping[str, str] = attrs.field(factory=dict)
    settings: Mapping[str, str] = attrs.field(factory=dict)
    is_memcached: bool = False

    @property
    def name(self) -> str:
        """How people name it: ``slots``, or its plain port."""
        return str(self.plain_port) if self.plain_port else "slots"

    @property
    def keys(self) -> int:
        """How many keys there were, about."""
        return sum(part.keys for part in self.parts)

    @property
    def is_empty(self) -> bool:
        """Whether there was nothing that could be restored."""
        return not (self.keys or self.functions)


@attrs.frozen(kw_only=True)
class Manifest:
    """All that a backup says of itself.

    Attributes:
        release: the version of pycluster that has made it.
        unix_ms: when it was begun.
        source: what it was made of, for people.
        users: a line for each, as ACL LIST has them.
        settings: of the cluster, by their names; without passwords and paths.
        cache: the memory that its nodes shared on a host, as ``up --cache`` takes it; empty: none.
    """

    release: str
    unix_ms: int
    source: str
    data: tuple[DataSet, ...]
    users: tuple[str, ...] = ()
    settings: Mapping[str, str] = attrs.field(factory=dict)
    cache: str = ""

    def to_bytes(self) -> bytes:
        """The text of the file."""
        fields = {"format": FORMAT, **attrs.asdict(self)}
        return (json.dumps(fields, indent=2) + "\n").encode()

    @classmethod
    def from_bytes(cls, text: bytes) -> Self:
        """The reverse; raises BackupError, also for a backup that a later version has made."""
        try:
            fields = json.loads(text)
            if fields["format"] > FORMAT:
                raise BackupError(
                    f"it was made by pycluster {fields.get('release', '?')}, in a format that this version "
                    f"does not know ({fields['format']}; this one knows {FORMAT})"
                )
            data = tuple(
                DataSet(**{**_known(DataSet, each), "parts": tuple(_parts(each))}) for each in fields["data"]
            )
            return cls(**{**_known(cls, fields), "data": data, "users": tuple(fields["users"])})
        except (ValueError, TypeError, KeyError, AttributeError) as exc:
            raise BackupError(f"its {MANIFEST_NAME} makes no sense: {exc!r}") from exc


def _each_slot(ranges: str) -> frozenset[int]:
    ends = (text.partition("-")[::2] for text in ranges.split())
    return frozenset(slot for start, end in ends for slot in range(int(start), int(end or start) + 1))


def _parts(data_set: Any) -> Iterator[Part]:
    for each in data_set["parts"]:
        yield Part(**{**_known(Part, each), "databases": tuple(each["databases"])})


def _known(kind: type[attrs.AttrsInstance], fields: Mapping[str, Any]) -> dict[str, Any]:
    """The fields that a class has: a later version may say more, in the same format."""
    names = {field.name for field in attrs.fields(kind)}
    return {name: value for name, value in fields.items() if name in names}
