"""Derives the problems of a running node from its INFO fields. No I/O."""

import re
from collections.abc import Iterator, Mapping
from enum import Enum
from typing import NamedTuple

_DB_FIELD_PATTERN = re.compile(r"db\d+")
COORDINATION_SETTING = "coordination-memory-max"
FAILED_COMMANDS_PREFIX = "could not run"
"""The prefix of `trouble` for a replica that failed to execute replicated commands."""
FULL_MARGIN_BYTES = 1024 * 1024
FULL_MARGIN_RATIO = 0.01
"""A full node may have up to this fraction of its limit free, as client buffers also count towards the
limit.
"""
NEARLY_FULL_RATIO = 0.9
"""A primary that cannot evict is reported from this fraction of its limit, as by `PyclusterMemoryFull`."""
OVER_LIMIT_MS_MAX = 1_000
"""How long a node with an evicting policy may exceed its limit before it is considered unable to evict."""
HIT_RATE_GAIN_MIN = 3.0
"""The minimum hit rate gain, in percentage points, for which a change is recommended."""
_ADVICE_FIELD_PREFIX = "advice_hit_rate_"
LINK_GRACE_S = 5
"""How long a replica may lag or be disconnected before that is reported. Both happen briefly after a restart
or with a large value.
"""
RECENT_REFUSAL_S = 10
"""How long a refusal is reported if its cause leaves no trace, as with a large value or a burst."""
FULL_REFUSAL_S = 600
"""How long a node that cannot evict counts as full after an OOM error, unless memory is freed."""
FREED_RATIO, EMPTIED_RATIO = 0.01, 0.25
"""The fractions of `maxmemory` whose release ends `FULL_REFUSAL_S`, and `RECENT_REFUSAL_S` too."""
OVERSIZED_RATIO = 0.5
"""Below this fraction of `maxmemory`, an OOM error is blamed on the request instead of a full node."""


class SyncFault(Enum):
    """The causes in a replica's `master_link_problem`. INFO has no code, so the texts must not change."""

    DISK = "cannot write the primary's snapshot|snapshot fits neither in memory"
    PRIMARY_NOT_READY = "NOMASTERLINK|LOADING|BUSY|MASTERDOWN|TRYAGAIN|waiting for a lease"


class NodeProblems(NamedTuple):
    """Descriptions of failed disk writes, of writes refused with OOM and of stalled replication, a change
    that would raise the hit rate, a warning that precedes OOM, and failed replicated commands; or empty.

    `oversized_write` describes a recent OOM error of a node that is not full, and `min_replicas` the writes
    refused with NOREPLICAS.
    """

    disk: str = ""
    memory: str = ""
    link: str = ""
    advice: str = ""
    memory_warning: str = ""
    commands: str = ""
    oversized_write: str = ""
    min_replicas: str = ""
    sync_fault: SyncFault | None = None
    is_coordination_full: bool = False
    has_rejected_clients: bool = False


def find_problems(fields: Mapping[str, str]) -> NodeProblems:
    """Derive a node's problems from its INFO fields."""
    disk, link = " and ".join(_disk_problems(fields)), " and ".join(_link_problems(fields))
    if disk and fields.get("full_sync_unsaved") == "1":
        disk += ", so the data of its last full sync is not on disk"
    full, coordination = _memory_problem(fields), _coordination_problem(fields)
    count, link_error = fields.get("master_commands_not_run", "0"), fields.get("master_link_problem", "")
    failed = f"{FAILED_COMMANDS_PREFIX} {count} commands replicated from its primary; see its log for details"
    rejection = parse_pairs(fields.get("last_rejected_connection", ""))
    nearly_full, oversized = ("", "") if full or coordination else _recent_oom_error(fields)
    return NodeProblems(
        disk=disk,
        memory=full or coordination or nearly_full,
        oversized_write=oversized,
        min_replicas=_min_replicas_problem(fields),
        link=link,
        advice=memory_advice(fields),
        memory_warning="" if full or coordination else _memory_warning(fields),
        commands="" if count == "0" else failed,
        sync_fault=next((each for each in SyncFault if re.search(each.value, link_error)), None),
        is_coordination_full=bool(coordination and not full),
        has_rejected_clients=bool(rejection) and int(rejection["age"]) < RECENT_REFUSAL_S,
    )


