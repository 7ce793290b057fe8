"""Command-line requests that are addressed to a specific host. The local bus forwards them to that host."""

import attrs
from attrs.validators import instance_of

from pycluster.cluster.map.cluster_map import HostId
from pycluster.cluster.messages.findings import FindingsRequest
from pycluster.cluster.messages.local import message_class
from pycluster.cluster.messages.settings import SettingsRequest
from pycluster.cluster.view import NodeId, is_counter, is_hex_id
from pycluster.cluster.wire import LATER, wire_names


@message_class
@attrs.frozen(kw_only=True)
class HistoryRequest:
    """Requests the failover history that a host has recorded, limited to the last `bytes_max` bytes.

    If `with_restarts` is set, the lines about process restarts are appended. With `waits_for_pending`, the
    host first finishes the records of recent changes, which takes up to a second. `with_replicated` adds the
    records of the changes that other hosts have coordinated.
    """

    wire_name = "HistoryQuestion"

    host_id: HostId = attrs.field(validator=is_hex_id)
    bytes_max: int = attrs.field(validator=is_counter)
    with_restarts: bool = attrs.field(default=False, metadata={LATER: True})
    waits_for_pending: bool = attrs.field(default=False, metadata={LATER: True})
    with_replicated: bool = attrs.field(default=False, metadata={LATER: True})


@message_class
@attrs.frozen(kw_only=True)
class HistoryReply:
    """The reply to `HistoryRequest`: the last lines of the host's `history.jsonl`, or an error."""

    wire_name = "HistoryAnswer"

    lines: tuple[str, ...] = ()
    problem: str = attrs.field(default="", validator=instance_of(str))


@message_class
@attrs.frozen(kw_only=True)
class RestartHost:
    """Requests a rolling restart of a host's processes, using the version installed on that host.

    If a rolling restart is already in progress, the request joins it.
    """

    wire_name = "RestartHost"

    host_id: HostId = attrs.field(validator=is_hex_id)


@message_class
@attrs.frozen(kw_only=True)
class RestartStatusRequest:
    """Requests the progress of a host's rolling restart."""

    wire_name = "RestartQuestion"

    host_id: HostId = attrs.field(validator=is_hex_id)


@message_class
@wire_names(is_done="is_over")
@attrs.frozen(kw_only=True)
class RestartStatus:
    """The reply to `RestartHost` and `RestartStatusRequest`: the steps done so far, and whether the restart
    has finished.

    `problem` explains why the restart was aborted, or why the host is not responding, which may be temporary.
    """

    wire_name = "HostRestart"

    lines: tuple[str, ...] = ()
    is_done: bool = False
    problem: str = attrs.field(default="", validator=instance_of(str))


@message_class
@attrs.frozen(kw_only=True)
class ExecRequest:
    """Requests that a bus without a supervisor `exec` another program. The reply is `RequestDone`.

    Attributes:
        words: The interpreter and its arguments.
        search_path: The module search path to try first. If empty, only the default path is used.
    """

    wire_name = "GiveWay"

    words: tuple[str, ...]
    search_path: str = attrs.field(default="", validator=instance_of(str))


@message_class
@attrs.frozen(kw_only=True)
class ReachabilityRequest:
    """Requests that a host probe these nodes."""

    wire_name = "ReachabilityRequest"

    host_id: HostId = attrs.field(validator=is_hex_id)
    node_ids: tuple[NodeId, ...]


@message_class
@attrs.frozen(kw_only=True)
class ReachabilityReply:
    """The nodes of a `ReachabilityRequest` that the host reaches; none if the host did not reply."""

    wire_name = "ReachabilityReply"

    node_ids: tuple[NodeId, ...] = ()


HostRequest = (
    FindingsRequest
    | HistoryRequest
    | ReachabilityRequest
    | RestartHost
    | RestartStatusRequest
    | SettingsRequest
)
