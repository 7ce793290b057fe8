"""Memory settings: the available memory and the `--cache` budget."""

import os

from pycluster.supervisor.configuration.cgroups import memory_limit_bytes
from pycluster.supervisor.configuration.settings import normalize_units
from pycluster.supervisor.errors import InputError
lazy from pycluster.node._engine import read_setting

POLICY_SETTING = "maxmemory-policy"
PROTECT_SETTING = "eviction-protect"
EVICTION_SETTINGS = ("maxmemory", POLICY_SETTING, PROTECT_SETTING)
"""The settings that together decide which keys a node evicts."""
NOEVICTION = "noeviction"
CACHE_POLICY_DEFAULT = "allkeys-s3fifo"
"""The default eviction policy with `--cache`."""
MEMCACHED_MAXMEMORY_DEFAULT = "64mb"
"""The default memory limit of a memcached port, the same as memcached's."""
BACKLOG_DEFAULT = "10mb"
"""The default `repl-backlog-size`. The backlog counts towards `maxmemory`."""
DATA_BYTES_MIN = 6 << 20
"""The minimum useful memory for data, in addition to the backlog."""
SHARE_BYTES_MIN = (10 << 20) + DATA_BYTES_MIN
NODE_OVERHEAD_BYTES, HOST_OVERHEAD_BYTES = 20 << 20, 128 << 20
"""The memory outside `maxmemory` of each node, and of the host's other processes and the shared pages. It
includes the buffers that a node or the proxy keeps even if memory is short.
"""
RESIDENT_FACTOR = 1.1
"""The resident memory of a full node above the idle process, as a multiple of `maxmemory`."""
BUDGET_PERCENT_MAX = 80
RESERVE_SHARE, RESERVE_BYTES_MAX = 1 / 16, 2 << 30
"""The memory that the nodes and the proxy keep free by limiting their buffers: see `spare_memory.rs`."""


def total_memory_bytes(pid: int | None = None) -> int:
    """Return the machine's memory, or the cgroup limit of a process (by default this one) if that is
    lower.
    """
    total = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    return min(total, memory_limit_bytes(pid) or total)


def process_overhead_bytes(nodes_count: int) -> int:
    """Return the memory that a host's processes need in addition to the nodes' `maxmemory`."""
    return HOST_OVERHEAD_BYTES + nodes_count * NODE_OVERHEAD_BYTES


def recommended_budget_bytes(total_bytes: int, nodes_count: int) -> int:
    """Return the largest safe sum of a host's `maxmemory` values. All advice on sizes derives from it.

    That is 80 % of the memory, or less if the full nodes and the processes would then use the reserve.
    """
    reserve_bytes = min(RESERVE_SHARE * total_bytes, RESERVE_BYTES_MAX)
    fitting_bytes = (total_bytes - reserve_bytes - process_overhead_bytes(nodes_count)) / RESIDENT_FACTOR
    return int(max(min(total_bytes * BUDGET_PERCENT_MAX / 100, fitting_bytes), 0))


def describe_budget_remedy(total_bytes: int, nodes_count: int) -> str:
    """Return the advice for a host whose limits exceed `recommended_budget_bytes`."""
    recommended = recommended_budget_bytes(total_bytes, nodes_count)
    if recommended < nodes_count * SHARE_BYTES_MIN:
        return "add memory, or run fewer nodes on this host"
    return f"add memory, or lower --cache, or the sum of the nodes' maxmemory, to {recommended >> 20}mb"


def is_cache_policy(policy: str) -> bool:
    """True if a node with this `maxmemory-policy` can evict keys that have no TTL."""
    return policy.lower().startswith("allkeys-")


def parse_size(maxmemory: str) -> int:
    """Convert a `maxmemory` value to bytes; 0 means no limit."""
    return int(read_setting("maxmemory", maxmemory))


def cache_bytes(cache: str, pid: int | None = None) -> int:
    """Convert a `--cache` value to bytes, 0 for none. A percentage refers to `total_memory_bytes(pid)`.

    Raises `InputError` if the value is invalid.
    """
    try:
        if cache and not cache.endswith("%"):
            return parse_size(normalize_units({"maxmemory": cache})["maxmemory"])
        percent = float(cache[:-1])
    except ValueError:
        percent = 0.0
    if not 0 < percent <= 100:
        raise InputError(f"--cache {cache!r}: expected a size or a percentage of memory, such as 8gb or 80%")
    return int(total_memory_bytes(pid) * percent / 100)


def shrinks_to_safe_size(cache: str) -> bool:
    """True if a `--cache` value is a percentage of up to 80."""
    return cache.endswith("%") and float(cache[:-1]) <= BUDGET_PERCENT_MAX


def safe_cache_bytes(cache: str, nodes_count: int, pid: int | None = None) -> int:
    """Like `cache_bytes`, but a percentage of up to 80 yields at most `recommended_budget_bytes`."""
    size = cache_bytes(cache, pid)
    if not shrinks_to_safe_size(cache):
        return size
    return min(size, recommended_budget_bytes(total_memory_bytes(pid), nodes_count))


def parse_cache_size(text: str) -> str:
    """Normalize a `--cache` value to units that older releases can parse, "0" for none. Raises
    `InputError`.
    """
    return normalize_units({"maxmemory": text})["maxmemory"] if cache_bytes(text) else "0"


def check_node_limit(maxmemory: str) -> None:
    """Raise InputError if a limit is below the minimum for a port or a share of `--cache`."""
    if 0 < parse_size(maxmemory) < SHARE_BYTES_MIN:
        unit = f"; add a unit, such as {maxmemory}mb" if maxmemory.isdecimal() else ""
        raise InputError(
            f"maxmemory {maxmemory} is too small, as a node needs at least {SHARE_BYTES_MIN >> 20}mb{unit}"
        )


def backlog_bytes(configured_bytes: int, limit_bytes: int) -> int:
    """Return the size of the replication backlog that the engine uses under a memory limit."""
    is_default = configured_bytes == parse_size(BACKLOG_DEFAULT)
    return min(configured_bytes, limit_bytes // (4 if is_default else 2))
