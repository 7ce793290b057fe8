"""Helpers for the ``user`` setting, whose value has one line of ACL rules per user."""

import re
from collections.abc import Iterable, Mapping, Sequence
lazy import hashlib

from pycluster.runtime.parsing.text_files import decode_text

USERS = "user"
"""The name of the setting."""

DEFAULT_USER = "default"
"""The user that connections have before they authenticate."""

USER_SETTING_PREFIX = "user "
"""The name prefix of the cluster-wide settings that each define one user."""

_PASSWORD_SUFFIX = re.compile(r" resetpass \S+$")
"""Matches the suffix that an earlier call to `with_password` appended to a user's line."""

_UNQUOTED_ARG_PATTERN = re.compile(r"[!#-&(-\[\]-~]+")


def user_line(args: Sequence[str]) -> str:
    """Build a user's line from the arguments after ``user``. A single argument may already be the full
    line.
    """
    if len(args) == 1 and " " in args[0].strip():
        return args[0].strip()
    return join_args(args)


def join_args(args: Iterable[str]) -> str:
    """Join arguments with spaces, quoting them where necessary."""
    return " ".join(map(_quote_arg, args))


def add_user(lines: str, line: str) -> str:
    """Append a user's line to the setting's value."""
    return f"{lines}\n{line}" if lines else line


def each_line(lines: str) -> list[str]:
    """Split the value into one line per user, on LF only: names may contain other Unicode line separators."""
    return [line for line in lines.split("\n") if line.strip()]


def lines_of_file(text: bytes) -> str:
    """Return the user lines of an ACL file, without comments or padding. Raises TextEncodingError."""
    stripped = (line.strip(" \t\r\f") for line in each_line(decode_text(text)))
    lines = (line for line in stripped if not line.startswith("#"))
    return "\n".join(user_line(line.removeprefix("user ").split(" ")) for line in lines)


def with_password(lines: str, password: str) -> str:
    """Make `password` the default user's only password, if that user has a line. Empty means ``nopass``."""
    digest = hashlib.sha256(password.encode("utf-8", "surrogateescape")).hexdigest()
    login = f"#{digest}" if password else "nopass"
    return "\n".join(
        f"{_PASSWORD_SUFFIX.sub('', line)} resetpass {login}" if user_name(line) == DEFAULT_USER else line
        for line in each_line(lines)
    )


def users_in_setting_names(names: Iterable[str]) -> frozenset[str]:
    """Return the users that are defined by these cluster-wide setting names."""
    return frozenset(
        name.removeprefix(USER_SETTING_PREFIX) for name in names if name.startswith(USER_SETTING_PREFIX)
    )


def with_rules(lines: str, rules: Mapping[str, str]) -> str:
    """Add or replace the rules of the given users. A user with empty rules is removed."""
    new_rules = {_quote_arg(name): each for name, each in rules.items()}
    unchanged = [line for line in each_line(lines) if unquote_name(user_name(line)) not in rules]
    return "\n".join([*unchanged, *(f"{name} {each}" for name, each in new_rules.items() if each)])


def user_name(line: str) -> str:
    """Return the username in a line, with its quotes if it has any."""
    return line.split(" ", maxsplit=1)[0]


def unquote_name(name: str) -> str:
    """Unquote a username."""
    return re.sub(r"\\(.)", r"\1", name[1:-1]) if name.startswith('"') else name


def _quote_arg(word: str) -> str:
    if _UNQUOTED_ARG_PATTERN.fullmatch(word):
        return word
    escaped = re.sub(r'(["\\])', r"\\\1", word)
    return f'"{escaped}"'
