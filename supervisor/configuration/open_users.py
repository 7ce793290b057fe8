"""Determines from a server's settings which users need no password.

A standalone node runs this before it serves, so this module avoids slow imports.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from pycluster.runtime.bind import is_loopback, parse_bind
from pycluster.runtime.parsing.text import split_on_spaces
from pycluster.runtime.parsing.text_files import TextEncodingError
from pycluster.runtime.user_lines import DEFAULT_USER, USERS, each_line, lines_of_file, user_name
from pycluster.supervisor.wording import join_truncated


def external_addresses(bind: str) -> list[str]:
    """Return the `--bind` addresses that other machines may reach."""
    return [each.host for each in parse_bind(bind) if not is_loopback(each.host)]


def open_access_warning(addresses: Sequence[str], users: Sequence[str], remedy: str) -> str:
    """Return a warning if anyone on the network can log in as one of `users`, or an empty string.

    Args:
        addresses: The result of `external_addresses`.
        users: The result of `passwordless_users`, or the users reported by a node.
        remedy: The command or option that sets the default user's password.
    """
    if not addresses or not users:
        return ""
    if list(users) == [DEFAULT_USER]:
        return (
            f"anyone who can reach {join_truncated(addresses)} can connect without a password; set one "
            f"with {remedy}"
        )
    return (
        f"anyone who can reach {join_truncated(addresses)} can log in as {join_truncated(users)} "
        "without a password"
    )


def passwordless_users(settings: Mapping[str, str]) -> list[str]:
    """Return the users that remote clients can log in as without a password."""
    if settings.get("protected-mode") == "yes":
        return []
    lines = acl_lines(settings)
    users = [user_name(line) for line in lines if _needs_no_password(line)]
    is_guarded = settings.get("requirepass") or DEFAULT_USER in map(user_name, lines)
    return users if is_guarded else [DEFAULT_USER, *users]


def acl_lines(settings: Mapping[str, str]) -> list[str]:
    """Return the ACL line of each user defined in the settings or in their ACL file."""
    if aclfile := settings.get("aclfile"):
        # Errors in the file are reported by the code that loads it.
        with suppress(OSError, TextEncodingError):
            return each_line(lines_of_file(Path(aclfile).read_bytes()))
    return each_line(settings.get(USERS, ""))


def _needs_no_password(line: str) -> bool:
    is_on = is_open = False
    for rule in split_on_spaces(line)[1:]:
        if rule in ("on", "off", "reset"):
            is_on = rule == "on"
        if rule == "nopass":
            is_open = True
        elif rule in ("reset", "resetpass") or rule.startswith((">", "#")):
            is_open = False
    return is_on and is_open