def _memory_problem(fields: Mapping[str, str]) -> str:
    """Describe a primary that refuses writes because it is full and has no evictable keys; or empty."""
    limit_bytes = int(fields.get("maxmemory", "0"))
    if not limit_bytes or fields.get("role") != "master":
        return _host_memory_problem(fields)
    if reason := _why_nothing_is_evicted(fields):
        left_bytes = limit_bytes - _counted_bytes(fields)
        is_full = left_bytes <= min(FULL_MARGIN_BYTES, FULL_MARGIN_RATIO * limit_bytes)
    else:
        # Only the node knows which keys are protected. Evicting down to a lowered limit also takes time, but
        # causes no OOM errors.
        is_stuck = int(fields.get("current_eviction_exceeded_time", "0")) >= OVER_LIMIT_MS_MAX
        is_full, reason = is_stuck and "errorstat_OOM" in fields, "no evictable keys remain"
    return f"refuses writes with OOM: {_describe_limit(fields)} is reached and {reason}" if is_full else ""


def _recent_oom_error(fields: Mapping[str, str]) -> tuple[str, str]:
    """Describe an OOM error whose cause may persist, as that of a full node or else as that of its request.

    Large values are refused well below the limit, so the memory usage alone does not reveal a full node.
    """
    error, limit_bytes = parse_pairs(fields.get("last_oom_error", "")), int(fields.get("maxmemory", "0"))
    if not error or fields.get("role") != "master" or int(error["maxmemory"]) != limit_bytes:
        return "", ""
    # The size at the time of the error is 0 if it is unknown.
    age_s, size_bytes = int(error["age"]), int(error["dataset"])
    freed_bytes = size_bytes - int(fields.get("used_memory_dataset", "0"))
    is_recent = age_s < RECENT_REFUSAL_S and not 0 < EMPTIED_RATIO * limit_bytes <= freed_bytes
    is_unchanged = age_s < FULL_REFUSAL_S and size_bytes and freed_bytes < FREED_RATIO * limit_bytes
    ratio, reason = (
        _counted_bytes(fields) / limit_bytes if limit_bytes else 0,
        _why_nothing_is_evicted(fields),
    )
    if reason and ratio >= OVERSIZED_RATIO and (is_recent or is_unchanged):
        usage = f"a write did not fit {age_s} s ago, it uses {100 * ratio:.0f} % of {_describe_limit(fields)}"
        return f"is full and refuses writes with OOM: {usage}, and {reason}", ""
    return "", f"has refused a write with OOM: it did not fit {age_s} s ago" if is_recent else ""


def _min_replicas_problem(fields: Mapping[str, str]) -> str:
    good, required = (int(fields.get(f"min_slaves_{name}", "0")) for name in ("good_slaves", "to_write"))
    if good >= required or fields.get("role") != "master":
        return ""
    return f"refuses writes with NOREPLICAS, because it has {good} of {required} min-replicas-to-write"


def _host_memory_problem(fields: Mapping[str, str]) -> str:
    """Describe a primary without `maxmemory` that refuses writes for a host's lack of memory; or empty."""
    refused = {"refusing_jobs": "new jobs", "refusing_writes": "writes"}.get(fields.get("host_memory", ""))
    if refused is None:
        return ""
    return f"refuses {refused} with OOM: it has no maxmemory, and {_fullest_host(fields)} is out of memory"


def _host_memory_warning(fields: Mapping[str, str]) -> str:
    if fields.get("host_memory") != "low" or fields.get("role") != "master":
        return ""
    host = _fullest_host(fields)
    return f"is close to refusing writes with OOM: it has no maxmemory, and {host} is low on memory"


def _fullest_host(fields: Mapping[str, str]) -> str:
    replica = fields.get("host_memory_replica")
    return f"the host of its replica {replica}" if replica else "its host"


def _memory_warning(fields: Mapping[str, str]) -> str:
    """Describe a node that is close to its limit and will not evict; empty otherwise.

    A replica is described only if its limit is the smallest of its shard.
    """
    limit_bytes, is_primary = int(fields.get("maxmemory", "0")), fields.get("role") == "master"
    is_smallest = "maxmemory_node" in fields and "maxmemory_configured" not in fields
    if not limit_bytes or not (is_primary or is_smallest):
        return _host_memory_warning(fields)
    ratio, reason = _counted_bytes(fields) / limit_bytes, _why_nothing_is_evicted(fields)
    if ratio < NEARLY_FULL_RATIO or not reason:
        return ""
    usage = f"uses {100 * ratio:.0f} % of {_describe_limit(fields)}"
    if not is_primary:
        return (
            f"{usage}, the smallest limit of its shard, at which its primary refuses writes, because {reason}"
        )
    jobs_bytes = int(fields.get("maxmemory_jobs", "0"))
    jobs = f"; it refuses new jobs from {100 * jobs_bytes / limit_bytes:.0f} %" if jobs_bytes else ""
    return f"{usage} and will refuse writes when it is full, because {reason}{jobs}"


