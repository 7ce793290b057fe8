"""Reconciles the settings of running nodes, with CONFIG SET or, for immutable settings, with a restart.

A node's process knows which settings it lacks (`node/settings/assignment.py`). The supervisor assigns the
wanted settings, sends the commands for the pending ones, and confirms those that succeeded.
"""

import json
import socket
import time
from collections.abc import Callable, Collection, Mapping
from functools import partial
from pathlib import Path
from typing import Any

import attrs
import hiredis

from pycluster.node.file_names import SETTINGS_SOCKET_NAME
from pycluster.node.settings.layers import member_settings
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.redis_conf import KEPT_NAME, ConfigFileError, split_args
from pycluster.runtime.shard_kind import PERSISTENCE_DEFAULT_SETTING
from pycluster.runtime.user_lines import (
    DEFAULT_USER,
    USER_SETTING_PREFIX,
    USERS,
    each_line,
    join_args,
    users_in_setting_names,
)
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING, is_compression_on
from pycluster.supervisor.configuration.memory import EVICTION_SETTINGS
from pycluster.supervisor.configuration.port_entries import names_at_port
from pycluster.supervisor.configuration.settings import setting_default, trial_engine
from pycluster.supervisor.configuration.users import default_user_rules, lines_by_name
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import has_other_hosts
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import effective_settings
from pycluster.supervisor.errors import InputError, file_error
from pycluster.supervisor.monitoring.connections.probe import (
    PROBE_TIMEOUT_S,
    Target,
    execute,
    map_concurrently,
    reply_to_dict,
)
from pycluster.supervisor.wording import group_by_problem, join_truncated
lazy from pycluster.node.setting_facts import facts_by_name
lazy from pycluster.node.settings.override_file import drop_overrides, read_overrides, update_password

# The error text for a setting that is only read at startup.
_IMMUTABLE_CONFIG_ERROR = "can't set immutable config"
# The error prefix of a node that is running a script.
_BUSY_ERROR = "BUSY"
_UNAFFECTED_TIMEOUT_S = 0.25
"""How long a change waits for a node that it does not affect."""
_AOF_SETTINGS = ("appendonly", PERSISTENCE_DEFAULT_SETTING)
_USERS_PER_BATCH = 500
"""Few enough commands for a busy node to answer them within the timeout."""
_LIMITS_TIMEOUT_S = 2.0
_LIMITS_POLL_INTERVAL_S = 0.01


@attrs.frozen(kw_only=True)
class NodeProgress:
    """The outcome of the latest attempt to reconcile a node's process.

    Attributes:
        version: The version of the cluster-wide settings that the node has applied; None if it is unknown.
        pending: Maps each setting or user (`user NAME`) that the node lacks to the version that changed it.
        errors: The node's error for each pending name that it has rejected or only reads at startup. These
            names are not sent again until they change.
        silence: Why the node has not responded; empty if it has.
    """

    version: int | None = None
    pending: Mapping[str, int] = attrs.field(factory=dict)
    errors: Mapping[str, str] = attrs.field(factory=dict)
    silence: str = ""

    def rejections(self, since: int = -1) -> dict[str, str]:
        """Return the errors for the values that the node has rejected among those newer than `since`."""
        return {
            name: text
            for name, text in self.errors.items()
            if self.pending[name] > since and _IMMUTABLE_CONFIG_ERROR not in text
        }

    def describe(self, since: int = -1) -> str:
        """Describe why the node lacks changes that are newer than version `since`; empty if it lacks none."""
        if rejected := [f"{name} ({text})" for name, text in self.rejections(since).items()]:
            return f"rejected the new value of {join_truncated(rejected)}"
        names = [name for name, version in self.pending.items() if version > since]
        if missed := [name for name in names if name not in self.errors]:
            return f"has not applied {join_truncated(missed)}: {_describe_silence(self.silence)}"
        return f"needs a restart to apply {join_truncated(names)}" if names else ""


