"""Changes the settings of running nodes with CONFIG SET, or with a restart for immutable settings."""

import time
from collections.abc import Callable, Collection, Mapping

import attrs
import hiredis

from pycluster.bus.spec import spec_fields_from_settings
from pycluster.node.settings.layers import member_settings
from pycluster.runtime.redis_conf import KEPT_NAME, ConfigFileError, split_args
from pycluster.runtime.user_lines import USER_SETTING_PREFIX, USERS, each_line, users_in_setting_names
from pycluster.supervisor.connections.probe import Target, execute, reply_to_dict
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import has_other_hosts
from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import effective_settings
from pycluster.supervisor.errors import InputError, file_error
from pycluster.supervisor.settings.compression import COMPRESSION_SETTING, is_compression_on
from pycluster.supervisor.settings.eviction import EVICTION_SETTINGS
from pycluster.supervisor.settings.port_entries import names_at_port
from pycluster.supervisor.settings.settings import setting_default
from pycluster.supervisor.settings.user_rules import apply_user_rules
from pycluster.supervisor.settings.users import default_user_rules
from pycluster.supervisor.wording import group_by_problem

# The error text for a setting that is only read at startup.
_IMMUTABLE_CONFIG_ERROR = "can't set immutable config"
# The error prefix of a node that is running a script.
_BUSY_ERROR = "BUSY"
_LIMITS_TIMEOUT_S = 2.0
_LIMITS_POLL_INTERVAL_S = 0.01


@attrs.frozen
class ApplyResult:
    """The result of changing the settings of running nodes.

    Attributes:
        to_restart: Nodes that need a restart to apply the whole change.
        problems: Messages about nodes that keep their old settings for another reason.
        unapplied_settings: By node id, the settings that were not applied because the node did not respond.
        sent_settings: By node id, the settings that a responding node has applied or rejected.
        rejections: By node id, the error for each setting that the node rejected.
    """

    to_restart: tuple[NodePlan, ...] = ()
    problems: tuple[str, ...] = ()
    unapplied_settings: Mapping[str, Collection[str]] = attrs.field(factory=dict)
    sent_settings: Mapping[str, Collection[str]] = attrs.field(factory=dict)
    rejections: Mapping[str, Mapping[str, str]] = attrs.field(factory=dict)

    @property
    def settings_rejected(self) -> bool:
        """True if a node rejected a setting."""
        return any(self.rejections.values())


def ack_replicas_delta(before: ClusterConfig, after: ClusterConfig) -> int:
    """Return the change in the number of replicas that must acknowledge each write.

    The coordinator must never assume more acknowledgements than writes really get. So an increase is applied
    to the nodes first, and a decrease to the bus first.
    """
    return int(
        spec_fields_from_settings(after.settings)["ack_replicas"]
        - spec_fields_from_settings(before.settings)["ack_replicas"]
    )


def apply_to_running_nodes(
    directory: ClusterDirectory,
    before: ClusterConfig,
    after: ClusterConfig,
    *,
    dropped: Collection[str] = (),
    only: Collection[NodePlan] = (),
) -> ApplyResult:
    """Apply the changed settings to all running nodes. Blocks until each has replied or timed out.

    `only` restricts the change to these nodes. `dropped` names settings to apply even if unchanged, because
    their per-node overrides were removed (`drop_overrides`) or their files have new contents. If `dropped`
    names individual users (`user NAME`), all other users are left untouched.
    """
    # A node reports its address to the bus only once, when it joins.
    address_changed = before.public_host != after.public_host
    to_restart: list[NodePlan] = []
    problems: list[tuple[str, str]] = []
    unapplied_settings: dict[str, Collection[str]] = {}
    sent_settings: dict[str, Collection[str]] = {}
    rejections: dict[str, dict[str, str]] = {}
    selected_users = users_in_setting_names(dropped)
    # A node receives its listening sockets only at startup.
    ports_changed = {
        plan
        for plan in before.nodes
        if before.memcached_databases(plan.plain_port) != after.memcached_databases(plan.plain_port)
        or (plan.plain_port in before.redis_ports) != (plan.plain_port in after.redis_ports)
    }
    changes_by_node = {
        plan: changes
        for plan in only or before.nodes
        if (changes := changed_settings(before, after, plan, dropped))
        or address_changed
        or plan in ports_changed
    }
    alive = adoption.running_nodes(directory, before) if changes_by_node else {}
    for plan, changes in changes_by_node.items():
        if COMPRESSION_SETTING in changes and not is_compression_on(changes):
            problems += [(plan.name, text) for text in _remove_compression_markers(directory, plan)]
        if plan.node_id not in alive:
            continue
        lines = changes.pop(USERS, None)
        changed_users = (
            () if lines is None else [USER_SETTING_PREFIX + name for name in selected_users] or [USERS]
        )
        names = (*changes, *changed_users)
        target = Target.for_local_node(before, plan)
        try:
            errors = _config_set(target, changes)
            if user_errors := _change_users(target, lines, after.settings, selected_users):
                errors |= dict.fromkeys(changed_users, "; ".join(dict.fromkeys(user_errors)))
            busy = next((text for text in errors.values() if text.startswith(_BUSY_ERROR)), "")
        except OSError as exc:
            errors, busy = {}, f"{_BUSY_ERROR} {exc}"
        if busy:
            reason = busy.removeprefix(_BUSY_ERROR).strip()
            problems.append(
                (plan.name, f"not responding ({reason}); the settings will be applied once it responds")
            )
            errors, unapplied_settings[plan.node_id] = {}, names
        else:
            sent_settings[plan.node_id] = names
        rejected = {name: text for name, text in errors.items() if _IMMUTABLE_CONFIG_ERROR not in text}
        if address_changed or plan in ports_changed or rejected != errors:
            to_restart.append(plan)
        rejections[plan.node_id] = rejected
        problems += [(plan.name, text) for text in dict.fromkeys(rejected.values())]
    resized = [plan for plan in changes_by_node if "maxmemory" in sent_settings.get(plan.node_id, ())]
    if resized and not has_other_hosts(directory):
        _wait_for_equal_limits([Target.for_local_node(after, plan) for plan in resized])
    lines_by_problem = tuple(group_by_problem(problems, ": "))
    return ApplyResult(tuple(to_restart), lines_by_problem, unapplied_settings, sent_settings, rejections)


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


