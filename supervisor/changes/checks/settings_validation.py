"""Validates a cluster-wide settings change against this host's nodes before any node applies it."""

from collections.abc import Mapping, Sequence

import hiredis

from pycluster.runtime.lifecycle.release import is_outdated
from pycluster.runtime.parsing.info import parse_info_fields
from pycluster.runtime.setting_scopes import FAILOVER_SETTINGS, PER_HOST_SETTINGS, SECRET_SETTINGS
from pycluster.runtime.shard_kind import PERSISTENCE_SETTINGS
from pycluster.runtime.user_lines import USER_SETTING_PREFIX, USERS, users_in_setting_names
from pycluster.supervisor.changes.checks.eviction_policies import check_no_new_eviction
from pycluster.supervisor.changes.checks.machine import memory_warnings
from pycluster.supervisor.changes.checks.new_stores import check_new_stores
from pycluster.supervisor.changes.checks.open_files import max_clients_for_fd_limit
from pycluster.supervisor.changes.checks.user_limits import check_user_count
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING
from pycluster.supervisor.configuration.memory import NOEVICTION, POLICY_SETTING, check_node_limit
from pycluster.supervisor.configuration.port_entries import is_port_entry, names_of_settings, port_entries
from pycluster.supervisor.configuration.settings import (
    MAXCLIENTS_DEFAULT,
    check_combination,
    check_names,
    check_settings,
    trial_engine,
)
from pycluster.supervisor.configuration.users import check_no_acl_file
from pycluster.supervisor.diagnostics.decompression import nodes_switching_off, predict_decompression
from pycluster.supervisor.diagnostics.versions import known_versions
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.adoption import bus_startup_settings
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import (
    check_maxmemory_share,
    effective_settings,
    eviction_policy,
    maxmemory_bytes,
    shard_settings,
)
from pycluster.supervisor.errors import InputError, InvalidChangeError
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.monitoring.connections.probe import Target, execute, map_concurrently, reply_to_dict
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.wording import group_by_problem, join_truncated
lazy from pycluster.node.setting_facts import facts_by_name

MAXCLIENTS = "maxclients"
_CLUSTER_MANAGED_SETTINGS = {
    "dir": "each node has its own folder inside the cluster directory",
    "port": "a cluster keeps the ports that it was created with",
    "replicaof": "the cluster manages replication; use CLUSTER REPLICATE to move a replica",
    "unixsocket": "all nodes would listen on the same socket path",
}
"""Settings that no command can change, with the reason."""


def check_change(
    directory: ClusterDirectory,
    config: ClusterConfig,
    given: Mapping[str, str],
    unset: Sequence[str],
    *,
    is_forced: bool = False,
) -> list[str]:
    """Raise `InputError` if these settings cannot be applied cluster-wide. Queries the running local nodes.

    Returns the harm that the change would do on this host by switching compression off. Raises
    `SupervisorError` if this host would be unable to store the settings.
    """
    settings = {name: value for name, value in given.items() if _is_setting(name)}
    check_names(settings.keys())
    for name in settings:
        if problem := cluster_wide_restriction(name):
            raise InputError(f"{name}: {problem}")
    check_settings(settings)
    if users_in_setting_names([*given, *unset]):
        check_no_acl_file(config.settings)
    after = config.with_cluster_wide_change(given, unset)
    check_user_count(config.settings, after.settings)
    check_combination(after.settings)
    _check_port_entries(directory, after, given)
    if names_of_settings([*given, *unset]) & {
        *PERSISTENCE_SETTINGS
    } and "appendonly" not in names_of_settings(given):
        _check_one_save_rule(HostState(directory, config))
    if POLICY_SETTING not in names_of_settings([*given, *filter(is_port_entry, unset)]):
        check_no_new_eviction(config, after)
    if bus_startup_settings(after) != bus_startup_settings(config):
        options = " ".join(f"--{name} {value}" for name, value in given.items()) or "--NAME VALUE"
        raise InputError(
            f"{', '.join([*given, *unset])}: each host's bus also uses this setting and only "
            f"reads it at startup; run `up {options}` on one host after another"
        )
    names = [each for each in (*given, *unset) if _is_setting(each)]
    # Like Redis, a port accepts any memory limit.
    if names and (notes := [note for note in memory_warnings(after) if note not in memory_warnings(config)]):
        raise InputError("; ".join(notes))
    if "maxmemory" in (*given, *unset):
        _check_maxmemory(after, given.get("maxmemory"))
    check_nodes(directory, after, names)
    check_new_stores(directory, config, after)
    # Skip the check for user changes: a full disk must not prevent revoking access.
    if names:
        directory.check_writable(after)
    losses = predict_decompression(directory, config, after, nodes_switching_off(after, [*given, *unset]))
    if losses and port_entries(given) and not is_forced:
        command = format_command(f"config set {COMPRESSION_SETTING} no", directory.path)
        raise InputError(f"{'; '.join(losses)}; raise maxmemory, or confirm with `{command}`")
    return losses