@attrs.frozen
class ApplyResult:
    """The result of changing the settings of running nodes.

    Attributes:
        to_restart: Nodes that need a restart to apply the whole change.
        problems: Messages about nodes that keep their old settings for another reason.
        settings_rejected: A node has rejected a setting in this attempt.
        progress: The progress of each running node.
    """

    to_restart: tuple[NodePlan, ...] = ()
    problems: tuple[str, ...] = ()
    settings_rejected: bool = False
    progress: Mapping[ProcessIdentity, NodeProgress] = attrs.field(factory=dict)


def ack_replicas_delta(before: ClusterConfig, after: ClusterConfig) -> int:
    """Return the change in the number of replicas that must acknowledge each write.

    The coordinator must never assume more acknowledgements than writes really get. So an increase is applied
    to the nodes first, and a decrease to the bus first.
    """
    return int(after.ack_replicas - before.ack_replicas)


def apply_to_running_nodes(
    directory: ClusterDirectory,
    before: ClusterConfig,
    after: ClusterConfig,
    *,
    dropped: Collection[str] = (),
    previous: Mapping[ProcessIdentity, NodeProgress] | None = None,
) -> ApplyResult:
    """Give all running nodes the settings of `after`. Blocks until each has replied or timed out.

    `dropped` names settings to apply even if unchanged, because their per-node overrides were removed
    (`drop_overrides`) or their files have new contents. If `dropped` names individual users (`user NAME`),
    all other users are left untouched. `previous` is the progress after the previous call.
    """
    to_restart: list[NodePlan] = []
    problems: list[tuple[str, str]] = []
    resized: list[Target] = []
    settings_rejected = False
    alive = adoption.running_nodes(directory, before)
    plans = [plan for plan in before.nodes if plan.node_id in alive]
    identities = [alive[plan.node_id].identity for plan in plans]
    known = [
        _with_changes((previous or {}).get(identity, NodeProgress()), before, after, plan, dropped)
        for plan, identity in zip(plans, identities, strict=True)
    ]
    results = map_concurrently(partial(_reconcile, directory, after), plans, known)
    for plan, old, new in zip(plans, known, results, strict=True):
        failed = new.errors.keys() - old.errors.keys()
        rejected = [text for name, text in new.rejections().items() if name in failed]
        settings_rejected |= bool(rejected)
        problems += [(plan.name, text) for text in dict.fromkeys(rejected)]
        if new.pending.keys() - new.errors.keys():
            problems.append((plan.name, _describe_silence(new.silence)))
        if len(rejected) < len(failed) or _startup_inputs(before, plan) != _startup_inputs(after, plan):
            to_restart.append(plan)
        if "maxmemory" in old.pending.keys() - new.pending.keys():
            resized.append(Target.for_local_node(after, plan))
    if resized and not has_other_hosts(directory):
        _wait_for_equal_limits(resized)
    progress = dict(zip(identities, results, strict=True))
    return ApplyResult(
        tuple(to_restart), tuple(group_by_problem(problems, ": ")), settings_rejected, progress
    )


def needs_restart(before: ClusterConfig, after: ClusterConfig, plan: NodePlan) -> bool:
    """Predict whether a running node must restart to apply `after`."""
    names = changed_settings(before, after, plan).keys() - {USERS}
    is_live = all(facts_by_name()[name]["changes_live"] for name in names)
    return not is_live or _startup_inputs(before, plan) != _startup_inputs(after, plan)


def _startup_inputs(config: ClusterConfig, plan: NodePlan) -> object:
    """Return the startup-only options that determine a node's announced address and its sockets."""
    port = plan.plain_port
    return config.public_host, config.memcached_databases(port), port in config.port_numbers("redis")


def _describe_silence(reason: str) -> str:
    return f"not responding ({reason}); the settings will be applied once it responds"


def _with_changes(
    known: NodeProgress, before: ClusterConfig, after: ClusterConfig, plan: NodePlan, dropped: Collection[str]
) -> NodeProgress:
    """Add a change to the pending settings, so that it is retried and reported if the node is silent."""
    names = [*changed_settings(before, after, plan, dropped)]
    if users := users_in_setting_names(dropped):
        names = [name for name in names if name != USERS] + [USER_SETTING_PREFIX + name for name in users]
    errors = {
        name: text
        for name, text in known.errors.items()
        if name not in names and not (USERS in names and name.startswith(USER_SETTING_PREFIX))
    }
    pending = {**known.pending, **dict.fromkeys(names, after.common_version or 0)}
    return NodeProgress(version=known.version, pending=pending, errors=errors)


