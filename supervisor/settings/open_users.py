"""Finds out who can use a server without a password, by its settings.

A node alone asks this before it serves, so nothing that takes long is imported here.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from pycluster.runtime.bind import is_loopback, parse_bind
from pycluster.runtime.text import words_of
from pycluster.runtime.text_files import TextEncodingError
from pycluster.runtime.user_lines import DEFAULT_USER, USERS, each_line, lines_of_file, user_name
from pycluster.supervisor.wording import few


def outside_addresses(bind: str) -> list[str]:
    """The addresses of ``--bind`` that other machines may reach."""
    return [each.host for each in parse_bind(bind) if not is_loopback(each.host)]


def note_on_strangers(addresses: Sequence[str], users: Sequence[str], remedy: str) -> str:
    """The note for a server that anybody can use as one of these users; empty if there is none.

    Args:
        addresses: From :func:`outside_addresses`.
        users: From :func:`open_users`, or from a node.
        remedy: What gives the default user a password.
    """
    if not addresses or not users:
        return ""
    if list(users) == [DEFAULT_USER]:
        return f"whoever reaches {few(addresses)} needs no password: {remedy} sets one"
    return f"whoever reaches {few(addresses)} can be {few(users)} without a password"


def open_users(settings: Mapping[str, str]) -> list[str]:
    """The users that anybody on the network can be."""
    if settings.get("protected-mode") == "yes":
        return []
    lines = lines_of_users(settings)
    users = [user_name(line) for line in lines if _needs_no_password(line)]
    is_guarded = settings.get("requirepass") or DEFAULT_USER in map(user_name, lines)
    return users if is_guarded else [DEFAULT_USER, *users]


def lines_of_users(settings: Mapping[str, str]) -> list[str]:
    """A line for each user that the settings or their ACL file name."""
    if aclfile := settings.get("aclfile"):
        # Errors in the file are reported by those who need it.
        with suppress(OSError, TextEncodingError):
            return each_line(lines_of_file(Path(aclfile).read_bytes()))
    return each_line(settings.get(USERS, ""))


def _needs_no_password(line: str) -> bool:
    is_on = is_open = False
    for rule in words_of(line)[1:]:
        if rule in ("on", "off", "reset"):
            is_on = rule == "on"
        if rule == "nopass":
            is_open = True
        elif rule in ("reset", "resetpass") or rule.startswith((">", "#")):
            is_open = False
    return is_on and is_open
