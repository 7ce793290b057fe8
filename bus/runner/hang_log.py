"""Records hung nodes for the event lists of the console, `top` and `history --follow`."""

from collections.abc import Iterable
from pathlib import Path

from pycluster.cluster.controller.node_health import LocalNodeState
from pycluster.cluster.map.cluster_map import ClusterMap, Incarnation
from pycluster.cluster.view import Health, NodeId
from pycluster.runtime import clock
from pycluster.shared_state.history import BackgroundHistoryFile
from pycluster.shared_state.restarts import KILLED, RESTARTS_FILE_NAME, RESUMED, SPARED, HangRecord


class HangLog:
    """Appends a line to ``restarts.jsonl`` when a hung node is killed, is left running or resumes."""

    def __init__(self, directory: Path) -> None:
        self._file = BackgroundHistoryFile(directory / RESTARTS_FILE_NAME)
        self._spared: dict[NodeId, Incarnation | None] = {}

    def record_kill(self, node_id: NodeId, cluster_map: ClusterMap, *, unix_ms: int) -> None:
        """Record that the bus killed a hung node at `unix_ms`."""
        self._append(node_id, cluster_map, KILLED, unix_ms)

    def record_left_running(self, lives: Iterable[LocalNodeState], cluster_map: ClusterMap) -> None:
        """Record the hung nodes that were left running or have resumed since the previous call."""
        for life in lives:
            if life.is_spared and life.node_id not in self._spared:
                self._spared[life.node_id] = life.incarnation
                self._append(life.node_id, cluster_map, SPARED, clock.unix_ms())
            elif not life.is_spared and life.node_id in self._spared:
                incarnation = self._spared.pop(life.node_id)
                if life.incarnation == incarnation and life.health is Health.ONLINE:
                    self._append(life.node_id, cluster_map, RESUMED, clock.unix_ms())

    def _append(self, node_id: NodeId, cluster_map: ClusterMap, outcome: str, unix_ms: int) -> None:
        member = cluster_map.members_by_id.get(node_id)
        name = node_id[:8] if member is None else member.name
        self._file.append(HangRecord(unix_ms=unix_ms, process=name, outcome=outcome))
