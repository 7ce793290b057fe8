"""Keeps the sync set of a shard while its owner lives: which copies enter it, and which have to leave.

In eventual mode a replica enters when its copy counts. It leaves when the copy has not counted for a while
although the owner was well all the time: an owner that hangs loses its links too, and then the copies are
needed.

In acknowledged mode a copy leaves only when enough of the others have all that was ever confirmed. The owner
says when that is so, and until then confirms nothing without both sets. As only members confirm, copies on
the owner's own host are kept out while there are enough on others: what was confirmed survives the loss of a
host.
"""

from collections.abc import Mapping, Sequence

import attrs

from pycluster.cluster.care.run_table import RunTable
from pycluster.cluster.charter.changes import ChangeSyncSet
from pycluster.cluster.charter.charter import Charter, HostId, MemberRecord, Run, ShardRecord
from pycluster.cluster.messages.runs import Errand
from pycluster.cluster.view import NodeId


class SyncSet:
    """Watches the copies of one shard."""

    def __init__(self) -> None:
        self._absent_since_ms: dict[Run, int] = {}

    def decide(
        self,
        shard: ShardRecord,
        runs: RunTable,
        members: Sequence[MemberRecord],
        *,
        copies: int,
        absent_ms: int,
        now_ms: int,
        leaving: NodeId | None = None,
    ) -> ChangeSyncSet | Errand | None:
        """Decide what has to be changed so that the set is right.

        Args:
            shard: As the newest charter has it; its owner lives.
            runs: All runs.
            members: The nodes of the shard.
            copies: How many a confirmed write needs; 0 in eventual mode.
            absent_ms: How long a copy may be without its owner.
            now_ms: The monotonic time.
            leaving: A node that is to leave the shard as soon as the others can do without it.
        """
        present = {report.run for report in runs.copies_of(shard, members) if report.run.node_id != leaving}
        absent = [run for run in shard.sync_set if run not in present]
        hosts = {member.node_id: member.host_id for member in members}
        owner = None if shard.leader is None else runs.live(shard.leader)
        if owner is None or owner.is_silent:
            self._absent_since_ms.clear()
        self._absent_since_ms = {run: self._absent_since_ms.get(run, now_ms) for run in absent}
        replaced = {run.node_id for run in present}
        kept = {
            run
            for run in absent
            if run.node_id not in (*replaced, leaving) and now_ms - self._absent_since_ms[run] < absent_ms
        }
        if copies and len(present) >= copies:
            # A run that is known to have ended confirms nothing, and the others can do without it.
            kept = {run for run in kept if runs.may_live(run, hosts[run.node_id])}
        wanted = tuple(sorted(_abroad(present | kept, hosts, shard, copies)))
        if wanted == shard.sync_set:
            return None
        change = ChangeSyncSet(shard_id=shard.shard_id, entry_version=shard.entry_version, sync_set=wanted)
        if leaving is not None and not shard.holds_data:
            # The shard has no acknowledged write to protect, so the set may shrink below `copies`.
            staying = tuple(run for run in shard.sync_set if run.node_id != leaving)
            return None if staying == shard.sync_set else attrs.evolve(change, sync_set=staying)
        # A set that is too small to confirm anything may be that of a new owner, which alone has what was
        # confirmed before. Whoever joins the set needs that too.
        is_enough = len(shard.sync_set) >= copies
        if not copies or (is_enough and set(wanted) >= set(shard.sync_set)):
            return change
        if len(wanted) < copies or shard.leader is None:
            return None
        asked = tuple(run.run_id for run in wanted)
        said = None if owner is None else owner.data
        # An earlier release does not say which entry its answer is about.
        if said is not None and said.copies == asked and said.entry_version in (0, shard.entry_version):
            return change
        return Errand(run=shard.leader, copies=asked)

    def next_deadline_ms(self, absent_ms: int) -> int | None:
        """When a missing copy will have been away for too long."""
        first_ms = min(self._absent_since_ms.values(), default=None)
        return None if first_ms is None else first_ms + absent_ms


def stands_back(charter: Charter, member: MemberRecord) -> bool:
    """Whether a member's copy may be whole though it is not in the set, as copies on other hosts confirm
    writes."""
    shard = charter.shards_by_id[member.shard_id]
    hosts = {charter.members_by_id[run.node_id].host_id for run in shard.sync_set}
    owner_host = charter.members_by_id[shard.owner].host_id
    return bool(hosts) and member.host_id == owner_host not in hosts


def _abroad(runs: set[Run], hosts: Mapping[NodeId, HostId], shard: ShardRecord, copies: int) -> set[Run]:
    """The runs that should confirm writes: those on other hosts than the owner's, if there are enough."""
    others = {run for run in runs if hosts[run.node_id] != hosts[shard.owner]}
    return others if copies and len(others) >= copies else runs
