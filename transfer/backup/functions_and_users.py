"""Restores a backup's function libraries and ACL users into a cluster."""

from collections.abc import Mapping, Sequence

from pycluster.client import Cluster, ResponseError
from pycluster.runtime.parsing.text import split_on_spaces
from pycluster.runtime.user_lines import DEFAULT_USER, user_name
from pycluster.transfer.backup.sources import fetch_functions
from pycluster.transfer.errors import TargetError
from pycluster.transfer.replies import as_target_error, decode, is_unknown_command, raise_first_error

_DEFAULT_USER_RULES = frozenset({"on", "nopass", "~*", "&*", "+@all", "sanitize-payload", "alldbs"})
"""The rules that an unmodified default user can have in any Redis or Valkey version."""
_INVALID_RULE = "pycluster-dry-run"

USER_NAMES_SHOWN_MAX = 100
"""The operator reviews these names before a restore, so a warning shows more than other lists do."""


def functions_to_restore(
    client: Cluster[bytes], functions: Mapping[str, str], *, replace: bool
) -> tuple[list[str], list[str]]:
    """Return the names of the libraries to load, and of those that the target keeps in a different version.

    An interrupted restore may have loaded a library on only some primaries.
    """
    found = [fetch_functions(client, node) for node in client.primaries] if functions else []
    loaded, kept = list[str](), list[str]()
    for name, code in functions.items():
        if other_versions := {each.get(name) for each in found} - {code}:
            (loaded if replace or other_versions == {None} else kept).append(name)
    return loaded, kept


def functions_missing_on_some_primaries(client: Cluster[bytes]) -> dict[str, str]:
    """Return the target's own libraries that a primary lacks, as it does after the loss of its data."""
    found = [fetch_functions(client, node) for node in client.primaries]
    libraries = {name: code for each in found for name, code in each.items()}
    return {name: code for name, code in libraries.items() if any(name not in each for each in found)}


def load_functions(client: Cluster[bytes], codes: Sequence[str]) -> None:
    """Load libraries on all primaries, replacing any with the same name. Raises TargetError."""
    with as_target_error("the target rejected a function library"):
        for code in codes:
            source = code.encode("utf-8", "surrogateescape")
            raise_first_error(client.execute_all("FUNCTION", "LOAD", "REPLACE", source))


def differing_users(backup: Sequence[str], existing: Sequence[str]) -> list[str]:
    """Return the backup's ACL lines, without the ``user`` prefix, that the target does not have.

    An unmodified default user is ignored, so restoring a passwordless backup does not remove the target's
    password.
    """
    present = {*_normalize_user_lines(existing)}
    return [line for line in _normalize_user_lines(backup) if line not in present]


def defined_users(existing: Sequence[str]) -> set[str]:
    """Return the names in these ACL lines, except for an unmodified default user."""
    return {*map(user_name, _normalize_user_lines(existing))}


def users_on_all_nodes(client: Cluster[bytes], backup: Sequence[str], existing: Sequence[str]) -> list[str]:
    """Return the ``existing`` lines without those that an interrupted restore has set on only some nodes."""
    with as_target_error("cannot list users"):
        replies = client.execute_all("ACL", "LIST", replicas=True)
        raise_first_error(replies)
    everywhere = set.intersection(*({*map(decode, lines)} for lines in replies.values()))
    incomplete = {*backup} - everywhere
    return [line for line in existing if line not in incomplete]


def describe_user_changes(restored: Sequence[str], existing: Sequence[str]) -> list[str]:
    """Describe how the ``restored`` ACL lines could undo a revocation, given the ``existing`` lines."""
    known = {user_name(line.removeprefix("user ")) for line in existing}
    names = [user_name(line) for line in restored]
    changes = []
    if created := [name for name in names if name not in known]:
        changes.append(
            "the restore creates these users with their passwords, even if they were deleted after the "
            f"backup: {list_user_names(created)}"
        )
    if replaced := [name for name in names if name in known]:
        changes.append(
            "the restore resets the passwords and rules of these users to the backup's: "
            f"{list_user_names(replaced)}"
        )
    return changes


def list_user_names(names: Sequence[str]) -> str:
    """Join at most `USER_NAMES_SHOWN_MAX` names."""
    omitted_count = len(names) - USER_NAMES_SHOWN_MAX
    return ", ".join(names[:USER_NAMES_SHOWN_MAX]) + (
        f" and {omitted_count} more" if omitted_count > 0 else ""
    )


def users_with_new_passwords(restored: Sequence[str], existing: Sequence[str]) -> list[str]:
    """Return the names of the ``existing`` users whose passwords differ in the ``restored`` lines."""
    before = {
        user_name(line): _password_rules(line) for line in (one.removeprefix("user ") for one in existing)
    }
    return [
        name
        for line in restored
        if (name := user_name(line)) in before and before[name] != _password_rules(line)
    ]


def without_unknown_rules(client: Cluster[bytes], line: str) -> tuple[str, list[str]]:
    """Remove rules for commands unknown to the target from a user's line. Return the line and the removed
    rules.

    A rule that denies an unknown category is kept: the target may have those commands in another category.
    """
    name, *args = split_on_spaces(line)
    if not acl_rule_error(client, name, args):
        return line, []
    kept, removed = [name], []
    for arg in args:
        # The last rule of a selector carries its closing parenthesis.
        rule = arg.removesuffix(")")
        is_removable = rule.startswith(("+", "-")) and not rule.startswith("-@")
        if is_removable and is_unknown_command(acl_rule_error(client, name, [rule])):
            removed.append(rule)
            kept[-1] += arg.removeprefix(rule)
        else:
            kept.append(arg)
    return " ".join(kept), removed


def acl_rule_error(client: Cluster[bytes], name: str, rules: Sequence[str]) -> str:
    """Return the target's error for these ACL rules, or an empty string. Changes nothing.

    `ACL SETUSER` is atomic and reports the first invalid rule, so a final invalid rule makes it a dry run.
    """
    try:
        client.execute("ACL", "SETUSER", name, "reset", *rules, _INVALID_RULE, node=client.primaries[0])
    except ResponseError as exc:
        return "" if _INVALID_RULE in exc.message else exc.message
    raise TargetError(f"the target does not validate ACL rules: it accepted {_INVALID_RULE!r} for {name}")


def set_users(client: Cluster[bytes], lines: Sequence[str]) -> bool:
    """Create or replace users on all nodes. Return whether they were persisted. Raises TargetError."""
    for line in lines:
        name, *rules = split_on_spaces(line)
        with as_target_error(f"the target rejected user {name}"):
            raise_first_error(client.execute_all("ACL", "SETUSER", name, "reset", *rules, replicas=True))
    for args in (("ACL", "SAVE"), ("CONFIG", "REWRITE")):
        replies = client.execute_all(*args, replicas=True).values()
        if not any(isinstance(reply, ResponseError) for reply in replies):
            return True
    return False


def _password_rules(line: str) -> set[str]:
    return {rule for rule in split_on_spaces(line)[1:] if rule == "nopass" or rule.startswith(("#", ">"))}


def _normalize_user_lines(lines: Sequence[str]) -> list[str]:
    """Strip the ``user`` prefix from each line and drop an unmodified default user."""
    users = (line.removeprefix("user ") for line in lines)
    return [line for line in users if not _is_unmodified_default_user(line)]


def _is_unmodified_default_user(line: str) -> bool:
    name, *rules = split_on_spaces(line)
    return name == DEFAULT_USER and _DEFAULT_USER_RULES.issuperset(rules)
