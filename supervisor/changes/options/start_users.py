"""Decides which password and user options a starting host applies. See `configuration.user_history`."""

import shlex
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

import attrs

from pycluster.runtime.user_lines import DEFAULT_USER, USER_SETTING_PREFIX, USERS, with_password
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.last_start import LastStart, is_cluster_wide
from pycluster.supervisor.configuration.local_users import horizon
from pycluster.supervisor.configuration.swaps import swaps_for, without_facts
from pycluster.supervisor.configuration.user_history import (
    USER_OPTIONS,
    UserHistory,
    declarations,
    effective_users,
    is_satisfied,
    logins,
    resolve,
)
from pycluster.supervisor.configuration.users import lines_by_name
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.wording import join_with_and


@attrs.frozen(kw_only=True)
class StartUsers:
    """The effect of a start's options on the users.

    Attributes:
        settings: The options to store on this host, without the declarations that are outdated.
        record: The record of this start, in which the changed users are pending.
        notes: Messages for the user.
    """

    settings: dict[str, str] = attrs.field(repr=False)
    record: LastStart
    notes: Sequence[str] = ()


def plan_start_users(
    path: Path, before: ClusterConfig, record: LastStart, options: Mapping[str, str], *, has_hosts: bool
) -> StartUsers:
    """Merge the valid `options` of a start with the users of a stopped host."""
    declared, history = declarations(options, before.settings), record.users
    after = before.with_settings(options, default_user="")
    if bool(after.settings.get("aclfile")) != bool(before.settings.get("aclfile")):
        # The source of the users changes, so the history does not apply.
        record = attrs.evolve(record, users=UserHistory(declared=declared))
        record = record.without_pending(without_facts(record.pending))
        return StartUsers(settings=dict(options), record=record)
    if not options.keys() & USER_OPTIONS:
        return StartUsers(settings=dict(options), record=record)
    remaining: list[str] = []
    if USERS in options:
        # An inferred list may include users that this host has inherited when it joined.
        if not (history.is_inferred and has_hosts):
            declared = dict.fromkeys(_deletable_users(record), "") | declared
        omitted = (name for name in previously_defined_users(before) if name not in declared)
        remaining = [name for name in omitted if is_cluster_wide(before, name, has_hosts=has_hosts)]
    record, skipped = _merge(before, record, declared, has_hosts=has_hosts)
    keeps_list = not (USERS in options or history.is_inferred)
    kept = {name: each for name, each in history.declared.items() if keeps_list or name == DEFAULT_USER}
    notes = [
        f"user {name} has changed since the previous start; proposing that to all hosts"
        for name in record.pending_users
        if is_cluster_wide(before, name, has_hosts=has_hosts)
    ]
    if remaining:
        note = "a start deletes only the users that this host's previous start defined"
        notes.append(f"{note}: {_describe_remaining_users(path, remaining)}")
    history = attrs.evolve(record.users, declared=kept | declared, is_inferred=False)
    return StartUsers(
        settings=_with_stored_users(before, options, [*skipped, *remaining], has_hosts=has_hosts),
        record=attrs.evolve(record, users=history),
        notes=notes,
    )


def join_user_notes(config: ClusterConfig, inherited: Mapping[str, str], history: UserHistory) -> list[str]:
    """Warn if a joining host's options give it other users than the contacted host's `inherited` settings."""
    current = effective_users(inherited) if history.declared else {}
    kept, notes = {DEFAULT_USER, *lines_by_name(config.given)}, []
    for name, declaration in history.declared.items():
        if USER_SETTING_PREFIX + name in config.common:
            continue
        if name not in kept:
            notes.append(
                f"warning: user {name} was not created, because the cluster may have deleted it; "
                "create it with `acl set`"
            )
        elif not is_satisfied(declaration, current.get(name, "")):
            notes.append(
                f"warning: user {name} has another password or other rules on this host than on the other "
                "hosts; set it on all hosts with `acl set`"
            )
    return notes


def config_file_user_notes(path: Path, config: ClusterConfig, given: Mapping[str, str]) -> list[str]:
    """Return a note if a config file defines no users although an earlier `up` defined users."""
    names = [] if USERS in given else previously_defined_users(config)
    note = "a config file without `user` lines does not delete users"
    return [f"{note}: {_describe_remaining_users(path, names)}"] if names else []


def _merge(
    before: ClusterConfig, record: LastStart, declared: Mapping[str, str], *, has_hosts: bool
) -> tuple[LastStart, list[str]]:
    """Return the record with a decision for each declaration, and the users that must remain unchanged."""
    current, history, skipped = effective_users(before.settings), record.users, []
    for name, declaration in declared.items():
        rules, entry = current.get(name, ""), USER_SETTING_PREFIX + name
        is_changed = declaration != history.declared.get(name)
        is_in_effect = resolve(declaration, rules) == rules
        adds_password = name == DEFAULT_USER and "nopass" in logins(rules) - logins(declaration)
        if entry in record.pending and (is_in_effect or not is_changed):
            record = record.with_pending(
                {entry: record.pending[entry]._replace(value=resolve(declaration, rules))}
            )
            continue
        # Even an outdated password is safer than none.
        is_forced = adds_password and not is_cluster_wide(before, name, has_hosts=has_hosts)
        may_be_deleted = not rules and horizon(before.common) > 0
        has_unknown_past = history.is_inferred and (entry in before.common or may_be_deleted)
        if is_in_effect:
            history = history.with_applied([name])
        elif not (is_forced or is_changed):
            skipped.append(name)
        elif not is_forced and (has_unknown_past or history.would_undo_change(name, declaration, rules)):
            skipped.append(name)
            history, record = history.with_refused(name), record.without_pending([entry])
        else:
            history = history.without_refusals([name])
            record = record.with_pending(swaps_for(before, {entry: resolve(declaration, rules)}))
    return attrs.evolve(record, users=history), skipped


def _deletable_users(record: LastStart) -> list[str]:
    """Return the users that the previous start defined, or whose deletion has not taken effect."""
    unsettled = {*record.pending_users, *record.users.refused}
    return [
        name
        for name, each in record.users.declared.items()
        if name != DEFAULT_USER and (each or name in unsettled)
    ]


def _with_stored_users(
    before: ClusterConfig, options: Mapping[str, str], names: Collection[str], *, has_hosts: bool
) -> dict[str, str]:
    """Return the options with the stored definitions of these users in place of the given ones."""
    settings = dict(options)
    if DEFAULT_USER in names:
        settings.pop("requirepass", None)
    if USERS in options and (names or has_hosts):
        stored = lines_by_name(before.given)
        lines = [line for name, line in lines_by_name(options).items() if name not in names]
        lines += [stored[name] for name in names if name in stored]
        # An empty list would reset the default user.
        default = stored.get(DEFAULT_USER, "")
        if "requirepass" in settings:
            default = with_password(default, settings["requirepass"])
        settings[USERS] = "\n".join(lines) or default
    return settings


def previously_defined_users(config: ClusterConfig) -> list[str]:
    """Return the users, other than the default user, that an earlier `up` defined and that still exist."""
    existing = lines_by_name(config.settings)
    return [name for name in lines_by_name(config.given) if name in existing and name != DEFAULT_USER]


def _describe_remaining_users(path: Path, names: Sequence[str]) -> str:
    command = format_command(f"acl delete {shlex.join(names)}", path)
    return f"{join_with_and(names)} {'stays' if len(names) == 1 else 'stay'} until you run `{command}`"
