"""Finds nodes of this host that are out of memory or cannot write their files, for `doctor`. No I/O."""

import math
from collections.abc import Iterator

from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.node_settings import NOEVICTION, POLICY, own_settings, settings_of
from pycluster.supervisor.look.findings import Finding
from pycluster.supervisor.look.live_findings import Answers
from pycluster.supervisor.look.remedies import Remedy, Words, cli_of_node
from pycluster.supervisor.report.node_replies import NodeReply
from pycluster.supervisor.settings.memory import SHARE_BYTES_MIN, cache_bytes, size_of

GROWTH = 1.5
"""The suggested memory limit for a full node, as a multiple of its current usage."""
_MIB = 1 << 20


def in_resources(config: ClusterConfig, answers: Answers, words: Words) -> Iterator[Finding]:
    """Report the disk and memory problems that the nodes themselves report. Works without a supervisor."""
    for plan in config.staying_nodes:
        answer = answers.nodes.get(plan.node_id)
        if answer is None or (reply := answer.reply) is None:
            continue
        if problem := reply.disk_problem:
            remedy = _write_again(config, plan, problem, words)
            yield Finding(kind="trouble", where=plan.name, problem=problem, remedy=remedy)
        if problem := reply.memory_problem:
            remedy = _raise_limit(config, plan, reply, words)
            yield Finding(kind="trouble", where=plan.name, problem=problem, remedy=remedy)


def _write_again(config: ClusterConfig, plan: NodePlan, problem: str, words: Words) -> Remedy:
    action = (
        f"free disk space or fix the error that `{words(f'logs {plan.name}')}` shows, then write the file"
    )
    return Remedy(
        action, f"{cli_of_node(config, plan)} {'bgrewriteaof' if 'append-only' in problem else 'bgsave'}"
    )


def _raise_limit(config: ClusterConfig, plan: NodePlan, reply: NodeReply, words: Words) -> Remedy:
    """Raise the limit through the setting that determines it, as other settings would have no effect."""
    action = "delete keys, choose an evicting maxmemory-policy, or"
    configured = size_of(settings_of(config, plan).get("maxmemory", "0"))
    wanted = _MIB * math.ceil(
        max(GROWTH * max(reply.used_bytes, reply.maxmemory_bytes), SHARE_BYTES_MIN) / _MIB
    )
    if not configured or configured >= wanted:
        command = f"{cli_of_node(config, plan)} config set maxmemory {configured}"
        return Remedy(f"{action} undo the CONFIG SET that lowered this node's limit", command)
    size, options = _size(wanted), []
    if plan.plain_port:
        kind = "memcached" if plan.plain_port in config.caches_of_memcached else "plain"
        options.append(f"--{kind}-port {plan.plain_port},maxmemory={size}")
        grown = [each for each in config.staying_nodes if each.plain_port == plan.plain_port]
    else:
        grown = [each for each in config.staying_nodes if not own_settings(config, each).get("maxmemory")]
    if config.cache and (plan.plain_port or "maxmemory" not in config.common):
        # One extra MiB per node compensates for the rounding of the per-node limits.
        total = cache_bytes(config.cache) + len(grown) * (wanted - configured + _MIB)
        options.append(f"--cache {_size(total)}")
        if config.given.get(POLICY) == NOEVICTION and POLICY not in config.common:
            # `--cache` alone would make the nodes evict.
            options.append(f"--{POLICY} {NOEVICTION}")
    command = f"config set maxmemory {size}" if "maxmemory" in config.common else f"up --maxmemory {size}"
    return Remedy(
        f"{action}, if the host has enough memory, raise the limit",
        words(f"up {' '.join(options)}" if options else command),
        needs_supervisor=True,
    )


def _size(size_bytes: int) -> str:
    return f"{math.ceil(size_bytes / _MIB)}mb"
