"""What a backup has beside keys, and its way into a cluster: functions and users."""

from collections.abc import Mapping, Sequence

from pycluster.client import Cluster, ClusterError, ResponseError
from pycluster.runtime.text import words_of
from pycluster.runtime.user_lines import DEFAULT_USER, user_name
from pycluster.transfer.backup.origins import functions_of
from pycluster.transfer.errors import TargetError

_UNTOUCHED = frozenset({"on", "nopass", "~*", "&*", "+@all", "sanitize-payload", "alldbs"})
"""The rules of a default user that nobody has changed, in all servers' words."""


def wanted_functions(client: Cluster[bytes], functions: Mapping[str, str], *, replace: bool) -> list[str]:
    """Names of the libraries that the target lacks, or has another version of that is to be replaced."""
    there = functions_of(client) if functions else {}
    return [
        name for name, code in functions.items() if name not in there or (replace and there[name] != code)
    ]


def load_functions(client: Cluster[bytes], codes: Sequence[str]) -> None:
    """Load libraries on all primaries, in place of those of the same name; raises TargetError."""
    for code in codes:
        try:
            replies = client.execute_all(
                "FUNCTION", "LOAD", "REPLACE", code.encode("utf-8", "surrogateescape")
            )
        except ClusterError as exc:
            raise TargetError(f"a library of functions is refused: {exc}") from exc
        for reply in replies.values():
            if isinstance(reply, Exception):
                raise TargetError(f"a library of functions is refused: {reply}") from reply


def wanted_users(backup: Sequence[str], there: Sequence[str], *, replace: bool, is_new: bool) -> list[str]:
    """The lines of users that the target lacks, or that are to be replaced, without ``user``.

    A default user that nobody has changed counts as none: an open cluster that is restored into one with a
    password does not open it. And unless the target ``is_new``, its default user stays: clients are using it.
    """
    users = {user_name(line): line for line in _each(there)}
    kept = {name for name in users if not replace} | (set() if is_new else {DEFAULT_USER})
    return [
        line for line in _each(backup) if user_name(line) not in kept and users.get(user_name(line)) != line
    ]


def merged_users(there: Sequence[str], wanted: Sequence[str]) -> list[str]:
    """All users of the target with these lines among them, or in place of those of the same name."""
    return list({user_name(line): line for line in (*_each(there), *wanted)}.values())


def set_users(client: Cluster[bytes], lines: Sequence[str]) -> bool:
    """Have all servers know these users; returns whether they will after a restart. Raises TargetError."""
    for line in lines:
        name, *rules = words_of(line)
        for reply in client.execute_all("ACL", "SETUSER", name, "reset", *rules, replicas=True).values():
            if isinstance(reply, Exception):
                raise TargetError(f"user {name} is refused: {reply}") from reply
    for words in (("ACL", "SAVE"), ("CONFIG", "REWRITE")):
        replies = client.execute_all(*words, replicas=True).values()
        if not any(isinstance(reply, ResponseError) for reply in replies):
            return True
    return False


def _each(lines: Sequence[str]) -> list[str]:
    """Lines as settings have them, without an untouched default user."""
    users = (line.removeprefix("user ") for line in lines)
    return [line for line in users if not _is_untouched(line)]


def _is_untouched(line: str) -> bool:
    name, *rules = words_of(line)
    return name == DEFAULT_USER and _UNTOUCHED.issuperset(rules)
