"""What there is where a backup goes: whether it has room, and whether it has lost what it was given."""

import math
from collections.abc import Callable, Mapping

import attrs

from pycluster.client import Cluster
from pycluster.runtime import clock
from pycluster.transfer.backup.manifest import DataSet
from pycluster.transfer.backup.origins import ALL_SLOTS, info, keys_by_database, slot_owners
from pycluster.transfer.errors import TargetError, TargetFullError

TABLE_BYTES_PER_KEY = 8
"""The minimum size of a key's entry in the hash table, which `used_memory_dataset` does not include."""

ESTIMATE_TOLERANCE = 1.05
"""The estimate must exceed the free memory by this factor: the backup of a full server needs all of it."""

COMMAND_BYTES_PER_KEY = 64
"""What a replication backlog has of a RESTORE beside key and value, about."""


@attrs.frozen
class Memory:
    """One server's memory, which holds keys for as long as it leads.

    Attributes:
        slots: as bits; a server without slots counts as the owner of all.
        evicted: keys that have been, since it began.
    """

    slots: int
    evicted: int = 0


@attrs.frozen(kw_only=True)
class State:
    """What there is at the target.

    Attributes:
        is_cluster: it has slots, and one database.
        keys: in all databases.
        room_bytes: what its memory limit leaves; None: there is none.
        backlog_bytes: how much its replication backlogs grow at most, with what is written.
        memories: where its keys are. A server that restarts or begins to lead has another name after it.
        policies: by which its primaries evict.
    """

    is_cluster: bool
    keys: int
    room_bytes: int | None
    backlog_bytes: int = 0
    memories: Mapping[str, Memory] = attrs.field(factory=dict)
    policies: frozenset[str] = frozenset()

    def lost_slots(self, before: "State") -> int:
        """Slots whose keys were in a memory that is gone, as bits: the present one may lack some of them."""
        slots = 0
        for name in before.memories.keys() ^ self.memories.keys():
            slots |= (before.memories.get(name) or self.memories[name]).slots
        return slots

    def evicted_since(self, before: "State") -> int:
        """How many keys were evicted, as far as the servers that are there now know."""
        return sum(
            memory.evicted - (before.memories[name].evicted if name in before.memories else 0)
            for name, memory in self.memories.items()
        )


def state_of(client: Cluster[bytes]) -> State:
    """Look at a target; raises ClusterError."""
    is_cluster = info(client, client.primaries[0], "cluster").get("cluster_enabled") == "1"
    owners = slot_owners(client) if is_cluster else {client.primaries[0]: ALL_SLOTS}
    sections = ("server", "replication", "memory", "keyspace", "stats")
    facts = {node: info(client, node, *sections) for node in owners}
    room_bytes = [int(each.get("maxmemory", 0)) - int(each.get("used_memory", 0)) for each in facts.values()]
    is_limited = all(int(each.get("maxmemory", 0)) for each in facts.values())
    return State(
        is_cluster=is_cluster,
        keys=sum(sum(keys_by_database(each).values()) for each in facts.values()),
        room_bytes=sum(room_bytes) if is_limited else None,
        backlog_bytes=sum(map(_backlog_left_bytes, facts.values())),
        policies=frozenset(each.get("maxmemory_policy", "") for each in facts.values()),
        memories={
            # The second part changes when a replica is promoted, which may have less than its primary had.
            f"{each.get('run_id')} {each.get('master_replid')}": Memory(
                owners[node], int(each.get("evicted_keys", 0))
            )
            for node, each in facts.items()
        },
    )


def _backlog_left_bytes(facts: Mapping[str, str]) -> int:
    """How much a server's replication backlog can still grow."""
    if facts.get("repl_backlog_active") != "1":
        return 0
    return max(int(facts.get("repl_backlog_size", 0)) - int(facts.get("mem_replication_backlog", 0)), 0)


def check_fits(data: DataSet, state: State) -> None:
    """See that a target can take the data at all; raises TargetError."""
    databases = {database for part in data.parts for database in part.databases}
    if state.is_cluster and (others := sorted(databases - {0})):
        raise TargetError(
            f"the backup has keys in database {others[0]}, and a cluster has database 0 only: "
            "--plain-port or --to names a place that has more"
        )


def check_room(data: DataSet, state: State, share_alive: Callable[[float], float]) -> str:
    """Check the data against the target's memory limit; return a warning if the target will evict keys.

    Args:
        data: The data set to restore.
        state: The target. Its keys are assumed to be part of the data, as after an interrupted restore.
        share_alive: Returns the fraction of the data that is still unexpired at a Unix time in milliseconds.
            It reads the dump files, so it is called only if the complete data set does not fit.

    Raises:
        TargetFullError: The keys that the target cannot evict do not fit.
    """
    if not _shortage(data, state, 1.0):
        return ""
    if not (shortage := _shortage(data, state, share_alive(clock.unix_ms()))):
        return ""
    can_evict = bool(state.policies) and all(
        policy.startswith(("allkeys", "volatile")) for policy in state.policies
    )
    if can_evict and any(policy.startswith("volatile") for policy in state.policies):
        # These policies never evict keys without an expiry.
        can_evict = not _shortage(data, state, share_alive(math.inf))
    if not can_evict:
        raise TargetFullError(f"the target is too small: {shortage}; raise it, or add nodes")
    return f"the target will evict keys: {shortage}"


def _shortage(data: DataSet, state: State, share: float) -> str:
    """Describe the memory that the fraction `share` of the data needs; empty if it may fit."""
    missing = max(round(data.keys * share) - state.keys, 0)
    if state.room_bytes is None or not missing:
        return ""
    data_bytes = sum(part.memory_bytes for part in data.parts) * missing // data.keys
    data_bytes += missing * TABLE_BYTES_PER_KEY
    # Values are replicated as they stand in the dump file, each in a command.
    sent_bytes = sum(part.size_bytes for part in data.parts) * missing // data.keys
    backlog_bytes = min(state.backlog_bytes, sent_bytes + missing * COMMAND_BYTES_PER_KEY)
    if data_bytes + backlog_bytes <= state.room_bytes * ESTIMATE_TOLERANCE:
        return ""
    backlog = f" and up to {_mib(backlog_bytes)} of replication backlog" if backlog_bytes else ""
    return (
        f"the data takes about {_mib(data_bytes)}{backlog}, and its maxmemory "
        f"leaves {_mib(max(state.room_bytes, 0))}"
    )


def _mib(count: int) -> str:
    return f"{count / 2**20:.1f} MiB"