def _describe_limit(fields: Mapping[str, str]) -> str:
    origin = f", set by {fields.get('maxmemory_node')}" if "maxmemory_configured" in fields else ""
    return f"maxmemory ({int(fields['maxmemory']) / 2**20:.1f} MiB{origin})"


def _counted_bytes(fields: Mapping[str, str]) -> int:
    return int(fields.get("used_memory", "0")) - int(fields.get("mem_not_counted_for_evict", "0"))


def _why_nothing_is_evicted(fields: Mapping[str, str]) -> str:
    """Return why the node's policy cannot evict any of its keys, or an empty string if it can."""
    policy = fields.get("maxmemory_policy", "")
    has_expiring = any(
        int(parse_pairs(value).get("expires", "0"))
        for name, value in fields.items()
        if _DB_FIELD_PATTERN.fullmatch(name)
    )
    if policy.startswith("allkeys-") or (policy.startswith("volatile-") and has_expiring):
        return ""
    if policy == "noeviction":
        return "the policy is noeviction"
    return "the policy evicts only keys with an expiry, of which there are none"


def _coordination_problem(fields: Mapping[str, str]) -> str:
    is_enforced = int(fields.get("maxmemory", "0")) and fields.get("role") == "master"
    limit_bytes = int(fields.get("maxmemory_coordination", "0")) if is_enforced else 0
    if not limit_bytes or int(fields.get("used_memory_coordination", "0")) < limit_bytes:
        return ""
    return (
        f"refuses new locks and rate limits with OOM: {COORDINATION_SETTING} ({limit_bytes / 2**20:.1f} MiB) "
        "is reached"
    )


def memory_advice(fields: Mapping[str, str]) -> str:
    """Recommend a policy or more memory if that would clearly raise the hit rate; empty otherwise."""
    if "advice_hit_rate" not in fields:
        return ""
    current_rate = float(fields["advice_hit_rate"])
    rates = {
        name.removeprefix(_ADVICE_FIELD_PREFIX): float(rate)
        for name, rate in fields.items()
        if name.startswith(_ADVICE_FIELD_PREFIX)
    }
    policies = {name: rate for name, rate in rates.items() if not name.startswith("memory_")}
    options = [(rate, f"with maxmemory-policy {name}") for name, rate in policies.items()]
    rate, option = max(options, default=(0.0, ""))
    if rate < current_rate + HIT_RATE_GAIN_MIN:
        # Suggest more memory only if no policy helps, as a policy change is free.
        rate, option = rates.get("memory_125", 0.0), "with 25 % more memory"
    if rate < current_rate + HIT_RATE_GAIN_MIN:
        return ""
    return f"would have a hit rate of {rate:.0f} % {option}, up from {current_rate:.0f} %"


def _disk_problems(fields: Mapping[str, str]) -> Iterator[str]:
    if fields.get("rdb_last_bgsave_status") == "err":
        yield "could not save its RDB snapshot"
    if problem := aof_problem(fields):
        yield problem


def aof_problem(fields: Mapping[str, str]) -> str:
    """Describe a failed write or rewrite of the AOF; empty otherwise."""
    if fields.get("aof_last_write_status") == "err":
        return "cannot write its append-only file"
    if fields.get("aof_last_bgrewrite_status") == "err" and (
        fields.get("aof_enabled") == "1" or "aof_fsynced_offset" in fields
    ):
        # Until the first rewrite succeeds, the AOF is unusable even if appends succeed.
        return "could not rewrite its append-only file"
    return ""


def _link_problems(fields: Mapping[str, str]) -> Iterator[str]:
    seconds = int(fields.get("master_link_problem_since_seconds", "0"))
    if seconds >= LINK_GRACE_S:
        yield f"has made no replication progress for {seconds} s: {fields['master_link_problem']}"
    for number in range(min(int(fields.get("connected_slaves", "0")), len(fields))):
        lag = parse_pairs(fields.get(f"slave{number}_behind", ""))
        if int(lag.get("seconds", "0")) >= LINK_GRACE_S:
            replica = parse_pairs(fields[f"slave{number}"])
            address = f"{replica['ip']}:{replica['port']}"
            lag_text = f"lagging for {lag['seconds']} s"
            yield f"has a replica that has been {lag_text}: {address} is {lag['bytes']} bytes behind"


def parse_pairs(text: str) -> dict[str, str]:
    """Parse the value of an INFO field such as `keys=3,expires=1`."""
    return dict(part.partition("=")[::2] for part in text.split(",")) if text else {}
