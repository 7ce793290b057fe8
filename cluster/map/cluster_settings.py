"""Cluster-wide settings as stored in the cluster map. They apply to all nodes of all hosts."""

import hashlib
from bisect import bisect_left
from collections import deque
from collections.abc import Mapping
from functools import cached_property
from operator import attrgetter

import attrs
import cbor2
from attrs.validators import instance_of

from pycluster.cluster.view import is_counter
from pycluster.cluster.wire import PackedRecord, to_plain

UNPACKED_LENGTH_MAX = 256 * 1024
"""The total length of all names and values above which settings are packed. Map digests depend on it."""
STORED_BYTES_MAX = 8 * 1024 * 1024
"""The total size that keeps the cluster map within one message. `setting_limits` refuses changes earlier."""


@attrs.frozen(kw_only=True)
class ClusterSetting:
    """One cluster-wide setting, under its Redis name.

    `version` is the map version in which it was last set, even if it was set to the same value.
    """

    name: str = attrs.field(validator=instance_of(str))
    value: str = attrs.field(validator=instance_of(str), repr=False)
    version: int = attrs.field(validator=is_counter)

    @property
    def size_bytes(self) -> int:
        """The size of the name and the value in UTF-8."""
        return len((self.name + self.value).encode(errors="surrogatepass"))


@attrs.frozen(kw_only=True)
class ClusterSettings(PackedRecord):
    """All cluster-wide settings, sorted by name.

    `version` is the map version that last changed them. A change quotes it as its precondition.

    Raises:
        ValueError: a name is duplicated or out of order, or the total size exceeds `STORED_BYTES_MAX`.
    """

    version: int = attrs.field(default=0, validator=is_counter)
    entries: tuple[ClusterSetting, ...] = ()

    def __attrs_post_init__(self) -> None:
        names = [each.name for each in self.entries]
        if not all(map(str.__lt__, names, names[1:], strict=False)):
            raise ValueError("cluster-wide settings are duplicated or not sorted by name")
        if (size_bytes := sum(each.size_bytes for each in self.entries)) > STORED_BYTES_MAX:
            raise ValueError(
                f"the settings size limit allows at most {STORED_BYTES_MAX} stored bytes, not {size_bytes}"
            )

    @classmethod
    def of(cls, entries: Mapping[str, ClusterSetting], version: int) -> ClusterSettings:
        """Build the settings from their entries by name."""
        return cls(version=version, entries=tuple(entries[name] for name in sorted(entries)))

    def by_name(self) -> dict[str, ClusterSetting]:
        """Return a new dict of the entries."""
        return {each.name: each for each in self.entries}

    def find(self, name: str) -> ClusterSetting | None:
        """Return the entry with this name, or None."""
        index = bisect_left(self.entries, name, key=attrgetter("name"))
        return next((each for each in self.entries[index : index + 1] if each.name == name), None)

    @cached_property
    def is_large(self) -> bool:
        """Whether these settings are packed, and are sent as deltas."""
        return sum(len(each.name) + len(each.value) for each in self.entries) > UNPACKED_LENGTH_MAX

    @cached_property
    def encoded(self) -> bytes:
        """The settings' part of the map's digest. Equal settings have the same bytes on every host."""
        # A bus retains many versions, and hashes these bytes again for each failover.
        return hashlib.blake2b(packed).digest() if (packed := self.pack()) else cbor2.dumps(to_plain(self))

    def pack(self) -> bytes | None:
        """Return the encoding of large settings: the version and an array of entries, in CBOR."""
        if not self.is_large:
            return None
        if packed := next((packed for packed, each in [*_recently_packed] if each is self), None):
            return packed
        packed = cbor2.dumps((self.version, [(each.name, each.value, each.version) for each in self.entries]))
        _recently_packed.append((packed, self))
        return packed

    @classmethod
    def unpack(cls, packed: bytes) -> ClusterSettings:
        """Decode the result of `pack`."""
        if settings := next((each for known, each in [*_recently_packed] if known == packed), None):
            return settings
        version, rows = cbor2.loads(packed)
        entries = (ClusterSetting(name=name, value=value, version=number) for name, value, number in rows)
        settings = cls(version=version, entries=tuple(entries))
        _recently_packed.append((packed, settings))
        return settings


_recently_packed: deque[tuple[bytes, ClusterSettings]] = deque(maxlen=3)
"""The committed, accepted and proposed settings, which every save, election and resend encodes again."""


@attrs.frozen(kw_only=True)
class SettingsDelta:
    """The entries that differ between two versions of the settings."""

    version: int = attrs.field(validator=is_counter)
    changed: tuple[ClusterSetting, ...]
    removed: tuple[str, ...]

    @classmethod
    def between(cls, older: ClusterSettings, newer: ClusterSettings) -> SettingsDelta:
        """Return the delta that turns `older` into `newer`."""
        remaining, changed = older.by_name(), []
        for each in newer.entries:
            if (known := remaining.pop(each.name, None)) is not each and known != each:
                changed.append(each)
        return cls(version=newer.version, changed=tuple(changed), removed=tuple(remaining))

    def apply(self, older: ClusterSettings) -> ClusterSettings:
        """Return the newer settings, which share their unchanged entries with `older`."""
        entries = older.by_name() | {each.name: each for each in self.changed}
        for name in self.removed:
            entries.pop(name, None)
        return ClusterSettings.of(entries, self.version)


NO_SETTINGS = ClusterSettings()
"""The settings of a cluster in which no setting has ever been set."""
