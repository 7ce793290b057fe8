"""Handles queries addressed to a specific host, forwarding them if that host is remote."""

import logging
from collections.abc import Awaitable, Callable
from pathlib import Path

import trio

from pycluster.bus.peers.handshake import PeerError
from pycluster.bus.peers.stream import PeerStream, reason_of
from pycluster.bus.requests.findings_handler import query_supervisor_findings
from pycluster.bus.requests.forwarding import RequestOrigin
from pycluster.bus.requests.host_restart import HostRestarter
from pycluster.bus.requests.settings_handler import query_supervisor_settings
from pycluster.bus.requests.user_updates import ValidatedChanges
from pycluster.cluster.map.cluster_map import HostId
from pycluster.cluster.messages.findings import FindingsReply, FindingsRequest
from pycluster.cluster.messages.host_requests import (
    HistoryReply,
    HistoryRequest,
    HostRequest,
    ReachabilityReply,
    ReachabilityRequest,
    RestartHost,
    RestartStatus,
    RestartStatusRequest,
)
from pycluster.cluster.messages.local import MessageError, decode, encode
from pycluster.cluster.messages.settings import SettingsReply, SettingsRequest, ValidateSettings
from pycluster.runtime import clock
from pycluster.runtime.frames import FrameError
from pycluster.shared_state.history import HISTORY_FILE_NAME, is_replicated_line, read_recent_history_lines
from pycluster.shared_state.restarts import RESTARTS_FILE_NAME

log = logging.getLogger(__name__)

_NO_REPLY_ERROR = (
    "either its bus has just exited, or it runs an older version that does not support this request"
)
REPLY_TIMEOUT_S = 5.0
"""Timeout for the connection to another host, and again for its reply."""
HISTORY_BYTES_MAX = 4 * 1024 * 1024
"""Limits a history reply, so that it fits in one frame."""


class HostQueryHandler:
    """Handles host-specific queries for one bus.

    Args:
        host_id: This host's id.
        directory: The local cluster directory.
        wait_for_history: Waits until all committed changes of primary are in the history file.
        probe_nodes: Checks which nodes this host reaches.
        has_supervisor: Whether a supervisor manages nodes on this host. A witness has none.
        get_state_write_ms: Returns this host's `Delays.state_write_ms`.
    """

    def __init__(
        self,
        host_id: HostId,
        directory: Path,
        wait_for_history: Callable[[], Awaitable[None]],
        probe_nodes: Callable[[ReachabilityRequest], Awaitable[ReachabilityReply]],
        *,
        has_supervisor: bool = True,
        get_state_write_ms: Callable[[], int] = lambda: 0,
    ) -> None:
        self._wait_for_history = wait_for_history
        self._probe_nodes = probe_nodes
        self._host_id = host_id
        self._directory = directory
        self._has_supervisor = has_supervisor
        self._get_state_write_ms = get_state_write_ms
        self._restarter = HostRestarter(directory)
        self.validated_changes = ValidatedChanges()

    async def handle(
        self, query: HostRequest, connect: Callable[[HostId], Awaitable[PeerStream]] | None
    ) -> object:
        """Return the reply from the host that the query is addressed to.

        ``connect`` connects to another host. If it is None, the query is not forwarded.
        """
        if query.host_id == self._host_id:
            if isinstance(query, FindingsRequest):
                if not self._has_supervisor:
                    # Other hosts report their delays with the gossip about their nodes.
                    return FindingsReply(state_write_ms=self._get_state_write_ms())
                return await query_supervisor_findings(self._directory)
            if isinstance(query, ReachabilityRequest):
                return await self._probe_nodes(query)
            if isinstance(query, ValidateSettings):
                self.validated_changes.record(query.change, now_ms=clock.boottime_ms())
            if isinstance(query, SettingsRequest):
                can_query_supervisor = self._has_supervisor
                return (
                    await query_supervisor_settings(self._directory, query)
                    if can_query_supervisor
                    else SettingsReply()
                )
            if isinstance(query, HistoryRequest) and query.waits_for_pending:
                await self._wait_for_history()
            try:
                return await trio.to_thread.run_sync(self._handle_locally, query)
            except OSError as exc:
                return _error_reply(query, str(exc))
        if connect is None:
            return _error_reply(query, "the query was addressed to a different host")
        try:
            with trio.fail_after(REPLY_TIMEOUT_S) as timeout:
                async with await connect(query.host_id) as stream:
                    # The peer may wait for nearly the full timeout, so the handshakes must not count.
                    timeout.deadline = trio.current_time() + REPLY_TIMEOUT_S
                    await stream.send(encode(RequestOrigin()))
                    await stream.send(encode(query))
                    frame = await stream.receive()
            return _error_reply(query, _NO_REPLY_ERROR) if frame is None else decode(frame)
        except (PeerError, FrameError, MessageError, OSError, trio.BrokenResourceError) as exc:
            return _error_reply(query, reason_of(exc), is_silent=True)
        except trio.TooSlowError:
            return _error_reply(query, "the request timed out", is_silent=True)

    def _handle_locally(
        self, query: HistoryRequest | RestartHost | RestartStatusRequest
    ) -> HistoryReply | RestartStatus:
        """Handle a query addressed to this host. Blocks. Raises `OSError`."""
        match query:
            case HistoryRequest():
                return HistoryReply(lines=tuple(self._read_history(query)))
            case RestartHost():
                log.info("restarting this host at the request of another host")
                return self._restarter.begin()
            case RestartStatusRequest():
                return self._restarter.state()

    def _read_history(self, query: HistoryRequest) -> list[str]:
        bytes_max = min(query.bytes_max, HISTORY_BYTES_MAX)
        lines = read_recent_history_lines(self._directory / HISTORY_FILE_NAME, bytes_max)
        if not query.with_replicated:
            lines = [line for line in lines if not is_replicated_line(line)]
        if query.with_restarts:
            lines += read_recent_history_lines(self._directory / RESTARTS_FILE_NAME, bytes_max)
        return lines


def _error_reply(
    query: HostRequest, problem: str, *, is_silent: bool = False
) -> FindingsReply | HistoryReply | ReachabilityReply | RestartStatus | SettingsReply:
    if isinstance(query, ReachabilityRequest):
        return ReachabilityReply()
    if isinstance(query, FindingsRequest):
        return FindingsReply(problem=problem, is_unreachable=is_silent)
    if isinstance(query, SettingsRequest):
        return SettingsReply(problem=problem, is_unreachable=is_silent)
    if isinstance(query, HistoryRequest):
        return HistoryReply(problem=problem)
    return RestartStatus(problem=problem)
