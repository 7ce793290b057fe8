"""The messages about settings that all nodes of a cluster have in common."""

import attrs
from attrs.validators import instance_of

from pycluster.cluster.charter.changes import Change
from pycluster.cluster.charter.charter import HostId
from pycluster.cluster.charter.common_settings import CommonSetting, CommonSettings
from pycluster.cluster.charter.setting_changes import ChangeSettings
from pycluster.cluster.messages.local import VERSION_WITH_SETTINGS, message_class
from pycluster.cluster.view import is_counter, is_hex_id
from pycluster.cluster.wire import LATER


@message_class
@attrs.frozen(kw_only=True)
class ChangeCommon:
    """Asks for a change of the settings that all nodes have; :class:`RequestEnded` says what came of it."""

    number: int = attrs.field(validator=is_counter)
    change: ChangeSettings

    @property
    def changes(self) -> tuple[Change, ...]:
        """The changes of the charter that were asked for."""
        return (self.change,)

    @property
    def protocol_version(self) -> int:
        """An earlier bus could only lose the settings."""
        return VERSION_WITH_SETTINGS


@message_class
@attrs.frozen(kw_only=True)
class TrySettings:
    """Asks a host whether its nodes could follow this change; nothing changes yet."""

    host_id: HostId = attrs.field(validator=is_hex_id)
    change: ChangeSettings


@message_class
@attrs.frozen(kw_only=True)
class AwaitSettings:
    """Asks a host to answer when its nodes have later settings than those of this version, or it has waited
    for long."""

    host_id: HostId = attrs.field(validator=is_hex_id)
    since: int = attrs.field(validator=is_counter)


@message_class
@attrs.frozen(kw_only=True)
class SettingsAnswer:
    """The answer to TrySettings and AwaitSettings: what is in the way or has gone wrong, if anything.

    ``is_silent``: the host does not answer. ``is_failure``: the change itself is not what is wrong, or nodes
    refuse what was agreed on.
    """

    problem: str = attrs.field(default="", validator=instance_of(str))
    is_silent: bool = attrs.field(default=False, metadata={LATER: True})
    is_failure: bool = attrs.field(default=False, metadata={LATER: True})


SettingsQuestion = TrySettings | AwaitSettings


@message_class
@attrs.frozen(kw_only=True)
class FollowSettings:
    """The supervisor wants to hear of the settings that all nodes have: SettingsNews follows now, and after
    each change, until the connection ends."""

    number: int = attrs.field(validator=is_counter)


@message_class
@attrs.frozen(kw_only=True)
class SettingsNews:
    """The settings that all nodes have from now on."""

    common: CommonSettings


@message_class
@attrs.frozen(kw_only=True)
class UserNews:
    """The users among these settings, which a node is sent before any view of a charter that has them.

    ``is_late``: the host was not there when they changed, or the node was not. ``has_absent_copy``: a node
    of the same shard is on a host that is out, and so does not hear of them.
    """

    users: tuple[CommonSetting, ...]
    is_late: bool = attrs.field(validator=instance_of(bool))
    has_absent_copy: bool = attrs.field(default=False, validator=instance_of(bool))
