"""Handles user options that `up` ignores at startup, and the messages about them."""

import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path

from pycluster.runtime.user_lines import (
    DEFAULT_USER,
    USERS,
    each_line,
    unquote_name,
    user_name,
    users_in_setting_names,
)
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.settings.settings import hash_passwords
from pycluster.supervisor.wording import join_with_and


def without_user_changes(
    path: Path, before: ClusterConfig, given: Mapping[str, str]
) -> tuple[dict[str, str], list[str]]:
    """Return the settings for starting one host of a multi-host cluster, and messages for the user.

    A starting host cannot coordinate with the others, so existing users are left unchanged and new users are
    added locally.
    """
    if USERS not in given or before.settings.get("aclfile"):
        return dict(given), []
    existing, named = _lines_by_name(before.settings), _lines_by_name(hash_passwords(given))
    common = users_in_setting_names(before.common)
    local_users = {name: line for name, line in named.items() if name not in common}
    new = [name for name in local_users if name not in {*existing, DEFAULT_USER}]
    notes = [
        f"user {name} is unchanged, because the cluster has other hosts; change it with "
        f"`{_acl_command(path, 'set', [name])}`"
        for name, line in local_users.items()
        if name not in new and line != existing.get(name)
    ]
    if omitted := [name for name in _previously_defined_users(before) if name not in named]:
        notes.append(
            "starting one host of a multi-host cluster does not delete users: "
            f"{_describe_remaining_users(path, omitted)}"
        )
    settings = {name: value for name, value in given.items() if name != USERS}
    if new:
        notes.append(
            f"added {join_with_and(new)} on this host only; to add a user on all hosts, run "
            f"`{_acl_command(path, 'set', new[:1])}`"
        )
        # The default user's line is always preserved, with the password from these options if they include a
        # password.
        existing_lines = [line for name, line in _lines_by_name(before.given).items() if name != DEFAULT_USER]
        settings[USERS] = "\n".join([*existing_lines, *(local_users[name] for name in new)])
    return settings, notes


def config_file_user_notes(path: Path, config: ClusterConfig, given: Mapping[str, str]) -> list[str]:
    """Return a note if a config file defines no users although an earlier `up` defined users."""
    names = [] if USERS in given else _previously_defined_users(config)
    return (
        [
            "a config file without `user` lines does not delete users: "
            f"{_describe_remaining_users(path, names)}"
        ]
        if names
        else []
    )


def _previously_defined_users(config: ClusterConfig) -> list[str]:
    """Return the users, other than the default user, that an earlier `up` defined and that still exist."""
    existing = _lines_by_name(config.settings)
    return [name for name in _lines_by_name(config.given) if name in existing and name != DEFAULT_USER]


def _lines_by_name(settings: Mapping[str, str]) -> dict[str, str]:
    return {unquote_name(user_name(line)): line for line in each_line(settings.get(USERS, ""))}


def _describe_remaining_users(path: Path, names: Sequence[str]) -> str:
    return (
        f"{join_with_and(names)} {'stays' if len(names) == 1 else 'stay'} until you run "
        f"`{_acl_command(path, 'delete', names)}`"
    )


def _acl_command(path: Path, action: str, names: Sequence[str]) -> str:
    return format_command(f"acl {action} {shlex.join(names)}", path)
