"""What is wrong with a node that serves, according to its INFO. No I/O."""

import re
from collections.abc import Iterator, Mapping

_DATABASE = re.compile(r"db\d+")
MEMORY_LEFT_BYTES_MAX = 1024 * 1024
MEMORY_LEFT_SHARE_MAX = 0.01
"""A node at its limit has up to this share left, as the memory of clients counts as well."""
EVICTING_MS_MAX = 1_000
"""How long a node that can evict keys may be above its limit before it counts as one that cannot."""
CLEAR_GAIN = 3.0
"""Percentage points by which another choice has to raise the hit rate to be worth a word."""
_ADVICE = "advice_hit_rate_"
LINK_PROBLEM_S = 5
"""How long a replica may be behind, or without its primary, as after a restart or with a large value."""


def disk_problem(fields: Mapping[str, str]) -> str:
    """What the node could not write the last time it tried; empty if all is well."""
    return " and ".join(_disk_problems(fields))


def memory_problem(fields: Mapping[str, str]) -> str:
    """Why a primary refuses writes: it is at its limit, and has no keys that it may evict."""
    limit_bytes = int(fields.get("maxmemory", "0"))
    if not limit_bytes or fields.get("role") != "master":
        return ""
    policy = fields.get("maxmemory_policy", "")
    has_expiring = any(
        int(_parts(value).get("expires", "0")) for name, value in fields.items() if _DATABASE.fullmatch(name)
    )
    if policy.startswith("allkeys-") or (policy.startswith("volatile-") and has_expiring):
        # Which of its keys are protected is only known to the node. A limit that was lowered takes it time
        # as well, but then it refuses nothing.
        is_stuck = int(fields.get("current_eviction_exceeded_time", "0")) >= EVICTING_MS_MAX
        is_full, reason = is_stuck and "errorstat_OOM" in fields, "no key is left that may be evicted"
    else:
        left_bytes = limit_bytes - int(fields.get("used_memory", "0"))
        is_full = left_bytes <= min(MEMORY_LEFT_BYTES_MAX, MEMORY_LEFT_SHARE_MAX * limit_bytes)
        reason = "nothing is evicted" if policy == "noeviction" else "no key expires that could be evicted"
    if not is_full:
        return ""
    return (
        f"refuses writes that need memory: maxmemory ({limit_bytes / 2**20:.1f} MiB) is reached, and {reason}"
    )


def memory_advice(fields: Mapping[str, str]) -> str:
    """What would let a cache find clearly more of the requested keys; empty if nothing is known to."""
    if "advice_hit_rate" not in fields:
        return ""
    present = float(fields["advice_hit_rate"])
    rates = {
        name.removeprefix(_ADVICE): float(rate) for name, rate in fields.items() if name.startswith(_ADVICE)
    }
    policies = {name: rate for name, rate in rates.items() if not name.startswith("memory_")}
    ways = [(rate, f"with maxmemory-policy {name}") for name, rate in policies.items()]
    rate, way = max(ways, default=(0.0, ""))
    if rate < present + CLEAR_GAIN:
        # A policy costs nothing.
        rate, way = rates.get("memory_125", 0.0), "with a quarter more memory"
    if rate < present + CLEAR_GAIN:
        return ""
    return f"would find {rate:.0f} % of the requested keys {way}, not {present:.0f} %"


def link_problem(fields: Mapping[str, str]) -> str:
    """That the link with the primary makes no progress, or that with a replica; empty if all is well."""
    return " and ".join(_link_problems(fields))


def _disk_problems(fields: Mapping[str, str]) -> Iterator[str]:
    if fields.get("rdb_last_bgsave_status") == "err":
        yield "could not save its data"
    if fields.get("aof_last_write_status") == "err":
        yield "cannot write its append-only file"
    elif fields.get("aof_last_bgrewrite_status") == "err" and fields.get("aof_enabled") == "1":
        # Before the first time, that file is of no use, however well writes are logged.
        yield "could not rewrite its append-only file"


def _link_problems(fields: Mapping[str, str]) -> Iterator[str]:
    seconds = int(fields.get("master_link_problem_since_seconds", "0"))
    if seconds >= LINK_PROBLEM_S:
        yield f"has not got on with its primary for {seconds} s: {fields['master_link_problem']}"
    for number in range(min(int(fields.get("connected_slaves", "0")), len(fields))):
        behind = _parts(fields.get(f"slave{number}_behind", ""))
        if int(behind.get("seconds", "0")) >= LINK_PROBLEM_S:
            replica = _parts(fields[f"slave{number}"])
            place = f"{replica['ip']}:{replica['port']}"
            how = f"behind for {behind['seconds']} s"
            yield f"has a replica that has been {how}: {place}, by {behind['bytes']} bytes"


def _parts(text: str) -> dict[str, str]:
    return dict(part.partition("=")[::2] for part in text.split(","))
