"""The ACL users in a cluster's settings, and how later options change them."""

from collections.abc import Mapping
from pathlib import Path

from pycluster.runtime.parsing.text_files import TextEncodingError
from pycluster.runtime.user_lines import (
    DEFAULT_USER,
    USERS,
    add_user,
    each_line,
    lines_of_file,
    user_name,
    with_password,
)
from pycluster.supervisor.errors import InputError


def with_users(before: Mapping[str, str], up_options: Mapping[str, str]) -> dict[str, str]:
    """Return the new options, adjusted so that users have a single source: the most recently given option.

    The default user is unchanged unless it is listed, so adding a user does not open the cluster to everyone.
    """
    up_options = dict(up_options)
    if up_options.get("aclfile") and before.get(USERS):
        return {USERS: "", **up_options}
    password = up_options.get("requirepass")
    if up_options.get(USERS):
        if before.get("aclfile"):
            up_options.setdefault("aclfile", "")
        if (
            default_user_line := None
            if find_default_user_line(up_options)
            else find_default_user_line(before)
        ):
            default_user_line = (
                default_user_line if password is None else with_password(default_user_line, password)
            )
            up_options[USERS] = add_user(default_user_line, up_options[USERS])
    elif (
        USERS not in up_options
        and password is not None
        and find_default_user_line(before)
        and before.get(USERS)
    ):
        up_options[USERS] = with_password(before[USERS], password)
    return up_options


def find_default_user_line(settings: Mapping[str, str]) -> str:
    """Return the default user's line from the settings or the ACL file, or an empty string."""
    lines = settings.get(USERS, "")
    if path := settings.get("aclfile"):
        try:
            lines = lines_of_file(Path(path).read_bytes())
        except (OSError, TextEncodingError):
            # Errors in the file are reported by the code that loads it.
            return ""
    return next((line for line in each_line(lines) if user_name(line) == DEFAULT_USER), "")


def check_password(settings: Mapping[str, str], up_options: Mapping[str, str]) -> None:
    """Raise `InputError` for a new password that the ACL file would override at the next start."""
    if "requirepass" in up_options and settings.get("aclfile") and find_default_user_line(settings):
        raise InputError(
            f"the default user is defined in {settings['aclfile']}; change its password there and "
            "run `ACL LOAD` on the nodes"
        )


def accepts_password(settings: Mapping[str, str], password: str) -> bool:
    """True if the default user's line has this password. An empty password matches `nopass`."""
    login = with_password(f"{DEFAULT_USER} ", password).rpartition(" ")[2]
    return login in find_default_user_line(settings).rpartition(" resetpass ")[2].split(" ")


def check_no_acl_file(settings: Mapping[str, str]) -> None:
    """Raise `InputError` if the users come from an ACL file, which is then their only source."""
    if aclfile := settings.get("aclfile"):
        raise InputError(f"users are defined in {aclfile}; change them there and run `ACL LOAD` on the nodes")


def removed_users(before: str, after: str) -> list[str]:
    """Return the names of the users in `before` that are missing from `after`."""
    names = {user_name(line) for line in each_line(after)}
    return [name for line in each_line(before) if (name := user_name(line)) not in (*names, DEFAULT_USER)]
