"""Applies ACL SETUSER rules to one user, and identifies the invalid rule on error."""

from collections.abc import Mapping, Sequence

from pycluster.runtime.redis_conf import split_args
from pycluster.runtime.user_lines import DEFAULT_USER, USERS, each_line, join_args, lines_of_file, user_name
from pycluster.supervisor.configuration.settings import hash_passwords, trial_engine
from pycluster.supervisor.configuration.users import default_user_rules, lines_by_name
from pycluster.supervisor.errors import InputError

RULE_SYNTAX_HINT = (
    "use '>PASSWORD' for a password, '~PATTERN' for keys, '&PATTERN' for channels, and +NAME or "
    "+@CATEGORY for commands"
)
_RULE_PREFIXES = (">", "<", "#", "!", "~", "%", "&", "+", "-", "(")
"""The prefixes of rules that are not keywords."""
_DISPLAYABLE_PREFIXES = ("~", "%", "&", "+", "-")
"""The prefixes of rules that are safe to display, because they cannot be a password."""


def split_user_args(args: Sequence[str]) -> list[str]:
    """Return a user's name and rules, splitting them if they were passed as one quoted argument.

    Raises `InputError` for an unbalanced quote.
    """
    *first, last = args
    # A password or a selector may contain spaces.
    if len(args) > 2 or " " not in last.strip() or last.startswith(_RULE_PREFIXES):
        return [*args]
    try:
        return [*first, *split_args(last)]
    except ValueError as exc:
        raise InputError(str(exc)) from exc


def apply_user_rules(settings: Mapping[str, str], name: str, rules: Sequence[str]) -> str:
    """Return a user's ACL file line after applying `rules`. Raises `InputError` for an invalid rule."""
    if not name or any(each.isspace() or each == "\0" for each in name):
        raise InputError("Usernames can't contain spaces or null characters")
    quoted = join_args([name])
    before = lines_by_name(settings).get(name, quoted)
    if name == DEFAULT_USER and before == quoted:
        before = join_args([name, *default_user_rules(settings.get("requirepass", ""))])
    after, problem = _try_rules(name, before, rules)
    if problem:
        raise InputError(_explain_error(name, before, rules, problem))
    return next(line for line in each_line(after) if user_name(line) == quoted)


def merged_rules(settings: Mapping[str, str], name: str, rules: Sequence[str]) -> str:
    """Like `apply_user_rules`, but omit the name, as the user's cluster-wide entry does."""
    return apply_user_rules(settings, name, rules).partition(" ")[2]


def _try_rules(name: str, before: str, rules: Sequence[str]) -> tuple[str, str]:
    """Apply the rules in a temporary engine. Return the resulting ACL lines and the error, if any."""
    try:
        with trial_engine(hash_passwords({USERS: f"{before} {join_args(rules)}".strip()})) as engine:
            return lines_of_file(engine.users_text()), ""
    except InputError as exc:
        return "", str(exc).rpartition(" - ")[2].removeprefix(f"Error in user declaration '{name}': ")


def _explain_error(name: str, before: str, rules: Sequence[str], problem: str) -> str:
    """Build an error that identifies the invalid rule. A rule that might be a password without its `>` is not
    shown.
    """
    if name.startswith(_RULE_PREFIXES) or name in ("on", "off", "nopass", "reset"):
        return "give the user name first, then the rules: `acl set ada on '>PASSWORD' '~*' +@read`"
    number = next(end for end in range(1, len(rules) + 1) if _try_rules(name, before, rules[:end])[1])
    rule = rules[number - 1]
    shown = f" ({rule})" if rule.startswith(_DISPLAYABLE_PREFIXES) else ""
    hint = f": {RULE_SYNTAX_HINT}" if problem == "Syntax error" else ""
    return f"{name}: {problem} in rule {number}{shown}{hint}"
