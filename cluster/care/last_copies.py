"""Spares runs that hang while they may be the last to have their shard's data.

To kill a process that hangs is right when another copy can then lead. When the copies hang too, waiting
keeps what killing would lose. Each host decides this for its own runs, by the charter and by what it has
heard of the others' health. News that is late or wrong only changes when a run ends: none is replaced before.
"""

from collections.abc import Mapping, Sequence

from pycluster.cluster.care.health import NodeLife
from pycluster.cluster.care.run_table import RunTable
from pycluster.cluster.charter.charter import Charter, MemberRecord, Run, ShardRecord, names_of
from pycluster.cluster.messages.peers import NodeNews
from pycluster.cluster.rules import Rules
from pycluster.cluster.view import Health, LinkState, NodeId

OWNER_TIMEOUTS = 30
"""For how many node timeouts an owner is spared at most: a cache has to heal without a person."""
COPY_TIMEOUTS = OWNER_TIMEOUTS + 2
"""The same for a replica. It may have hung for a node timeout before its owner did, and is to end last."""

Lives = Mapping[NodeId, NodeLife | NodeNews]


def is_spared(life: NodeLife, charter: Charter, lives: Lives, rules: Rules, *, has_lease: bool) -> bool:
    """Whether a run of this host that hangs is left alive for now.

    Args:
        life: Its node.
        charter: Says which runs have its shard's data.
        lives: The health of the nodes of all hosts.
        rules: This host's.
        has_lease: Whether this host's primaries need one.
    """
    shard = charter.shard_of(life.node_id)
    if shard is None or shard.leader is None or rules.files_first:
        return False
    if has_lease and life.link is not LinkState.CONNECTED:
        # Until it has said what it knows, no primary of this host gets a lease: see `Deposed`.
        return False
    if life.run == shard.leader:
        is_in_time = life.silent_ms < OWNER_TIMEOUTS * rules.node_timeout_ms
        return is_in_time and _is_owner_needed(life, shard, lives, rules)
    is_in_time = life.silent_ms < COPY_TIMEOUTS * rules.node_timeout_ms
    return is_in_time and life.run in shard.sync_set and not _responds(shard.leader, lives)


def waits_for_spared(shard: ShardRecord, members: Sequence[MemberRecord], runs: RunTable) -> str:
    """Which spared runs a shard waits for and what helps, as text for people; empty if there are none."""
    reports = (runs.get(run.node_id) for run in (shard.leader, *shard.sync_set) if run is not None)
    spared = [report.run.node_id for report in reports if report is not None and report.is_spared]
    if not spared:
        return ""
    names = names_of(members)
    hang = "hangs" if len(spared) == 1 else "hang"
    return (
        f"{' or '.join(names[node_id] for node_id in spared)}, which {hang} with data that no other node "
        "may have; `kill -9` or `restart --force` gives that up"
    )


def _is_owner_needed(owner: NodeLife, shard: ShardRecord, lives: Lives, rules: Rules) -> bool:
    """Whether no copy could lead now, and at least one is silent as the owner is."""
    responding = [run for run in shard.sync_set if _responds(run, lives)]
    # In acknowledged mode, the set has what was confirmed however far it is behind the rest.
    counting = None if rules.copies or owner.data is None else owner.data.counting
    if any(counting is None or run.run_id in counting for run in responding):
        return False
    # Once it is spared, the end of a copy is no reason to end the owner as well.
    return owner.is_spared or any(_may_live(run, lives) for run in shard.sync_set if run not in responding)


def _may_live(run: Run, lives: Lives) -> bool:
    return run.node_id in lives and lives[run.node_id].run_id == run.run_id


def _responds(run: Run, lives: Lives) -> bool:
    if not _may_live(run, lives):
        return False
    life = lives[run.node_id]
    return life.health is Health.ONLINE and not life.is_silent