def _is_setting(name: str) -> bool:
    """Return whether a name in the cluster map is that of a setting for all nodes."""
    return not (name.startswith(USER_SETTING_PREFIX) or is_port_entry(name))


def _check_one_save_rule(host: HostState) -> None:
    """Raise `InputError` while a process of release 0.10.0 runs, for which `save` also decides the AOF."""
    if old := [name for name, each in known_versions(host).items() if each and is_outdated(each, "0.11.0")]:
        raise InputError(
            f"on {join_truncated(old)}, save still decides the append-only file too; finish the upgrade "
            "first, or set appendonly in the same command"
        )


def _check_port_entries(directory: ClusterDirectory, after: ClusterConfig, given: Mapping[str, str]) -> None:
    """Raise `InputError` if the nodes behind a port cannot keep the settings that a client has given them."""
    entries = port_entries(given)
    for _port, name in entries:
        if name not in facts_by_name():
            raise InputError(f"{name}: this version does not support the setting")
        if name in FAILOVER_SETTINGS:
            raise InputError(
                f"{name}: each host's bus also uses it; run `pycluster up --{name} VALUE` on each host"
            )
        if problem := cluster_wide_restriction(name):
            raise InputError(f"{name}: {problem}")
    for port in {each.port for each in entries}:
        check_combination(shard_settings(after, port).values)
        names = [each.setting for each in entries if each.port == port and each.setting != "maxmemory"]
        check_nodes(
            directory, after, names, only=[plan for plan in after.active_nodes if plan.plain_port == port]
        )


def _check_maxmemory(after: ClusterConfig, maxmemory: str | None) -> None:
    """Raise `InputError` if `up` or a running node would refuse this limit. None means no limit is set."""
    if maxmemory is None:
        check_maxmemory_share(after)
        return
    if after.cache:
        check_node_limit(maxmemory)
    # CONFIG SET can be stricter than startup, and a node would only reject the value after the commit.
    try:
        with trial_engine({}) as engine:
            engine.config_set({"maxmemory": maxmemory})
    except InputError as exc:
        raise InputError(f"maxmemory {maxmemory}: {str(exc).rpartition(' - ')[2]}") from exc


def check_nodes(
    directory: ClusterDirectory,
    after: ClusterConfig,
    names: Sequence[str],
    *,
    only: Sequence[NodePlan] | None = None,
) -> None:
    """Raise `InputError` if a running local node cannot apply a change of the named settings.

    `only` restricts the check to these nodes.
    """
    alive = adoption.running_nodes(directory, after)
    plans = [plan for plan in (after.active_nodes if only is None else only) if plan.node_id in alive]

    def check(plan: NodePlan) -> tuple[str, str]:
        return plan.name, _node_problem(after, plan, alive[plan.node_id].identity.pid, names)

    found = map_concurrently(check, plans)
    problems = group_by_problem([each for each in found if each[1]], ": ")
    if problems:
        raise InputError("; ".join(problems))


