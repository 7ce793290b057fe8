"""Cluster-wide settings as stored in the cluster map. They apply to all nodes of all hosts."""

from functools import cached_property

import attrs
import cbor2
from attrs.validators import instance_of

from pycluster.cluster.view import is_counter
from pycluster.cluster.wire import to_plain

SETTINGS_LENGTH_MAX = 256 * 1024
"""The limit on the total length of all names and values, so that the cluster map fits into one message."""


@attrs.frozen(kw_only=True)
class ClusterSetting:
    """One cluster-wide setting, under its Redis name.

    `version` is the map version in which it was last set, even if it was set to the same value.
    """

    name: str = attrs.field(validator=instance_of(str))
    value: str = attrs.field(validator=instance_of(str), repr=False)
    version: int = attrs.field(validator=is_counter)


@attrs.frozen(kw_only=True)
class ClusterSettings:
    """All cluster-wide settings, sorted by name.

    `version` is the map version that last changed them. A change quotes it as its precondition.

    Raises:
        ValueError: a name is duplicated or out of order, or the total length exceeds `SETTINGS_LENGTH_MAX`.
    """

    version: int = attrs.field(default=0, validator=is_counter)
    entries: tuple[ClusterSetting, ...] = ()

    def __attrs_post_init__(self) -> None:
        names = [each.name for each in self.entries]
        if names != sorted({*names}):
            raise ValueError("cluster-wide settings are duplicated or not sorted by name")
        if (chars := sum(len(each.name) + len(each.value) for each in self.entries)) > SETTINGS_LENGTH_MAX:
            raise ValueError(
                f"cluster-wide settings can total at most {SETTINGS_LENGTH_MAX} characters, not {chars}"
            )

    @cached_property
    def encoded(self) -> bytes:
        """The CBOR encoding. Equal settings have the same encoding on every host."""
        return cbor2.dumps(to_plain(self))


NO_SETTINGS = ClusterSettings()
"""The settings of a cluster in which no setting has ever been set."""
