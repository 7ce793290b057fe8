"""Coordinates a node's shutdown with the cluster: either a replica is promoted, or the cluster waits for the
node to restart from its file.
"""

import json
import logging
from functools import partial
from math import inf
from pathlib import Path
from typing import Protocol

import trio

from pycluster.cluster.controller.switchover import SwitchoverOutcome
from pycluster.cluster.map.cluster_map import Incarnation
from pycluster.cluster.messages.incarnations import CleanShutdown, FinalPosition
from pycluster.node._engine import Engine
from pycluster.node.file_names import RESTART_FILE_NAME, SHUTDOWN_FILE_NAME
from pycluster.node.member.bus_link import BUS_DISCONNECTED_ERROR
from pycluster.node.persistence_default import persistence_default
from pycluster.runtime.lifecycle.shutdown_marker import is_cluster_shutdown
from pycluster.runtime.shard_kind import PersistenceDefault
from pycluster.shared_state.final_positions import save_final_position

log = logging.getLogger(__name__)

SUPERVISOR_LOCK_FILE = "supervisor.lock"
SWITCHOVER_TIMEOUT_S = 8.0
"""Timeout for a switchover request. The coordinator gives up sooner on its own if it has a quorum."""
PRIMARY_CHANGE_TIMEOUT_S = 5.0
"""Timeout for a change of primary that is already in progress."""
REPLICA_SYNC_TIMEOUT_S = 60.0
"""How long a stopping node keeps serving while a replica syncs, writes its AOF or builds its search
indexes. The supervisor's timeout is longer.
"""
CATCH_UP_TIMEOUT_S = 2.0
"""How long a replica may take to catch up after it has loaded its files."""
COORDINATOR_TIMEOUT_S = 5.0
"""How long a node with an up-to-date replica retries while its bus restarts or a coordinator is elected."""
_PATIENCE_S = {
    SwitchoverOutcome.INDEXING.value: REPLICA_SYNC_TIMEOUT_S,
    SwitchoverOutcome.OUTDATED_SETTINGS.value: 5.0,
    SwitchoverOutcome.INDEXING_STALLED.value: 0.0,
}
"""How long a stopping node waits for a replica that is not ready. After the node's exit, that replica would
be promoted anyway.
"""
REDIRECT_QUIET_S = 0.1
"""After a switchover, the node keeps running until it has redirected no command for this long."""
REDIRECT_TIMEOUT_S = 1.0
"""The limit of that wait, because some clients never update their slot table."""
SET_EXIT_TIMEOUT_S = 0.5
"""How long a replica waits to leave the in-sync set. Its bus may stop next, and writes would then wait for
the node timeout.
"""
RETRY_DELAY_S = 0.1
UNREADY_RETRY_DELAY_S = 0.5
"""Longer, because the coordinator maintains the in-sync set only between two switchovers."""
POLL_INTERVAL_S = 0.02
CLUSTER_STOP_POLLS_MAX = 15
"""How many times to poll for a full stop before concluding that no full stop is in progress."""


_UNREADY = (SwitchoverOutcome.INCOMPLETE_AOF.value, *_PATIENCE_S)
_PROGRESSING_ERRORS = (SwitchoverOutcome.LOADING.value, SwitchoverOutcome.REPLICA_DIFFERS.value, *_UNREADY)
_TRANSIENT_ERRORS = (SwitchoverOutcome.NO_REPLICA.value, *_PROGRESSING_ERRORS)
_COORDINATOR_DECISIONS = frozenset(
    outcome.value for outcome in SwitchoverOutcome if outcome is not SwitchoverOutcome.COORDINATOR_REPLACED
)
"""Any other error means that no coordinator has decided on the request."""


class Link(Protocol):
    """The connection to the bus. See ``BusLink``."""

    async def switch_over(self, *, promote_self: bool, needs_indexes: bool) -> str:
        """Request a switchover."""

    async def leave(self, exit_notice: CleanShutdown) -> None:
        """Send the exit notice and disconnect."""