def check_maxmemory_shares(directory: ClusterDirectory, before: ClusterConfig, after: ClusterConfig) -> None:
    """Raise `InputError` if `--cache` is too small for new nodes, or for a running `noeviction` node."""
    if len(after.nodes) > len(before.nodes):
        check_maxmemory_share(after)
    if not (before.cache or after.cache):
        return
    plans = [
        plan for plan in after.active_nodes if plan in before.nodes and lowers_maxmemory(before, after, plan)
    ]
    try:
        check_nodes(directory, after, ["maxmemory"], only=plans)
    except InputError as exc:
        raise InvalidChangeError(exc.reason) from exc


def lowers_maxmemory(before: ClusterConfig, after: ClusterConfig, plan: NodePlan) -> bool:
    """Return whether a node gets a lower memory limit."""
    old, new = (maxmemory_bytes(each, plan.plain_port) for each in (before, after))
    return new > 0 and not 0 < old <= new


def cluster_wide_restriction(name: str) -> str:
    """Return why a setting cannot be changed cluster-wide at runtime, or an empty string if it can."""
    if name == "aclfile":
        return "this is a per-host setting; run `up --aclfile FILE` on each host"
    if name in _CLUSTER_MANAGED_SETTINGS:
        return _CLUSTER_MANAGED_SETTINGS[name]
    if name in ("requirepass", USERS):
        return f"use `pycluster acl` or `up --{name}` to change users and passwords on all hosts"
    if name in SECRET_SETTINGS or name in PER_HOST_SETTINGS:
        return f"this is a per-host setting; run `up --{name} VALUE` on each host"
    if not facts_by_name()[name]["changes_live"]:
        return f"can't set immutable config: run `up --{name} VALUE` on one host after another"
    return ""


def _node_problem(after: ClusterConfig, plan: NodePlan, pid: int, names: Sequence[str]) -> str:
    """Return why a running node cannot apply its new settings, or an empty string if it can."""
    commands = [("INFO", "memory"), *(("CONFIG", "GET", name) for name in names)]
    try:
        info, *known = execute(Target.for_local_node(after, plan), commands)
    except OSError:
        # The node is busy; it receives the settings once it responds.
        return ""
    if isinstance(info, hiredis.ReplyError) or not isinstance(info, str):
        return ""
    for name, reply in zip(names, known, strict=True):
        if not reply:
            return f"the node's version does not support {name}"
    if MAXCLIENTS in names:
        wanted = int(effective_settings(after, plan).get(MAXCLIENTS, MAXCLIENTS_DEFAULT))
        current = int(str(reply_to_dict(known[names.index(MAXCLIENTS)])[MAXCLIENTS]))
        if wanted > current and (supported := max_clients_for_fd_limit(pid, wanted)) < wanted:
            return f"the open file limit is too low for {wanted} clients; use at most {supported}"
    memory = parse_info_fields(info)
    used_bytes = int(memory.get("used_memory", "0")) - int(memory.get("mem_not_counted_for_evict", "0"))
    limit_bytes = maxmemory_bytes(after, plan.plain_port)
    if limit_bytes < int(memory.get("maxmemory", "0")):
        used_bytes += int(memory.get("value_compression_allowance_bytes", "0"))
    # A node that is already full must not block a change that leaves it no worse off.
    is_no_worse = (
        memory.get("maxmemory_policy") == "noeviction" and 0 < int(memory["maxmemory"]) <= limit_bytes
    )
    is_noeviction = eviction_policy(after, plan.plain_port) == NOEVICTION
    if "maxmemory" in names and 0 < limit_bytes < used_bytes and is_noeviction and not is_no_worse:
        evicts = memory.get("maxmemory_policy", "noeviction") != "noeviction"
        hint = " (the policy would become noeviction; set another with --maxmemory-policy)" if evicts else ""
        if plan.plain_port:
            hint = f"; give port {plan.plain_port} more memory, or delete some of its keys first"
        return (
            f"{used_bytes / 2**20:.1f} MiB are used and eviction is off, so a limit of "
            f"{effective_settings(after, plan)['maxmemory']} would make the node reject writes{hint}"
        )
    return ""
