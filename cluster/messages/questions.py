"""Command-line requests that are addressed to a specific host. The local bus forwards them to that host."""

import attrs
from attrs.validators import instance_of

from pycluster.cluster.charter.charter import HostId
from pycluster.cluster.messages.local import message_class
from pycluster.cluster.messages.settings import SettingsQuestion
from pycluster.cluster.view import is_counter, is_hex_id
from pycluster.cluster.wire import LATER


@message_class
@attrs.frozen(kw_only=True)
class HistoryQuestion:
    """Requests the failover history that a host has recorded, limited to the last `bytes_max` bytes.

    If `with_restarts` is set, the lines about process restarts are appended.
    """

    wire_name = "HistoryQuestion"

    host_id: HostId = attrs.field(validator=is_hex_id)
    bytes_max: int = attrs.field(validator=is_counter)
    with_restarts: bool = attrs.field(default=False, metadata={LATER: True})


@message_class
@attrs.frozen(kw_only=True)
class HistoryAnswer:
    """The reply to `HistoryQuestion`: the last lines of the host's `history.jsonl`, or an error."""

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
class RestartQuestion:
    """Requests the progress of a host's rolling restart."""

    wire_name = "RestartQuestion"

    host_id: HostId = attrs.field(validator=is_hex_id)


@message_class
@attrs.frozen(kw_only=True)
class HostRestart:
    """The reply to `RestartHost` and `RestartQuestion`: the steps done so far, and whether the restart has
    finished.

    `problem` explains why the restart was aborted, or why the host is not responding, which may be temporary.
    """

    wire_name = "HostRestart"

    lines: tuple[str, ...] = ()
    is_over: bool = False
    problem: str = attrs.field(default="", validator=instance_of(str))


@message_class
@attrs.frozen(kw_only=True)
class GiveWay:
    """Requests that a bus without a supervisor `exec` another program. The reply is `RequestEnded`.

    Attributes:
        words: The interpreter and its arguments.
        search_path: The module search path to try first. If empty, only the default path is used.
    """

    wire_name = "GiveWay"

    words: tuple[str, ...]
    search_path: str = attrs.field(default="", validator=instance_of(str))


HostQuestion = HistoryQuestion | RestartHost | RestartQuestion | SettingsQuestion
