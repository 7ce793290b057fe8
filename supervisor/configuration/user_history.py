"""Decides whether a start's password and user options are new changes or outdated values. No I/O.

A service manager passes the same options at every start, while the cluster's users can also change in other
ways. A start therefore applies only what differs from the host's previous start, as in a three-way merge.

A *declaration* is what the options state about one user: its complete rules, only its password (`resetpass`
and a hash or `nopass`), or its deletion (an empty string).
"""

import hashlib
from collections.abc import Collection, Mapping
from typing import Self

import attrs

from pycluster.runtime.redis_conf import split_args
from pycluster.runtime.user_lines import DEFAULT_USER, USERS, each_line, lines_of_file
from pycluster.supervisor.configuration.settings import hash_password_rule, trial_engine
from pycluster.supervisor.configuration.user_rules import merged_rules
from pycluster.supervisor.configuration.users import lines_by_name, login_rule

USER_OPTIONS = frozenset({USERS, "requirepass"})
SUPERSEDED_RULES_MAX = 100
"""How many earlier definitions of each user are remembered."""
FORMER_USERS_MAX = 1_000
"""How many users are remembered by name in addition to those that the host's options define now."""
RETIRED_DIGESTS_MAX = 2_000
"""How many revoked passwords and definitions of all other users are remembered."""
_PASSWORD_ONLY_PREFIX = "resetpass "


@attrs.frozen(kw_only=True, repr=False)
class UserHistory:
    """The users that a host was started with, and the changes since then. All keys are user names.

    Only a user that options have defined can be in an earlier start command, so only such a user has a key.

    Attributes:
        declared: The declarations of the latest start that named each user.
        superseded: The rules that each user has had and lost since the host last started with current ones.
        revoked: The password hashes that commands have removed. Unlike `superseded`, they outlast starts.
        retired: Digests of the newest passwords and rules that other users have lost, oldest first.
        refused: The changed declarations that would undo a newer change.
        is_inferred: An earlier release started the host, so `declared` is a guess and `superseded` has gaps.
    """

    declared: Mapping[str, str] = attrs.field(factory=dict)
    superseded: Mapping[str, list[str]] = attrs.field(factory=dict)
    revoked: Mapping[str, list[str]] = attrs.field(factory=dict)
    retired: list[str] = attrs.field(factory=list)
    refused: list[str] = attrs.field(factory=list)
    is_inferred: bool = False

    def would_undo_change(self, name: str, declaration: str, current: str) -> bool:
        """Return whether a declaration restores superseded rules or a revoked password."""
        superseded = self.superseded.get(name, [])
        revoked = {login for rules in superseded for login in logins(rules)} - logins(current)
        revoked.update(self.revoked.get(name, ()))
        rules = resolve(declaration, current)
        is_retired = (
            not _digests(name, [rules, *logins(declaration) - logins(current)])
            .keys()
            .isdisjoint(self.retired)
        )
        return is_retired or bool(revoked & logins(declaration)) or rules in superseded

    def after_change(
        self,
        before: Mapping[str, str],
        after: Mapping[str, str],
        by_start: set[str],
        defined: Collection[str] = (),
    ) -> Self:
        """Remember the rules that a change replaces.

        Args:
            before: The result of `effective_users` before the change.
            after: That result after the change.
            by_start: The users that a start has changed.
            defined: The users that the host's stored options define.
        """
        superseded, revoked, retired = dict(self.superseded), dict(self.revoked), dict.fromkeys(self.retired)
        current = {DEFAULT_USER, *self.declared, *defined}
        for name in sorted(before.keys() | after.keys()):
            rules, new = before.get(name, ""), after.get(name, "")
            if rules == new:
                continue
            valid = logins(new)
            if name in current or name in by_start or name in revoked:
                others = (each for each in superseded.get(name, ()) if each != rules)
                superseded[name] = [*others, rules][-SUPERSEDED_RULES_MAX:]
                known = [*revoked.pop(name, ()), *(() if name in by_start else logins(rules))]
                revoked[name] = [each for each in known if each not in valid][-SUPERSEDED_RULES_MAX:]
            else:
                retired |= _digests(name, [rules, *logins(rules)])
            for digest in _digests(name, [new, *valid]):
                retired.pop(digest, None)
        former = [*sorted(superseded.keys() - revoked.keys()), *revoked]
        for name in [name for name in former if name not in current][:-FORMER_USERS_MAX]:
            superseded.pop(name, None)
            retired |= _digests(name, revoked.pop(name, []))
        return attrs.evolve(
            self, superseded=superseded, revoked=revoked, retired=[*retired][-RETIRED_DIGESTS_MAX:]
        )

    def with_applied(self, names: Collection[str]) -> Self:
        """Record that these declarations are in effect.

        The options are now known to be current, so a later return to earlier ones is a deliberate rollback.
        """
        superseded = {name: each for name, each in self.superseded.items() if name not in names}
        return attrs.evolve(self.without_refusals(names), superseded=superseded)

    def with_refused(self, name: str) -> Self:
        """Record that a declaration must not be applied."""
        return attrs.evolve(self, refused=sorted({*self.refused, name}))

    def without_refusals(self, names: Collection[str]) -> Self:
        """Return a copy in which these users are not refused."""
        return attrs.evolve(self, refused=[name for name in self.refused if name not in names])


