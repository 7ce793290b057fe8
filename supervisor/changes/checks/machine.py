"""Checks on the machine or container: memory, the open file limit and file ownership."""

import pwd
import resource
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path

from pycluster.runtime.sockets.client_sockets import check_group
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.memory import (
    BACKLOG_DEFAULT,
    DATA_BYTES_MIN,
    backlog_bytes,
    cache_bytes,
    describe_budget_remedy,
    parse_size,
    recommended_budget_bytes,
    total_memory_bytes,
)
from pycluster.supervisor.directory.node_settings import (
    cache_budget_bytes,
    effective_settings,
    maxmemory_bytes,
)
from pycluster.supervisor.errors import InputError

OPEN_FILES_MIN = 256
"""Below this limit, a node has almost no descriptors left for clients."""


def check_open_file_limit() -> None:
    """Raise `InputError` if the open file limit is too low to run a node."""
    _soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard != resource.RLIM_INFINITY and hard < OPEN_FILES_MIN:
        raise InputError(
            f"the open file limit of {hard} is too low to run a node; raise it (see `ulimit -Hn`)"
        )


def check_socket_group(settings: Mapping[str, str]) -> None:
    """Raise `InputError` if nodes cannot assign their Unix sockets to `unixsocketgroup`, and so would have no
    Unix sockets.
    """
    if group := settings.get("unixsocketgroup"):
        try:
            check_group(group)
        except OSError as exc:
            raise InputError(f"--unixsocketgroup {group}: {exc.strerror} on this host") from exc


def owner_of(path: Path) -> str:
    """Return the name of the user who owns a file or directory."""
    owner = path.stat().st_uid
    try:
        return pwd.getpwuid(owner).pw_name
    except KeyError:
        return f"user {owner}"


def memory_warnings(config: ClusterConfig) -> list[str]:
    """Warn if the nodes' memory limits exceed the available memory, or leave too little for data."""
    settings = [effective_settings(config, plan) for plan in config.active_nodes]
    limits = [each.get("maxmemory", "") for each in settings]
    return [
        *_overcommit_warnings(limits, config.supervisor_pid),
        *(_backlog_warnings(settings) if config.replicas else []),
    ]


def budget_notes(config: ClusterConfig) -> list[str]:
    """Report limits that fit but exceed the recommended budget, or a percentage that was reduced to it."""
    total, count = total_memory_bytes(config.supervisor_pid), len(config.active_nodes)
    limits = sum(maxmemory_bytes(config, plan.plain_port) for plan in config.active_nodes)
    if recommended_budget_bytes(total, count) < limits:
        problem = f"the nodes may use {limits >> 20} of {total >> 20} MiB, which leaves too little spare"
        return [f"warning: {problem}; {describe_budget_remedy(total, count)}"] if limits <= total else []
    if config.cache and (budget := cache_budget_bytes(config)) < cache_bytes(
        config.cache, config.supervisor_pid
    ):
        return [
            f"--cache {config.cache} is {budget >> 20}mb here, the safe size for "
            f"{count} nodes in {total >> 20} MiB"
        ]
    return []


def _backlog_warnings(settings: Sequence[Mapping[str, str]]) -> list[str]:
    """Warn about limits that leave too little for data after the replication backlog is subtracted."""
    pairs = {
        (limit, each.get("repl-backlog-size", BACKLOG_DEFAULT))
        for each in settings
        if (limit := each.get("maxmemory", ""))
    }
    return [
        f"maxmemory {limit} includes the replication backlog, which leaves almost no memory for "
        "data; raise the limit"
        for limit, backlog in sorted(pairs)
        if 0 < parse_size(limit) < backlog_bytes(parse_size(backlog), parse_size(limit)) + DATA_BYTES_MIN
    ]


def _overcommit_warnings(limits: Sequence[str], supervisor_pid: int | None) -> list[str]:
    total_limit = sum(parse_size(limit) * count for limit, count in Counter(limits).items() if limit)
    if total_limit <= (available := total_memory_bytes(supervisor_pid)):
        return []
    each = f" with maxmemory {limits[0]}" if len(set(limits)) == 1 else ""
    return [
        f"{len(limits)} nodes{each} may use {_format_gib(total_limit)}, but only "
        f"{_format_gib(available)} is available, so the OOM killer may terminate some of them; "
        f"{describe_budget_remedy(available, len(limits))}"
    ]


def _format_gib(size: int) -> str:
    return f"{size / (1 << 30):.1f} GiB"
