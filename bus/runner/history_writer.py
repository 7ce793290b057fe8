"""Appends the committed failover records to this host's history file.

The cluster map's failover log retains the recent records, so they are already durable in `bus.state`. The
history file needs an fsync only before the log drops a record. At startup, the bus appends any logged records
that are missing from the file.
"""

import logging
from collections.abc import Mapping
from pathlib import Path

import attrs
import trio

from pycluster.bus.runner.watched_process import WatchedProcess
from pycluster.cluster.history.loss import may_have_lost_writes
from pycluster.cluster.history.record import (
    FailoverRecord,
    Observation,
    logged_records,
    to_json_line,
    with_commit_time,
)
from pycluster.cluster.host import Host
from pycluster.cluster.map.cluster_map import ClusterMap, Incarnation
from pycluster.cluster.map.primary_change import PrimaryChange
from pycluster.cluster.view import NodeId
from pycluster.runtime import clock
from pycluster.shared_state.final_positions import load_final_position
from pycluster.shared_state.history import (
    HISTORY_FILE_NAME,
    HistoryFile,
    parse_failover_records,
    read_recent_history_lines,
)
from pycluster.shared_state.history_text import describe_failover
from pycluster.shared_state.migrations.history_side_files import migrate_side_files

log = logging.getLogger(__name__)

FIRST_WRITE_TIMEOUT_MS = 1_000
FIRST_WRITE_POLL_S = 0.005
"""The timeout and the polling interval for detecting a new primary's first write."""
COLD_START_POLL_S = 0.05
"""The polling interval after a shard starts, when there is no outage to measure and usually no write."""
REPLICATED_DELAY_S = 0.05
"""The delay before writing another coordinator's record, which leaves the CPU to the failover."""
WRITE_WAIT_S_MAX = 4.0
"""How long a query waits for pending records. After that, its sender takes them from the failover log."""
TAIL_MARGIN_BYTES = 256 * 1024
"""At startup, the bus reads the file's tail to find the records already written. This margin is added to the
estimated size of those records.
"""


