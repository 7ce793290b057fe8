"""``CLUSTER MIGRATESLOTS`` and related commands, for live migration of slots and their data.

The reply is sent once the migration has started, and GETSLOTMIGRATIONS reports the progress. As in Valkey,
the source node tracks its migrations in memory and loses the list when it exits.
"""

from collections import deque
from collections.abc import Awaitable, Callable

import attrs
import trio

from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.messages.requests import TransferProgress
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import NodeId, Role
from pycluster.node.commands.cluster import ClusterState
from pycluster.node.commands.handling import CommandCall, HandlerTable
from pycluster.node.commands.slot_arguments import parse_migrations
from pycluster.node.replies import OK, CommandError, CommandReply
from pycluster.runtime import clock

JOBS_MAX = 1_000
"""Maximum number of tracked migrations, whether running or finished."""

TransferSlots = Callable[[tuple[Transfer, ...], Callable[[TransferProgress], None]], Awaitable[str]]
"""See ``BusLink.transfer_slots``."""


@attrs.define(kw_only=True, eq=False)
class MigrationJob:
    """One slot migration. ``state`` uses Valkey's state names, and ``message`` holds the error if it
    failed.
    """

    name: str
    slots: tuple[SlotRange, ...]
    source: NodeId
    target: NodeId
    transfer: Transfer
    created_s: int
    updated_s: int
    state: str = "connecting"
    message: str = ""
    scope: trio.CancelScope = attrs.field(factory=trio.CancelScope)

    @property
    def is_finished(self) -> bool:
        """Whether the migration has succeeded, failed or been cancelled."""
        return self.state in ("success", "failed", "cancelled")

    def set_state(self, state: str, message: str = "") -> None:
        """Set the state and, if it changed, the update time."""
        if (state, message) != (self.state, self.message):
            self.state, self.message, self.updated_s = state, message, clock.unix_ms() // 1_000

    def to_reply(self) -> dict[str, str | int]:
        """Return this job's entry in the GETSLOTMIGRATIONS reply."""
        return {
            "name": self.name,
            "operation": "EXPORT",
            "slot_ranges": " ".join(f"{slots.start}-{slots.end}" for slots in self.slots),
            "target_node": self.target,
            "source_node": self.source,
            "create_time": self.created_s,
            "last_update_time": self.updated_s,
            "last_ack_time": self.updated_s,
            "state": self.state,
            "message": self.message,
            "cow_size": 0,
            "remaining_repl_size": 0,
        }


class MigrationCommands:
    """Handles the slot migration commands, and runs the migrations while :meth:`run` is running."""

    def __init__(self, cluster_state: Callable[[], ClusterState], transfer: TransferSlots) -> None:
        self._cluster_state = cluster_state
        self._transfer = transfer
        self._jobs: deque[MigrationJob] = deque()
        self._tasks: trio.Nursery | None = None

    def table(self) -> HandlerTable:
        """Return the handlers by command name."""
        return {
            "CLUSTER MIGRATESLOTS": self.migrate_slots,
            "CLUSTER GETSLOTMIGRATIONS": self.get_slot_migrations,
            "CLUSTER CANCELSLOTMIGRATIONS": self.cancel,
        }

    async def run(self) -> None:
        """Run migrations until cancelled."""
        async with trio.open_nursery() as self._tasks:
            await trio.sleep_forever()

    def migrate_slots(self, call: CommandCall) -> CommandReply:
        """``CLUSTER MIGRATESLOTS SLOTSRANGE first last [first last ...] NODE node-id [SLOTSRANGE ...]``"""
        replies = self._cluster_state().replies
        me = replies.me
        if me.role is not Role.PRIMARY:
            raise CommandError("ERR Slot migration can only be used on primary nodes.")
        for is_import, verb in ((True, "imported"), (False, "migrated")):
            if any(each.is_import is is_import for each in me.open_slots):
                raise CommandError(f"ERR Slots are being manually {verb}")
        requested = parse_migrations(call.arguments, replies.view, me)
        in_progress = {
            slot for job in self._jobs if not job.is_finished for slots in job.slots for slot in slots
        }
        for migration in requested:
            for slot in (slot for slots in migration.slots for slot in slots):
                if slot in in_progress:
                    raise CommandError(f"ERR I am already migrating slot {slot}.")
        self._prune_finished(len(requested))
        if self._tasks is None or len(self._jobs) + len(requested) > JOBS_MAX:
            raise CommandError("ERR too many slot migrations are in progress")
        now_s = clock.unix_ms() // 1_000
        for migration in requested:
            job = MigrationJob(
                name=clock.new_node_id(),
                slots=migration.slots,
                source=me.node_id,
                target=migration.target.node_id,
                transfer=Transfer(
                    source=me.shard_id, target=migration.target.shard_id, slots=migration.slots
                ),
                created_s=now_s,
                updated_s=now_s,
            )
            self._jobs.appendleft(job)
            self._tasks.start_soon(self._run_job, job)
        return OK

    def get_slot_migrations(self, _call: CommandCall) -> CommandReply:
        """``CLUSTER GETSLOTMIGRATIONS``: list migrations, newest first."""
        return [job.to_reply() for job in self._jobs]

    def cancel(self, _call: CommandCall) -> CommandReply:
        """``CLUSTER CANCELSLOTMIGRATIONS``"""
        in_progress = [job for job in self._jobs if not job.is_finished]
        if not in_progress:
            raise CommandError("ERR No migrations ongoing")
        for job in in_progress:
            job.scope.cancel()
            job.set_state("cancelled")
        return OK

    async def _run_job(self, job: MigrationJob) -> None:
        def on_progress(progress: TransferProgress) -> None:
            (state,) = progress.states
            if not job.is_finished and state.keys_total:
                job.set_state("snapshotting" if state.keys_sent < state.keys_total else "replicating")

        with job.scope:
            problem = await self._transfer((job.transfer,), on_progress)
            job.set_state("failed" if problem else "success", problem)

    def _prune_finished(self, needed_count: int) -> None:
        """Drop the oldest finished migrations until `needed_count` new migrations fit."""
        while self._jobs and self._jobs[-1].is_finished and len(self._jobs) + needed_count > JOBS_MAX:
            self._jobs.pop()
