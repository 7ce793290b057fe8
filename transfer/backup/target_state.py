"""Inspects a restore target: whether the data fits, and whether the target has lost restored keys."""

import math
from collections.abc import Callable, Mapping
from functools import partial

import attrs

from pycluster.client import Cluster, ClusterError
from pycluster.runtime import clock
from pycluster.runtime.parsing.info import dataset_bytes, free_memory_bytes, keys_by_database
from pycluster.runtime.polling import retry_on
from pycluster.supervisor.wording import format_mib
from pycluster.transfer.backup.key_restorer import MEMORY_TOLERANCE, TIMEOUT_S
from pycluster.transfer.backup.manifest import DataSet
from pycluster.transfer.backup.sources import ALL_SLOTS, info, slot_owners
from pycluster.transfer.endpoints import Endpoint, connect_endpoint
from pycluster.transfer.errors import TargetFullError, TransferError
from pycluster.transfer.proxy_ports import is_proxy, proxy_history_id
from pycluster.transfer.replies import as_target_error, raise_first_error

TABLE_BYTES_PER_KEY = 8
"""The minimum size of a key's entry in the hash table, which `used_memory_dataset` does not include."""

DICTIONARY_TOLERANCE = 7 / 8
"""With the target's own dictionary, compressed data may shrink to this fraction of its size."""

RETRY_INTERVAL_S = 0.25

CAPACITY_REMEDY = "raise maxmemory or add nodes"

COMMAND_BYTES_PER_KEY = 64
"""The approximate replication backlog overhead of one RESTORE, in addition to the key and value."""


@attrs.frozen
class PrimaryDataset:
    """One primary's dataset, for as long as that incarnation remains the primary.

    Attributes:
        slots: its slot bitmap. A standalone server is treated as the owner of all slots.
        evicted: the number of keys evicted since the server started.
    """

    slots: int
    evicted: int = 0


@attrs.frozen(kw_only=True)
class TargetState:
    """The target's state at one point in time.

    Attributes:
        keys: the key count across all databases, without the buffers of an interrupted restore.
        free_bytes: the memory left below `maxmemory`, or None if there is no limit.
        data_bytes: the memory of its keys.
        backlog_bytes: how much its replication backlogs can still grow with writes.
        datasets: its primaries by run ID and replication ID. This dict key changes on restart or promotion.
        policies: the eviction policies of its primaries.
        compresses: whether `value-compression` is on at all of its primaries.
    """

    keys: int
    free_bytes: int | None
    data_bytes: int = 0
    backlog_bytes: int = 0
    datasets: Mapping[str, PrimaryDataset] = attrs.field(factory=dict)
    policies: frozenset[str] = frozenset()
    compresses: bool = False

    def lost_slots(self, before: TargetState) -> int:
        """Return a bitmap of the slots whose primary restarted or changed since `before`, and so may have
        lost keys.
        """
        slots = 0
        for name in before.datasets.keys() ^ self.datasets.keys():
            slots |= (before.datasets.get(name) or self.datasets[name]).slots
        return slots

    def evicted_since(self, before: TargetState) -> int:
        """Return the number of keys that the current primaries have evicted since `before`."""
        return sum(
            dataset.evicted - (before.datasets[name].evicted if name in before.datasets else 0)
            for name, dataset in self.datasets.items()
        )


def wait_for_state(endpoint: Endpoint) -> TargetState:
    """Return the target's state, retrying until all servers respond. Raises TransferError or ClusterError."""
    attempt = partial(query_state, endpoint, TIMEOUT_S)
    return retry_on((TransferError, ClusterError), attempt, TIMEOUT_S, RETRY_INTERVAL_S)


def query_state(endpoint: Endpoint, timeout_s: float) -> TargetState:
    """Connect to `endpoint` and return its state. Raises TransferError or ClusterError."""
    with connect_endpoint("target", endpoint, timeout_s=timeout_s) as client:
        return fetch_target_state(client)


def fetch_target_state(client: Cluster[bytes], slots: int = ALL_SLOTS) -> TargetState:
    """Query a target's state. Only the owners of the bitmap `slots` count towards its free memory.

    Raises ClusterError or TargetError.
    """
    is_cluster = info(client, client.primaries[0], "cluster").get("cluster_enabled") == "1"
    owners = slot_owners(client) if is_cluster else {client.primaries[0]: ALL_SLOTS}
    fields = {node: info(client, node, "default") for node in owners}
    free_bytes = [free_memory_bytes(each) for node, each in fields.items() if owners[node] & slots]
    is_limited = all(int(each.get("maxmemory", 0)) for each in fields.values())
    return TargetState(
        keys=sum(map(_key_count, fields.values())),
        free_bytes=sum(free_bytes) if is_limited else None,
        data_bytes=sum(map(dataset_bytes, fields.values())),
        backlog_bytes=sum(map(_backlog_headroom_bytes, fields.values())),
        policies=frozenset(each.get("maxmemory_policy", "") for each in fields.values()),
        compresses=all(each.get("value_compression") == "yes" for each in fields.values()),
        datasets={
            _history_id(each): PrimaryDataset(owners[node], int(each.get("evicted_keys", 0)))
            for node, each in fields.items()
        },
    )


