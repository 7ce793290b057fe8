"""Determines from a server's settings which users need no password, and who can log in as them.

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

PROTECTED_MODE = "protected-mode"
PROTECTED_DEFAULT_MARK = "protected-by-default"
"""In `ClusterConfig.defaulted`: the host assigns `protected-mode yes` unless the setting has a value."""
_OTHERS_WRITE = 0o002


def is_protected(settings: Mapping[str, str]) -> bool:
    """Return whether a node with these settings is in protected mode."""
    return settings.get(PROTECTED_MODE, "no").lower() == "yes"


def requires_client_certificates(settings: Mapping[str, str]) -> bool:
    """Return whether a cluster's clients on other machines must present a certificate."""
    requires_tls = bool(settings.get("tls-cert-file")) and settings.get("tls-required", "").lower() != "no"
    return requires_tls and settings.get("tls-auth-clients", "yes").lower() == "yes"


def restricts_system_users(settings: Mapping[str, str]) -> bool:
    """Return whether protected mode also applies to the other system users of a cluster's host."""
    admits_all = int(settings.get("unixsocketperm", "0"), 8) & _OTHERS_WRITE
    return requires_client_certificates(settings) and not admits_all


def external_addresses(bind: str) -> list[str]:
    """Return the `--bind` addresses that other machines may reach."""
    return [each.host for each in parse_bind(bind) if not is_loopback(each.host)]


def open_access_warning(addresses: Sequence[str], users: Sequence[str], remedy: str) -> str:
    """Return a warning if anyone on the network can log in as one of `users`, or an empty string.

    Args:
        addresses: The result of `external_addresses`.
        users: The result of `exposed_users`.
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


def exposed_users(passwordless: Sequence[str], settings: Mapping[str, str]) -> list[str]:
    """Return the users among `passwordless` that protected mode does not keep from other machines."""
    return [] if DEFAULT_USER in passwordless and is_protected(settings) else list(passwordless)


def has_default_password(settings: Mapping[str, str]) -> bool:
    """Return whether the default user lacks the `nopass` flag, which even a disabled user can have."""
    lines = [line for line in acl_lines(settings) if user_name(line) == DEFAULT_USER]
    if not lines:
        return bool(settings.get("requirepass"))
    return not any(_needs_no_password(f"{line} on") for line in lines)


def passwordless_users(settings: Mapping[str, str]) -> list[str]:
    """Return the enabled users that have no password."""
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