def _reconcile(
    directory: ClusterDirectory, config: ClusterConfig, plan: NodePlan, progress: NodeProgress
) -> NodeProgress:
    """Assign `config` to one node, and send the settings that it lacks. Blocks."""
    path = directory.path / SETTINGS_SOCKET_NAME.format(port=plan.port)
    settings, version = member_settings(effective_settings(config, plan)), config.common_version

    def request(timeout_s: float = PROBE_TIMEOUT_S, **fields: object) -> None:
        nonlocal progress
        if reply := _request_node(path, fields, timeout_s):
            pending = {name: progress.pending.get(name, version or 0) for name in sorted(reply["pending"])}
            errors = {name: text for name, text in progress.errors.items() if name in pending}
            progress = NodeProgress(version=reply["version"], pending=pending, errors=errors)

    try:
        is_unaffected = progress.version is not None and progress.pending.keys() <= progress.errors.keys()
        timeout_s = _UNAFFECTED_TIMEOUT_S if is_unaffected else PROBE_TIMEOUT_S
        # Without `knows_defaults`, a node of release 0.10.0 skips `consistency-default`.
        request(timeout_s, settings=settings, version=version, stale=[*progress.pending], knows_defaults=True)
        if not (names := [name for name in progress.pending if name not in progress.errors]):
            return progress
        changes = {
            name: settings[name] if name in settings else setting_default(name)
            for name in names
            if name != USERS and not name.startswith(USER_SETTING_PREFIX)
        }
        users = [name for name in names if name not in changes]
        changes = _with_persistence_default(changes, settings, directory.node_directory(plan))
        errors = {**progress.errors, **_send(Target.for_local_node(config, plan), changes, users, config)}
        errors = {name: text for name, text in errors.items() if name in progress.pending}
        pending = {name: each for name, each in progress.pending.items() if name in errors}
        progress = attrs.evolve(progress, pending=pending, errors=errors)
        request(applied=[name for name in names if name not in errors])
    except OSError as exc:
        return attrs.evolve(progress, silence=str(exc).removeprefix(_BUSY_ERROR).strip() or repr(exc))
    return progress


def _with_persistence_default(
    changes: dict[str, str], settings: Mapping[str, str], folder: Path
) -> dict[str, str]:
    """Send `appendonly` and its default together, because a node takes the former alone as the user's choice.

    A node keeps the value that CONFIG REWRITE has saved in its `folder`. Raises `OSError`.
    """
    if changes.keys().isdisjoint(_AOF_SETTINGS):
        return changes
    try:
        is_overridden = bool(drop_overrides(folder, ["appendonly"], dry_run=True))
    except ConfigFileError as exc:
        raise OSError(f"{folder / KEPT_NAME}: {exc}") from exc
    if is_overridden:
        return {name: value for name, value in changes.items() if name not in _AOF_SETTINGS}
    return changes | {name: settings.get(name, setting_default(name)) for name in _AOF_SETTINGS}