class HistoryWriter:
    """Adds this host's observations to new failover records, and writes committed records to the file.

    Args:
        host: The state machine.
        directory: The cluster directory.
        processes: The running local node processes.
    """

    def __init__(self, host: Host, directory: Path, processes: Mapping[Incarnation, WatchedProcess]) -> None:
        self._host = host
        self._recorder = host.failovers
        self._directory = directory
        self._processes = processes
        self._file = HistoryFile(directory / HISTORY_FILE_NAME)
        self._write_lock = trio.Lock()
        self._exits: dict[NodeId, tuple[Incarnation, Observation]] = {}
        self._pending: dict[trio.Event, FailoverRecord] = {}
        """The unwritten records. Each key is an event that is set once its record is written."""
        self._unsynced = [*logged_records(host.cluster_map, host.host_id)]
        """The records that may not have been fsynced to the history file."""
        self._recorder.observe = self._observe
        migrate_side_files(directory, host.cluster_map)
        tail_bytes = TAIL_MARGIN_BYTES + 2 * sum(len(to_json_line(each)) for each in self._unsynced)
        try:
            lines = read_recent_history_lines(self._file.path, tail_bytes)
        except OSError as exc:
            log.error("cannot read %s, so it may get duplicate records: %s", self._file.path, exc)
        else:
            self._recorder.skip_written(parse_failover_records(lines))

    def handle_exit(self, incarnation: Incarnation, watched: WatchedProcess) -> None:
        """Remember how a process has exited, for the record of its failover."""
        heartbeat = watched.read_heartbeat()
        command = "" if heartbeat is None else heartbeat.running_command
        observed = Observation(exit_reason="hung" if watched.is_hung else "exited", command=command)
        members = self._host.cluster_map.members_by_id
        self._exits = {node_id: each for node_id, each in self._exits.items() if node_id in members}
        self._exits[incarnation.node_id] = incarnation, observed

    def write_committed(self, tasks: trio.Nursery) -> None:
        """Log the newly committed records, and start writing them."""
        for each in self._recorder.take_committed():
            record = each.record
            if each.change is not None:
                record = with_commit_time(record, clock.boottime_ms() - each.change.began_ms)
            if not record.is_replicated:
                level = logging.WARNING if may_have_lost_writes(record) else logging.INFO
                log.log(level, "new primary of %s", describe_failover(record))
            self._unsynced.append(record)
            self._pending[written := trio.Event()] = record
            if record.seq:
                tasks.start_soon(self._write_later, written, each.change)
            else:
                # The map has no failover log. Write at once, or a crash of the bus would lose the record.
                tasks.start_soon(self._write, written)

    async def wait_until_written(self) -> None:
        """Wait until the file has every record that has been committed so far, unless the disk stalls."""
        with trio.move_on_after(WRITE_WAIT_S_MAX):
            for written in tuple(self._pending):
                await written.wait()

    async def prepare_save(self, cluster_map: ClusterMap) -> None:
        """Fsync the history file if saving `cluster_map` would drop an unsynced record from the log."""
        kept = cluster_map.failover_log

        def is_dropped(record: FailoverRecord) -> bool:
            is_kept = record.log_id == kept.log_id and record.seq >= kept.first_seq
            return record.map_version <= cluster_map.version and not is_kept

        if not any(map(is_dropped, self._unsynced)):
            return
        for written, record in tuple(self._pending.items()):
            if is_dropped(record):
                await self._write(written)
        self._unsynced = [*self._pending.values()]
        await trio.to_thread.run_sync(self._file.sync)

    def _observe(self, change: PrimaryChange) -> Observation:
        observed, lost_bytes = Observation(), None
        if (old := change.old_primary) is not None:
            exited, details = self._exits.get(old.node_id, (None, observed))
            observed = details if exited == old else observed
            offset = change.offsets.get(change.new_primary.node_id)
            if change.lost_bytes is None and offset is not None:
                end = load_final_position(self._directory, old.node_id, is_full_stop=True)
                lost_bytes = None if end is None or end.incarnation != old else max(end.offset - offset, 0)
        return attrs.evolve(observed, unix_ms=clock.unix_ms(), lost_bytes=lost_bytes)

    async def _write_later(self, written: trio.Event, change: PrimaryChange | None) -> None:
        first_write_ms = None
        try:
            if change is None:
                await trio.sleep(REPLICATED_DELAY_S)
            else:
                first_write_ms = await self._first_write_ms(change)
        finally:
            # Also write when the bus stops, because the map's log keeps only the latest records.
            await self._write(written, first_write_ms)

    async def _write(self, written: trio.Event, first_write_ms: int | None = None) -> None:
        """Append a pending record, even if cancelled. The lock limits a stall to one thread of the pool."""
        with trio.CancelScope(shield=True):
            async with self._write_lock:
                if (record := self._pending.get(written)) is not None:
                    record = attrs.evolve(record, first_write_ms=first_write_ms)
                    await trio.to_thread.run_sync(self._file.append, record)
                    del self._pending[written]
                    written.set()

    async def _first_write_ms(self, change: PrimaryChange) -> int | None:
        """Return the time from the start of a change to the new primary's first write, or None if there is no
        write within a second.
        """
        watched = self._processes.get(change.new_primary)
        initial = None if watched is None else watched.read_heartbeat()
        end_ms = clock.boottime_ms() + FIRST_WRITE_TIMEOUT_MS
        while watched is not None and initial is not None and clock.boottime_ms() < end_ms:
            heartbeat = watched.read_heartbeat()
            if heartbeat is not None and heartbeat.replication_offset > initial.replication_offset:
                return clock.boottime_ms() - change.began_ms
            await trio.sleep(COLD_START_POLL_S if change.is_cold_start else FIRST_WRITE_POLL_S)
        return None