class ShardState(Protocol):
    """The node's local copy of its shard's data. See ``ShardState``."""

    changed: trio.Event
    has_damaged_files: bool

    @property
    def is_settled(self) -> bool:
        """Whether the shard's primary is determined."""

    @property
    def is_awaited(self) -> bool:
        """Whether this node is a replica for which its primary's writes may wait."""

    def set_stopping(self, is_stopping: bool) -> None:
        """Report whether this replica is shutting down."""


class ShutdownCoordinator:
    """Coordinates a node's shutdown with its cluster.

    Args:
        engine: The node's engine.
        link: The node's connection to the bus.
        shard_state: The node's local copy of its shard's data.
        directory: The cluster directory.
        incarnation: This process.
    """

    def __init__(
        self, engine: Engine, link: Link, shard_state: ShardState, directory: Path, incarnation: Incarnation
    ) -> None:
        self._incarnation = incarnation
        self._engine = engine
        self._link = link
        self._shard_state = shard_state
        self._directory = directory

    @property
    def is_cluster_stopping(self) -> bool:
        """Whether the entire cluster is stopping, in which case only `save` determines what is persisted."""
        return is_cluster_shutdown(self._directory)

    @property
    def has_primary(self) -> bool:
        """Whether the shard's primary is determined."""
        return self._shard_state.is_settled

    @property
    def has_damaged_files(self) -> bool:
        """Whether the node lacks its data, because it could not load a file."""
        return self._shard_state.has_damaged_files

    @property
    def cache_file_name(self) -> str | None:
        """The file that a cache with the default persistence writes at every stop. None for other nodes."""
        return SHUTDOWN_FILE_NAME if persistence_default(self._engine) is PersistenceDefault.CACHE else None

    @property
    def restart_file_name(self) -> str | None:
        """The file for data that no other node has. The next incarnation loads this file. None means the
        regular RDB file.
        """
        try:
            record = json.loads((self._directory / SUPERVISOR_LOCK_FILE).read_bytes())
            return RESTART_FILE_NAME if RESTART_FILE_NAME in record["formats"] else None
        except OSError, ValueError, KeyError, TypeError:
            # No supervisor is running. Assume that whatever starts the node later runs this version.
            return RESTART_FILE_NAME

    async def switch_over(self, *, wait_for_sync: bool) -> str:
        """Switch over to a replica. Return an error message, or an empty string on success.

        With ``wait_for_sync``, the node keeps serving while a replica syncs and becomes ready.
        Writes pause once the replica has nearly caught up. After a switchover, this method waits for clients
        to move to the new primary.
        """
        began_s, last_progress_s, is_waiting = trio.current_time(), -inf, False
        needs_indexes = wait_for_sync
        try:
            while True:
                problem = await self._try_switchover(needs_indexes=needs_indexes)
                if not problem:
                    break
                now_s = trio.current_time()
                if needs_indexes and now_s >= began_s + _PATIENCE_S.get(problem, inf):
                    log.warning("switching over although %s", problem)
                    needs_indexes = False
                    continue
                if problem in _PROGRESSING_ERRORS or (
                    problem == SwitchoverOutcome.NO_REPLICA.value and self._is_sending_full_sync
                ):
                    last_progress_s = now_s
                elif self._has_up_to_date_replica:
                    # The coordinator may be unavailable.
                    last_progress_s = max(last_progress_s, began_s)
                period_s = self._retry_period_s(problem, wait_for_sync=wait_for_sync)
                deadline_s = min(last_progress_s + period_s, began_s + REPLICA_SYNC_TIMEOUT_S)
                if now_s >= deadline_s or self.is_cluster_stopping:
                    return problem
                if not is_waiting and problem in _TRANSIENT_ERRORS:
                    is_waiting = True
                    log.info(
                        "still serving while a replica syncs, for at most %.0f s", REPLICA_SYNC_TIMEOUT_S
                    )
                    # Show in INFO what the shutdown is waiting for.
                    self._engine.set_failover_state("waiting-for-sync")
                await trio.sleep(UNREADY_RETRY_DELAY_S if problem in _UNREADY else RETRY_DELAY_S)
                await self.wait_for_stable_primary()
                if self.has_primary and self._engine.replication()["role"] != "primary":
                    break  # the switchover was committed, but its reply was lost
        finally:
            if is_waiting:
                self._engine.set_failover_state("no-failover")
        await self._wait_until_redirects_end()
        return ""

    def _retry_period_s(self, problem: str, *, wait_for_sync: bool) -> float:
        """Return how long to retry a failed switchover, counted from the replica's last progress."""
        if problem not in _COORDINATOR_DECISIONS:
            return COORDINATOR_TIMEOUT_S
        return CATCH_UP_TIMEOUT_S if wait_for_sync and problem in _TRANSIENT_ERRORS else 0

    async def _wait_until_redirects_end(self) -> None:
        """Keep redirecting clients that have a stale slot table. If a command arrived while the node closed
        its connections, the client could not tell whether that command had run.
        """
        previous = self._moved_stats()
        with trio.move_on_after(REDIRECT_TIMEOUT_S):
            while not self.is_cluster_stopping:
                await trio.sleep(REDIRECT_QUIET_S)
                if previous == (previous := self._moved_stats()):
                    return

    def _moved_stats(self) -> str | None:
        return self._engine.info("errorstats").get("errorstat_MOVED")

    @property
    def _is_sending_full_sync(self) -> bool:
        """Whether a replica is receiving a full sync from this node."""
        return any(replica["state"] != "online" for replica in self._engine.replication()["replicas"])

    @property
    def _has_up_to_date_replica(self) -> bool:
        """Whether this node has a connected replica and regards one of its replicas as up to date."""
        replication = self._engine.replication()
        return bool(replication["replicas"] and replication["counting"])

    async def _try_switchover(self, *, needs_indexes: bool) -> str:
        """Try one switchover to a replica that has nearly caught up. The result is as for
        :meth:`switch_over`.
        """
        problem = "the switchover request timed out"
        with trio.move_on_after(SWITCHOVER_TIMEOUT_S):
            problem = await self._link.switch_over(promote_self=False, needs_indexes=needs_indexes)
        if problem == BUS_DISCONNECTED_ERROR:
            # In a full stop, the bus may have received its signal before the stop is visible here.
            for _ in range(CLUSTER_STOP_POLLS_MAX):
                if self.is_cluster_stopping:
                    break
                await trio.sleep(POLL_INTERVAL_S)
        else:
            await self.wait_for_stable_primary()
        return problem

    async def leave_in_sync_set(self) -> None:
        """Report that this replica is stopping, and wait briefly until its primary no longer waits for it."""
        self._shard_state.set_stopping(True)
        with trio.move_on_after(SET_EXIT_TIMEOUT_S):
            while self._shard_state.is_awaited:
                await self._shard_state.changed.wait()

    def cancel_stop(self) -> None:
        """Let this node join the in-sync set again."""
        self._shard_state.set_stopping(False)

    async def wait_for_stable_primary(self) -> None:
        """Wait for any change of primary in progress to finish."""
        with trio.move_on_after(PRIMARY_CHANGE_TIMEOUT_S):
            while not (self._shard_state.is_settled or self.is_cluster_stopping):
                changed = self._shard_state.changed
                with trio.move_on_after(POLL_INTERVAL_S):
                    await changed.wait()

    async def leave(self, *, offset: int, is_persisted: bool) -> None:
        """Report this incarnation's final offset to the bus, and whether its files hold all of its data.

        The node can no longer be promoted afterwards.
        """
        if is_persisted:
            _, replication_id, *_ = self._engine.replication()["place"]
            position = FinalPosition(
                incarnation=self._incarnation,
                replication_id=replication_id,
                offset=offset,
                up_to_date_offset=offset,
                is_persisted=True,
            )
            await trio.to_thread.run_sync(
                partial(save_final_position, self._directory, position, is_full_stop=self.is_cluster_stopping)
            )
        await self._link.leave(CleanShutdown(offset=offset, is_persisted=is_persisted))