def _request_node(path: Path, request: Mapping[str, object], timeout_s: float) -> Any:
    """Send a request to a node's settings socket. Return None if it has none. Raises `OSError`."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(timeout_s)
        try:
            connection.connect(str(path))
        except FileNotFoundError, ConnectionRefusedError:
            # The node is reconciled again once it has started.
            return None
        connection.sendall(json.dumps(request).encode())
        connection.shutdown(socket.SHUT_WR)
        with connection.makefile("rb") as reply:
            try:
                return json.load(reply)
            except ValueError as exc:
                raise ConnectionError("the node closed the connection") from exc


def _send(
    target: Target, changes: Mapping[str, str], users: Collection[str], config: ClusterConfig
) -> dict[str, str]:
    """Apply settings and users with commands, and return the errors by name. Raises `OSError`."""
    errors = _config_set(target, changes)
    selected_users = () if USERS in users else users_in_setting_names(users)
    if users and (user_errors := _change_users(target, config.settings, selected_users)):
        errors |= dict.fromkeys(users, "; ".join(dict.fromkeys(user_errors)))
    if busy := next((text for text in errors.values() if text.startswith(_BUSY_ERROR)), ""):
        raise OSError(busy)
    return errors


def _wait_for_equal_limits(targets: list[Target]) -> None:
    """Wait until these nodes no longer enforce each other's previous `maxmemory`, which takes a new version
    of the cluster map. If the bus is down, the limits take effect later, and `status` reports that.
    """
    deadline_s = time.monotonic() + _LIMITS_TIMEOUT_S
    while any(map(_has_unequal_limits, targets)) and time.monotonic() < deadline_s:
        time.sleep(_LIMITS_POLL_INTERVAL_S)


def _has_unequal_limits(target: Target) -> bool:
    try:
        return "maxmemory_node:" in str(execute(target, [("INFO", "memory")])[0])
    except OSError:
        # The node has applied the setting, and a busy or restarting node is not worth waiting for.
        return False


def changed_settings(
    before: ClusterConfig, after: ClusterConfig, plan: NodePlan, dropped: Collection[str] = ()
) -> dict[str, str]:
    """Return the settings of one node that differ between the two configs or are in `dropped`."""
    old, new = (member_settings(effective_settings(config, plan)) for config in (before, after))
    dropped = names_at_port(dropped, plan.plain_port)
    if users_in_setting_names(dropped):
        dropped = {USERS, *(name for name in dropped if not name.startswith(USER_SETTING_PREFIX))}
    for name in {*old, *dropped} - new.keys():
        new[name] = setting_default(name)
    return {name: value for name, value in new.items() if old.get(name) != value or name in dropped}


def drop_node_overrides(
    directory: ClusterDirectory,
    config: ClusterConfig,
    settings_for: Callable[[NodePlan], Mapping[str, str]],
    *,
    dry_run: bool = False,
) -> dict[str, str]:
    """Remove the overrides that CONFIG REWRITE has saved for settings that are now set for the cluster.

    Returns the removed setting names, each with the affected nodes. Raises `SupervisorError`.
    """
    if not any((directory.node_directory(plan) / KEPT_NAME).exists() for plan in config.nodes):
        return {}
    dropped: dict[str, str] = {}
    for plan in config.nodes:
        given = settings_for(plan)
        # An ACL file replaces all users saved by CONFIG REWRITE.
        for name in [*given, *([USERS] if given.get("aclfile") else [])]:
            folder = directory.node_directory(plan)
            try:
                found = bool(drop_overrides(folder, [name], dry_run=dry_run))
                if name == "requirepass":
                    found |= update_password(folder, given[name], dry_run=dry_run)
            except ConfigFileError as exc:
                raise InputError(f"{folder / KEPT_NAME}: {exc}") from exc
            except OSError as exc:
                raise file_error(f"cannot change {folder / KEPT_NAME}", exc) from exc
            if found:
                dropped[name] = f"{dropped[name]}, {plan.name}" if name in dropped else plan.name
    return dropped


def users_saved_by_nodes(directory: ClusterDirectory, config: ClusterConfig) -> set[str]:
    """Return the users that nodes have saved with CONFIG REWRITE, but `config` lacks.

    Raises `InputError` or `OSError`.
    """
    found: set[str] = set()
    for folder in map(directory.node_directory, config.nodes):
        try:
            found.update(lines_by_name(read_overrides(folder)))
        except ConfigFileError as exc:
            raise InputError(f"{folder / KEPT_NAME}: {exc}") from exc
    return found - {DEFAULT_USER, *lines_by_name(config.settings)}


def acl_user_commands(lines: str, password: str) -> list[tuple[str, ...]]:
    """Return the ACL commands that define these users. The default user is reset to its defaults unless it is
    listed.
    """
    rules = {"default": default_user_rules(password)}
    rules |= {name: given for name, *given in map(split_args, each_line(lines))}
    return [("ACL", "SETUSER", name, "reset", *given) for name, given in rules.items()]


def _change_users(target: Target, settings: Mapping[str, str], selected_users: Collection[str]) -> list[str]:
    """Replace a node's users with those in `settings`, and return the errors. Raises `OSError`.

    If `selected_users` is not empty, only the users in it are changed.
    """
    if settings.get("aclfile"):
        # Users from an ACL file are loaded by the restart that `aclfile` requires.
        return []
    lines = (
        line for name, line in lines_by_name(settings).items() if not selected_users or name in selected_users
    )
    commands = acl_user_commands("\n".join(lines), settings.get("requirepass", ""))
    try:
        commands = _with_stored_rules(
            [each for each in commands if not selected_users or each[2] in selected_users], settings
        )
    except InputError as exc:
        return [str(exc)]
    [existing] = execute(target, [("ACL", "USERS")])
    if not isinstance(existing, list):
        return [str(existing)]
    wanted = {command[2] for command in commands}
    others = [
        name for name in existing if name not in wanted and (not selected_users or name in selected_users)
    ]
    commands += [("ACL", "DELUSER", *others)] if others else []
    batches = (
        commands[start : start + _USERS_PER_BATCH] for start in range(0, len(commands), _USERS_PER_BATCH)
    )
    replies = [reply for batch in batches for reply in execute(target, batch)]
    return [str(reply) for reply in replies if isinstance(reply, hiredis.ReplyError)]


def _with_stored_rules(commands: list[tuple[str, ...]], settings: Mapping[str, str]) -> list[tuple[str, ...]]:
    """Give each `ACL SETUSER name reset ...` the rules that `acl set` would store; raises `InputError`.

    This drops rules for commands that pycluster lacks. A starting node skips such rules, but ACL SETUSER
    refuses them.
    """
    channels = ["allchannels"] if settings.get("acl-pubsub-default", "").lower() == "allchannels" else []
    lines = (join_args([name, reset, *channels, *rules]) for _acl, _setuser, name, reset, *rules in commands)
    with trial_engine({USERS: "\n".join(lines)}) as engine:
        listed = engine.users_text().decode("utf-8", "surrogateescape")
    stored = {name: rules for _user, name, *rules in (line.split(" ") for line in each_line(listed))}
    return [(*command[:4], *stored[command[2]]) for command in commands]


def _config_set(target: Target, changes: Mapping[str, str]) -> dict[str, str]:
    """Apply settings to a node with CONFIG SET, and return the errors by name. Raises `OSError`."""
    # A certificate and its key must change together. So must the eviction settings, or a lower limit would
    # evict keys under the old policy. A moment with neither snapshots nor an AOF would make the data files
    # obsolete, and the default persistence must match the eviction settings.
    storage = [name for name in changes if name in ("save", *_AOF_SETTINGS, *EVICTION_SETTINGS)]
    tls = [name for name in changes if name.startswith("tls-")]
    groups = [[name] for name in changes if name not in (*tls, *storage, COMPRESSION_SETTING)]
    groups += filter(None, (storage, tls))
    commands = [
        ("CONFIG", "SET", *(arg for name in names for arg in (name, changes[name]))) for names in groups
    ]
    path = changes.get("aclfile")
    if path and reply_to_dict(execute(target, [("CONFIG", "GET", "aclfile")])[0]).get("aclfile") == path:
        # Only the file's contents can have changed, which needs no restart.
        commands[groups.index(["aclfile"])] = ("ACL", "LOAD")
    if COMPRESSION_SETTING in changes:
        # Last, so that a higher limit is in effect before values grow. The user has confirmed any loss.
        force = () if is_compression_on(changes) else ("FORCE",)
        groups.append([COMPRESSION_SETTING])
        commands.append(("CONFIG", "SET", COMPRESSION_SETTING, changes[COMPRESSION_SETTING], *force))
    return {
        name: str(reply)
        for names, reply in zip(groups, execute(target, commands), strict=True)
        if isinstance(reply, hiredis.ReplyError)
        for name in names
    }
