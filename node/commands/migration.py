"""``CLUSTER MIGRATESLOTS`` and related commands, for live migration of slots and their data.

The reply is sent once the migration has started, and GETSLOTMIGRATIONS reports the progress. As in Valkey,
the source node tracks its migrations in memory and loses the list when it exits.
"""

from collections import deque
from collections.abc import Awaitable, Callable

import attrs
import trio

from pycluster.cluster.charter.rebalancing import Transfer
from pycluster.cluster.messages.requests import TransferProgress
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import NodeId, Role
from pycluster.node.answers import OK, Answer, CommandError
from pycluster.node.commands.cluster import Standing
from pycluster.node.commands.handling import Call, Table
from pycluster.node.commands.slot_arguments import read_migrations
from pycluster.runtime import clock

JOBS_MAX = 1_000
"""Maximum number of tracked migrations, whether running or finished."""

TransferSlots = Callable[[tuple[Transfer, ...], Callable[[TransferProgress], None]], Awaitable[str]]
"""See ``BusLink.transfer_slots``."""


@attrs.define(kw_only=True, eq=False)
class Job:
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
    def is_over(self) -> bool:
        """Whether the migration has succeeded, failed or been cancelled."""
        return self.state in ("success", "failed", "cancelled")

    def change(self, state: str, message: str = "") -> None:
        """Set the state and, if it changed, the update time."""
        if (state, message) != (self.state, self.message):
            self.state, self.message, self.updated_s = state, message, clock.unix_ms() // 1_000

    def shown(self) -> dict[str, str | int]:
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

    def __init__(self, standing: Callable[[], Standing], transfer: TransferSlots) -> None:
        self._standing = standing
        self._transfer = transfer
        self._jobs: deque[Job] = deque()
        self._tasks: trio.Nursery | None = None

    def table(self) -> Table:
        """Return the handlers by command name."""
        return {
            "CLUSTER MIGRATESLOTS": self.migrate_slots,
            "CLUSTER GETSLOTMIGRATIONS": self.migrations,
            "CLUSTER CANCELSLOTMIGRATIONS": self.cancel,
        }

    async def run(self) -> None:
        """Run migrations until cancelled."""
        async with trio.open_nursery() as self._tasks:
            await trio.sleep_forever()

    def migrate_slots(self, call: Call) -> Answer:
        """``CLUSTER MIGRATESLOTS SLOTSRANGE first last [first last ...] NODE node-id [SLOTSRANGE ...]``"""
        replies = self._standing().replies
        me = replies.me
        if me.role is not Role.PRIMARY:
            raise CommandError("ERR Slot migration can only be used on primary nodes.")
        for is_import, words in ((True, "imported"), (False, "migrated")):
            if any(each.is_import is is_import for each in me.open_slots):
                raise CommandError(f"ERR Slots are being manually {words}")
        wanted = read_migrations(call.arguments, replies.view, me)
        under_way = {slot for job in self._jobs if not job.is_over for slots in job.slots for slot in slots}
        for migration in wanted:
            for slot in (slot for slots in migration.slots for slot in slots):
                if slot in under_way:
                    raise CommandError(f"ERR I am already migrating slot {slot}.")
        self._forget_old(len(wanted))
        if self._tasks is None or len(self._jobs) + len(wanted) > JOBS_MAX:
            raise CommandError("ERR too many slot migrations are in progress")
        now_s = clock.unix_ms() // 1_000
        for migration in wanted:
            job = Job(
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
            self._tasks.start_soon(self._carry_out, job)
        return OK

    def migrations(self, _call: Call) -> Answer:
        """``CLUSTER GETSLOTMIGRATIONS``: list migrations, newest first."""
        return [job.shown() for job in self._jobs]

    def cancel(self, _call: Call) -> Answer:
        """``CLUSTER CANCELSLOTMIGRATIONS``"""
        under_way = [job for job in self._jobs if not job.is_over]
        if not under_way:
            raise CommandError("ERR No migrations ongoing")
        for job in under_way:
            job.scope.cancel()
            job.change("cancelled")
        return OK

    async def _carry_out(self, job: Job) -> None:
        def note(progress: TransferProgress) -> None:
            (state,) = progress.states
            if not job.is_over and state.keys_total:
                job.change("snapshotting" if state.keys_sent < state.keys_total else "replicating")

        with job.scope:
            problem = await self._transfer((job.transfer,), note)
            job.change("failed" if problem else "success", problem)

    def _forget_old(self, room: int) -> None:
        """Drop the oldest finished migrations until `room` new ones fit."""
        while self._jobs and self._jobs[-1].is_over and len(self._jobs) + room > JOBS_MAX:
            self._jobs.pop()
