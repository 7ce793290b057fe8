"""Measures a node's memory for automatic placement."""

from collections.abc import Iterable, Mapping

from pycluster.cluster.messages.local import NodeMemory
from pycluster.cluster.slots import SlotRange
from pycluster.node._engine import Engine
from pycluster.runtime.parsing.info import compression_overhead_bytes, configured_maxmemory

INFO_SECTIONS = ("memory", "replication", "persistence")
_OVERHEAD_FIELDS = ("used_memory_startup", "mem_total_replication_buffers", "mem_clients_normal")


def memory_report(info: Mapping[str, str], slots_count: int, backlog_setting_bytes: int = 0) -> NodeMemory:
    """Build the report from the fields of `INFO_SECTIONS` and the setting `repl-backlog-size`."""
    limit, backlog = configured_maxmemory(info), int(info.get("repl_backlog_size", "0"))
    if "maxmemory_configured" in info:
        # The shard's lower limit may have capped the backlog, which would be larger under the node's own.
        backlog = max(backlog, min(backlog * limit // int(info["maxmemory"]), backlog_setting_bytes))
    return NodeMemory(
        capacity_bytes=max(limit - backlog, 0) if limit else int(info.get("total_system_memory", "0")),
        is_shared=not limit,
        data_bytes=_data_bytes(info),
        slots_count=slots_count,
        is_saving=info.get("rdb_bgsave_in_progress") == "1",
        evicts_any_key=info.get("maxmemory_policy", "").startswith("allkeys-"),
    )


def estimate_size(engine: Engine, slots: Iterable[SlotRange]) -> int:
    """Estimate the memory of the keys in these slots, from their number and the average size of a key."""
    keys_count = sum(engine.count_keys_in_slot(slot) for each in slots for slot in each)
    return _data_bytes(engine.info("memory")) * keys_count // max(engine.dbsize(), keys_count, 1)


def _data_bytes(info: Mapping[str, str]) -> int:
    overhead_bytes = sum(int(info.get(name, "0")) for name in _OVERHEAD_FIELDS)
    return max(int(info.get("used_memory", "0")) - overhead_bytes - compression_overhead_bytes(info), 0)