def _remove_compression_markers(directory: ClusterDirectory, plan: NodePlan) -> list[str]:
    """Let a node start without compression after a confirmed change, even if it is down. Return errors."""
    try:
        for path in directory.compression_markers(plan):
            path.unlink(missing_ok=True)
    except OSError as exc:
        return [f"cannot remove {exc.filename}: {exc.strerror}"]
    return []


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
    directory: ClusterDirectory, config: ClusterConfig, settings_for: Callable[[NodePlan], Mapping[str, str]]
) -> dict[str, str]:
    """Remove the per-node overrides of settings that are now set for the cluster. CONFIG REWRITE saved these
    overrides.

    Returns the removed setting names, each with the affected nodes. Raises `SupervisorError`.
    """
    if not any((directory.node_directory(plan) / KEPT_NAME).exists() for plan in config.nodes):
        return {}
    from pycluster.node.settings.override_file import drop_overrides, update_password

    dropped: dict[str, str] = {}
    for plan in config.nodes:
        given = settings_for(plan)
        # An ACL file replaces all users saved by CONFIG REWRITE.
        for name in [*given, *([USERS] if given.get("aclfile") else [])]:
            folder = directory.node_directory(plan)
            try:
                found = bool(drop_overrides(folder, [name]))
                if name == "requirepass":
                    found |= update_password(folder, given[name])
            except ConfigFileError as exc:
                raise InputError(f"{folder / KEPT_NAME}: {exc}") from exc
            except OSError as exc:
                raise file_error(f"cannot change {folder / KEPT_NAME}", exc) from exc
            if found:
                dropped[name] = f"{dropped[name]}, {plan.name}" if name in dropped else plan.name
    return dropped


def acl_user_commands(lines: str, password: str) -> list[tuple[str, ...]]:
    """Return the ACL commands that define these users. The default user is reset to its defaults unless it is
    listed.
    """
    rules = {"default": default_user_rules(password)}
    rules |= {name: given for name, *given in map(split_args, each_line(lines))}
    return [("ACL", "SETUSER", name, "reset", *given) for name, given in rules.items()]


def _change_users(
    target: Target, lines: str | None, settings: Mapping[str, str], selected_users: Collection[str]
) -> list[str]:
    """Replace a node's users with those in `lines`, and return the errors. Raises `OSError`.

    If `selected_users` is not empty, only the users in it are changed.
    """
    if lines is None or settings.get("aclfile"):
        # Users from an ACL file are loaded by the restart that `aclfile` requires.
        return []
    try:
        commands = [
            _with_stored_rules(command, settings)
            for command in acl_user_commands(lines, settings.get("requirepass", ""))
            if not selected_users or command[2] in selected_users
        ]
    except InputError as exc:
        return [str(exc)]
    [existing] = execute(target, [("ACL", "USERS")])
    if not isinstance(existing, list):
        return [str(existing)]
    wanted = {command[2] for command in commands}
    others = [
        name for name in existing if name not in wanted and (not selected_users or name in selected_users)
    ]
    replies = execute(target, [*commands, *([("ACL", "DELUSER", *others)] if others else [])])
    return [str(reply) for reply in replies if isinstance(reply, hiredis.ReplyError)]


def _with_stored_rules(command: tuple[str, ...], settings: Mapping[str, str]) -> tuple[str, ...]:
    """Rewrite `ACL SETUSER name reset ...` with the rules that `acl set` would store; raises `InputError`.

    This drops rules for commands that pycluster lacks. A starting node skips such rules, but ACL SETUSER
    refuses them.
    """
    name, *rules = command[2:]
    if settings.get("acl-pubsub-default", "").lower() == "allchannels":
        rules.insert(1, "allchannels")
    return (*command[:4], *split_args(apply_user_rules({}, name, rules))[1:])


def _config_set(target: Target, changes: Mapping[str, str]) -> dict[str, str]:
    """Apply settings to a node with CONFIG SET, and return the errors by name. Raises `OSError`."""
    # A certificate and its key must change together. So must the eviction settings, or a lower limit would
    # evict keys under the old policy.
    tls = [name for name in changes if name.startswith("tls-")]
    eviction = [name for name in changes if name in EVICTION_SETTINGS]
    groups = [[name] for name in changes if name not in (*tls, *eviction, COMPRESSION_SETTING)]
    groups += filter(None, (eviction, tls))
    commands = [
        ("CONFIG", "SET", *(arg for name in names for arg in (name, changes[name]))) for names in groups
    ]
    if changes.get("aclfile") and changes["aclfile"] == _acl_file_of(target):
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


def _acl_file_of(target: Target) -> object:
    [reply] = execute(target, [("CONFIG", "GET", "aclfile")])
    return reply_to_dict(reply).get("aclfile")
