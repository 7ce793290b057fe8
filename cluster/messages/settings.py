"""The messages about cluster-wide settings."""

import attrs
from attrs.validators import instance_of

from pycluster.cluster.map.changes import Change
from pycluster.cluster.map.cluster_map import HostId
from pycluster.cluster.map.cluster_settings import ClusterSetting, ClusterSettings
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.cluster.messages.local import message_class
from pycluster.cluster.view import is_counter, is_hex_id
from pycluster.cluster.wire import LATER, wire_names


@message_class
@wire_names(request_id="number")
@attrs.frozen(kw_only=True)
class ChangeSettingsRequest:
    """Requests a change of the cluster-wide settings. The reply is :class:`RequestDone`."""

    wire_name = "ChangeCommon"

    request_id: int = attrs.field(validator=is_counter)
    change: ChangeSettings

    @property
    def changes(self) -> tuple[Change, ...]:
        """The requested cluster map changes."""
        return (self.change,)


@message_class
@attrs.frozen(kw_only=True)
class ValidateSettings:
    """A dry run: requests that a host check whether its nodes could apply this change."""

    wire_name = "TrySettings"

    host_id: HostId = attrs.field(validator=is_hex_id)
    change: ChangeSettings


@message_class
@wire_names(base_version="since")
@attrs.frozen(kw_only=True)
class AwaitSettings:
    """A long poll: the host replies when its nodes have applied settings newer than `base_version`, or on a
    timeout. With `wants_report`, the timeout is short and the reply has a `HostSettingsReport`.
    """

    wire_name = "AwaitSettings"

    host_id: HostId = attrs.field(validator=is_hex_id)
    base_version: int = attrs.field(validator=is_counter)
    wants_report: bool = attrs.field(default=False, metadata={LATER: True})


@attrs.frozen(kw_only=True)
class NodeSettingsReport:
    """The settings version that a node has applied (None if unknown), and why it lacks any settings."""

    node_id: str
    version: int | None
    problem: str


@attrs.frozen(kw_only=True)
class HostSettingsReport:
    """The settings version that a host's supervisor has applied (-1 if none), and why it cannot apply all."""

    version: int
    problem: str
    nodes: tuple[NodeSettingsReport, ...]


@message_class
@wire_names(is_unreachable="is_silent")
@attrs.frozen(kw_only=True)
class SettingsReply:
    """The reply to `ValidateSettings` and `AwaitSettings`. `problem` is empty on success.

    Attributes:
        is_unreachable: The host did not respond.
        is_failure: The error is operational and not due to an invalid change, or nodes have rejected settings
            that were already committed.
        losses: The harm that a valid change would do on the host, which the user must confirm.
        report: The reply to `wants_report`. None from a witness.
    """

    wire_name = "SettingsAnswer"

    problem: str = attrs.field(default="", validator=instance_of(str))
    is_unreachable: bool = attrs.field(default=False, metadata={LATER: True})
    is_failure: bool = attrs.field(default=False, metadata={LATER: True})
    losses: tuple[str, ...] = attrs.field(default=(), metadata={LATER: True})
    report: HostSettingsReport | None = attrs.field(default=None, metadata={LATER: True})


SettingsRequest = ValidateSettings | AwaitSettings


@message_class
@wire_names(request_id="number")
@attrs.frozen(kw_only=True)
class WatchSettings:
    """Subscribes the supervisor to the cluster-wide settings.

    The bus sends `SettingsUpdate` immediately and after every change, until the connection closes.
    """

    wire_name = "FollowSettings"

    request_id: int = attrs.field(validator=is_counter)


@message_class
@wire_names(settings="common")
@attrs.frozen(kw_only=True)
class SettingsUpdate:
    """The current cluster-wide settings."""

    wire_name = "SettingsNews"

    settings: ClusterSettings


@message_class
@wire_names(missed_change="is_late", has_fenced_replica="has_absent_copy")
@attrs.frozen(kw_only=True)
class UsersUpdate:
    """Changed cluster-wide ACL users. A node receives them before any view of a map that contains them.

    Attributes:
        dropped: The names of the users that the map has stopped listing since the previous update.
        horizon: In an update that has all users, such as the first of a connection: the version of the newest
            tombstone that the map has dropped. Otherwise 0.
        local_users: With a `horizon`, the names of the existing users that have no entry.
        missed_change: The host or the node was down or unreachable when the users changed.
        has_fenced_replica: Another node of the shard is on a fenced host, and so does not receive the change.
    """

    wire_name = "UserNews"

    users: tuple[ClusterSetting, ...]
    missed_change: bool = attrs.field(validator=instance_of(bool))
    has_fenced_replica: bool = attrs.field(default=False, validator=instance_of(bool))
    dropped: tuple[str, ...] = attrs.field(default=(), metadata={LATER: True})
    horizon: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})
    local_users: tuple[str, ...] = attrs.field(default=(), metadata={LATER: True})
