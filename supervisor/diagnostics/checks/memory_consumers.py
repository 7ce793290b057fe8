"""Finds the memory that counts towards `maxmemory` but that deleting keys does not free. No I/O."""

import attrs

from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.supervisor.configuration.cluster_config import NodePlan
from pycluster.supervisor.diagnostics.checks.context import CheckContext
from pycluster.supervisor.diagnostics.checks.remedies import CommandFormatter
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.monitoring.node_problems import NEARLY_FULL_RATIO
from pycluster.supervisor.monitoring.report.limits import describe_size

NOTE_RATIO, PROBLEM_RATIO = 0.25, 0.5
"""The fractions of `maxmemory` from which a consumer that causes evictions is a note, and a problem."""
TRACKING_TARGET_RATIO = 0.1
"""The fraction of `maxmemory` that the suggested limit grants the tracking table."""
TRACKED_KEY_BYTES = 100
"""The approximate size of a tracked key with a short name. INFO reports only the number of tracked keys."""


@attrs.frozen
class _Consumer:
    size_bytes: int
    description: str
    remedy: Remedy


def check_memory_consumers(cluster: CheckContext, plan: NodePlan, reply: NodeInfo) -> Finding | None:
    """Report a full node whose tracking table, scripts or functions displace its keys."""
    limit_bytes = reply.number("maxmemory")
    shortage = reply.problems.memory or reply.problems.memory_warning
    is_evicting = reply.number("evicted_keys") and reply.counted_bytes >= NEARLY_FULL_RATIO * limit_bytes
    if not limit_bytes or reply.problems.is_coordination_full or not (shortage or is_evicting):
        return None
    consumers = (each(plan, reply, cluster.format_cmd) for each in (_tracking_table, _scripts, _functions))
    largest = max(consumers, key=lambda each: each.size_bytes)
    if largest.size_bytes < NOTE_RATIO * limit_bytes:
        return None
    if shortage:
        affects = cluster.impact(plan.node_id, operations="writes")
        problem, is_fault = f"{shortage}; {largest.description}", bool(reply.problems.memory)
        return Finding("trouble", plan.name, problem, largest.remedy, affects, is_fault=is_fault)
    problem = f"evicts keys at its maxmemory of {describe_size(limit_bytes)}, while {largest.description}"
    affects = cluster.impact(plan.node_id, operations="the hit rate")
    is_note = largest.size_bytes < PROBLEM_RATIO * limit_bytes
    return Finding("memory-consumer", plan.name, problem, largest.remedy, affects, is_note=is_note)


def _tracking_table(plan: NodePlan, reply: NodeInfo, format_cmd: CommandFormatter) -> _Consumer:
    count = reply.number("tracking_total_keys")
    # Without keys, the remainder of the dataset is the table, however long the tracked names are.
    lua_bytes = reply.number("used_memory_scripts") + reply.number("used_memory_vm_total")
    remainder_bytes = reply.number("used_memory_dataset") - lua_bytes
    size_bytes = count * TRACKED_KEY_BYTES if reply.keys_count or not count else remainder_bytes
    count_max = max(int(count * TRACKING_TARGET_RATIO * reply.number("maxmemory") / max(size_bytes, 1)), 1)
    # A lower limit alone removes the entries slowly, and does not release the table's capacity.
    commands = f"config set tracking-table-max-keys {count_max}", f"restart {plan.name}"
    action = "limit the table, and restart the node to free it"
    return _Consumer(
        size_bytes,
        f"the tracking table of client-side caching uses an estimated {describe_size(max(size_bytes, 0))} "
        f"for {count} key names",
        Remedy(action, " && ".join(map(format_cmd, commands)), needs_supervisor=True),
    )


def _scripts(plan: NodePlan, reply: NodeInfo, format_cmd: CommandFormatter) -> _Consumer:
    size_bytes = reply.number("used_memory_scripts_eval")
    action = "make the application pass values as arguments instead of generating scripts, and flush them"
    return _Consumer(
        size_bytes,
        f"{reply.number('number_of_cached_scripts')} cached scripts use {describe_size(size_bytes)}",
        Remedy(action, f"{format_cmd(f'cli --port {plan.port}')} SCRIPT FLUSH"),
    )


def _functions(plan: NodePlan, reply: NodeInfo, format_cmd: CommandFormatter) -> _Consumer:
    # A library occupies twice the size of its source code, which is what INFO reports.
    size_bytes = 2 * reply.number("used_memory_functions")
    action = "remove unused libraries with FUNCTION DELETE, then list the rest, which frees compiled copies"
    return _Consumer(
        size_bytes,
        f"{reply.number('number_of_libraries')} function libraries use {describe_size(size_bytes)}",
        Remedy(action, f"{format_cmd(f'cli --port {plan.port}')} FUNCTION LIST"),
    )