def _digests(name: str, texts: Collection[str]) -> dict[str, None]:
    """Return the digests of a user's passwords or rules as an ordered set, skipping empty rules."""
    encoded = (f"{name} {text}".encode(errors="surrogateescape") for text in texts if text)
    return dict.fromkeys(hashlib.blake2b(each, digest_size=8).hexdigest() for each in encoded)


def changed_users(before: Mapping[str, str], after: Mapping[str, str]) -> list[dict[str, str]]:
    """Return the `effective_users` of both settings, without the other users whose lines are the same."""
    old, new = lines_by_name(before), lines_by_name(after)
    same = {name for name, line in old.items() if new.get(name) == line} - {DEFAULT_USER}
    return [
        effective_users(
            {**settings, USERS: "\n".join(line for name, line in lines.items() if name not in same)}
        )
        for settings, lines in ((before, old), (after, new))
    ]


def effective_users(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the normalized rules of each user, ignoring any ACL file. Raises `InputError`."""
    relevant = {name: settings[name] for name in (*USER_OPTIONS, "acl-pubsub-default") if name in settings}
    with trial_engine(relevant) as engine:
        lines = lines_by_name({USERS: lines_of_file(engine.users_text())})
    return {name: line.partition(" ")[2] for name, line in lines.items()}


def declarations(options: Mapping[str, str], settings: Mapping[str, str]) -> dict[str, str]:
    """Return the declarations in the valid `options` of a host that has these `settings`.

    As in Redis, a line for the default user overrides `requirepass`.
    """
    found = {}
    if "requirepass" in options:
        found[DEFAULT_USER] = _PASSWORD_ONLY_PREFIX + hash_password_rule(login_rule(options["requirepass"]))
    if names := {split_args(line)[0] for line in each_line(options.get(USERS, ""))}:
        found |= {
            name: rules for name, rules in effective_users({**settings, **options}).items() if name in names
        }
    return found


def resolve(declaration: str, current: str) -> str:
    """Return the rules that a user with the `current` rules has once the declaration is applied."""
    if not declaration.startswith(_PASSWORD_ONLY_PREFIX):
        return declaration
    return merged_rules({USERS: f"{DEFAULT_USER} {current}"}, DEFAULT_USER, declaration.split(" "))


def is_satisfied(declaration: str, current: str) -> bool:
    """Return whether a declaration is in effect. A password may be one of several, as during a rotation."""
    if declaration.startswith(_PASSWORD_ONLY_PREFIX):
        return logins(declaration) <= logins(current)
    return declaration == current


def logins(rules: str) -> set[str]:
    """Return the password hashes, or `nopass`, in a declaration or in normalized rules."""
    return {rule for rule in rules.split(" ") if rule == "nopass" or rule.startswith("#")}