def _key_count(fields: Mapping[str, str]) -> int:
    return max(sum(keys_by_database(fields).values()) - int(fields.get("restore_buffers", 0)), 0)


def _history_id(fields: Mapping[str, str]) -> str:
    """Return a name that changes whenever the server may have lost writes. Raises TargetError."""
    if is_proxy(fields):
        return proxy_history_id(fields)
    # The replication ID changes when a replica is promoted. The promoted replica may lack the latest writes.
    return f"{fields.get('run_id')} {fields.get('master_replid')}"


def _backlog_headroom_bytes(fields: Mapping[str, str]) -> int:
    """Return how many bytes a server's replication backlog can still grow."""
    if fields.get("repl_backlog_active") != "1":
        return 0
    return max(int(fields.get("repl_backlog_size", 0)) - int(fields.get("mem_replication_backlog", 0)), 0)


def check_databases(data: DataSet, endpoint: Endpoint, planned: range) -> None:
    """Raise TransferError if the data uses a database that the target lacks and that is not `planned`."""
    highest = max((database for part in data.parts for database in part.databases), default=0)
    if planned and highest >= planned.stop:
        raise TransferError(f"the backup uses database {highest}: first run `up --databases {highest + 1}`")
    if highest and not planned:
        with (
            connect_endpoint("target", endpoint, database=highest) as client,
            as_target_error("cannot use the target"),
        ):
            raise_first_error(client.execute_all("DBSIZE"))


def check_capacity(data: DataSet, state: TargetState, unexpired_fraction: Callable[[float], float]) -> str:
    """Check the data against the target's memory limit; return a warning if the target will evict keys.

    Args:
        data: The data set to restore.
        state: The target. Its keys are assumed to be part of the data, as after an interrupted restore.
        unexpired_fraction: Returns the fraction of the data that is still unexpired at a Unix time in
            milliseconds.

    Raises:
        TargetFullError: The non-evictable keys do not fit in the target.
    """
    if not (shortage := _describe_memory_shortage(data, state, unexpired_fraction(clock.unix_ms()))):
        return ""
    if state.compresses and not any(part.saved_bytes for part in data.parts):
        # Only the restore itself can show how well the values compress.
        return f"the data fits only if it compresses well: without compression, {shortage}"
    can_evict = bool(state.policies) and all(
        policy.startswith(("allkeys", "volatile")) for policy in state.policies
    )
    if can_evict and any(policy.startswith("volatile") for policy in state.policies):
        # These policies never evict keys without an expiry.
        can_evict = not _describe_memory_shortage(data, state, unexpired_fraction(math.inf))
    if not can_evict:
        raise TargetFullError(f"the target is too small: {shortage}; {CAPACITY_REMEDY}")
    return f"the target will evict keys: {shortage}"


def fits_entirely(data: DataSet, state: TargetState) -> bool:
    """Return whether the complete data set may fit in the target."""
    return not _describe_memory_shortage(data, state, 1.0)


def lacks_compression(data: DataSet, state: TargetState) -> bool:
    """Return whether the source compressed values of `data`, but the target would not."""
    return not state.compresses and any(part.saved_bytes for part in data.parts)


def describe_uncompressed_shortage(
    data: DataSet, state: TargetState, unexpired_fraction: Callable[[float], float]
) -> str:
    """Describe the memory shortage of a target that `lacks_compression`, or return "" if there is none.

    The arguments are those of `check_capacity`.
    """
    if state.free_bytes is None or not lacks_compression(data, state):
        return ""
    # Existing keys may be unrelated to the data, or much smaller. The data must fit at least without them.
    emptied = attrs.evolve(state, keys=0, free_bytes=state.free_bytes + state.data_bytes)

    def describe(fraction: float) -> str:
        return _describe_memory_shortage(data, state, fraction) or _describe_memory_shortage(
            data, emptied, fraction
        )

    return describe(1.0) and describe(unexpired_fraction(clock.unix_ms()))


def _describe_memory_shortage(data: DataSet, state: TargetState, fraction: float) -> str:
    """Describe the memory shortage for the fraction `fraction` of the data, or return "" if it may fit."""
    missing = max(round(data.keys * fraction) - state.keys, 0)
    if state.free_bytes is None or not missing:
        return ""
    stored_bytes = sum(part.memory_bytes for part in data.parts)
    if saved_bytes := sum(part.saved_bytes for part in data.parts):
        stored_bytes = (
            int(stored_bytes * DICTIONARY_TOLERANCE) if state.compresses else stored_bytes + saved_bytes
        )
    data_bytes = stored_bytes * missing // data.keys
    data_bytes += missing * TABLE_BYTES_PER_KEY
    # Each value is replicated in its RDB encoding, inside a RESTORE command.
    sent_bytes = sum(part.size_bytes for part in data.parts) * missing // data.keys
    backlog_bytes = min(state.backlog_bytes, sent_bytes + missing * COMMAND_BYTES_PER_KEY)
    if data_bytes + backlog_bytes <= state.free_bytes * MEMORY_TOLERANCE:
        return ""
    backlog = f" and up to {format_mib(backlog_bytes)} of replication backlog" if backlog_bytes else ""
    return (
        f"the data needs about {format_mib(data_bytes)}{backlog}, but maxmemory leaves only "
        f"{format_mib(max(state.free_bytes, 0))}"
    )
