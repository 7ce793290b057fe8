"""Redis settings on the command line: pycluster's defaults, and validation by the engine."""

import functools
from collections.abc import Collection, Iterator, Mapping
from contextlib import closing, contextmanager
lazy import hashlib

from pycluster.node.settings.layers import SAVE_POINTS_DEFAULT
from pycluster.runtime.parsing.units import QUANTITY_PATTERN
from pycluster.runtime.redis_conf import split_args
from pycluster.runtime.setting_scopes import SECRET_SETTINGS
from pycluster.runtime.user_lines import USERS, each_line, user_line
from pycluster.supervisor.configuration.users import removed_users
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.wording import did_you_mean_suffix, join_truncated
lazy from pycluster.node._engine import Engine, EngineError
lazy from pycluster.node.acl_file import load_acl_file
lazy from pycluster.node.setting_facts import facts_by_name
lazy from pycluster.node.settings.units import to_engine_units

STOP_WRITES_SETTING = "stop-writes-on-bgsave-error"
# The engine's default, which matches Redis.
MAXCLIENTS_DEFAULT = 10_000
# Example values for error messages.
EXAMPLE_VALUES = {
    "save": '"900 1 300 10" (pairs of seconds and changes)',
    "maxmemory": "100mb or 2gb",
    "bind": '"127.0.0.1 -::1"',
    "client-output-buffer-limit": '"replica 256mb 64mb 60"',
    "replicaof": '"HOST PORT"',
}
OUTPUT_BUFFER_SETTING = "client-output-buffer-limit"
"""CONFIG SET updates this setting partially: it changes only the client classes named in the value."""


@contextmanager
def trial_engine(settings: Mapping[str, str], *, member: bool = False) -> Iterator[Engine]:
    """Yield a temporary engine that has these settings and their users, but does not listen.

    With `member`, the engine has the defaults of a cluster node.

    Raises:
        InputError: the engine rejects the settings, or a call inside the block.
    """
    try:
        with closing(Engine(config=dict(settings), member=member)) as engine:
            load_acl_file(engine)
            yield engine
    except EngineError as exc:
        raise InputError(str(exc)) from exc


def setting_default(name: str) -> str:
    """Return the engine's default value for a setting."""
    return facts_by_name()[name]["default"]


def snapshot_defaults(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the default settings to add for a new cluster or node if `save` was not given.

    Unless saving was requested explicitly, a failed save does not make the node reject writes.
    """
    if "save" in settings:
        return {}
    return {"save": SAVE_POINTS_DEFAULT, STOP_WRITES_SETTING: "no"}


def normalize_units(settings: Mapping[str, str]) -> dict[str, str]:
    """Convert sizes and durations to the engine's syntax, such as `1.5GiB` to `1536mb`; raises InputError."""
    return {name: _normalize_value(name, value) for name, value in settings.items()}


def merge_partial_settings(before: Mapping[str, str], given: Mapping[str, str]) -> dict[str, str]:
    """Return `given` with a partial `client-output-buffer-limit` merged into the previous value."""
    if not before.get(OUTPUT_BUFFER_SETTING) or not given.get(OUTPUT_BUFFER_SETTING):
        return dict(given)
    try:
        with trial_engine({OUTPUT_BUFFER_SETTING: before[OUTPUT_BUFFER_SETTING]}) as engine:
            old = engine.config_get(OUTPUT_BUFFER_SETTING)[OUTPUT_BUFFER_SETTING]
            engine.config_set({OUTPUT_BUFFER_SETTING: given[OUTPUT_BUFFER_SETTING]})
            new = engine.config_get(OUTPUT_BUFFER_SETTING)[OUTPUT_BUFFER_SETTING]
    except InputError:
        # Validation reports the invalid value later.
        return dict(given)
    return {**given, OUTPUT_BUFFER_SETTING: before[OUTPUT_BUFFER_SETTING] if new == old else new}


def _normalize_value(name: str, value: str) -> str:
    if QUANTITY_PATTERN.search(value) is None:
        return value
    try:
        return to_engine_units(name, value)
    except ValueError as exc:
        raise InputError(f"--{name}: {exc}") from exc


def hash_passwords(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the settings with users' passwords replaced by hashes, as in ACL files."""
    if USERS not in settings:
        return dict(settings)
    return {**settings, USERS: "\n".join(map(_hash_line_passwords, each_line(settings[USERS])))}


def _hash_line_passwords(line: str) -> str:
    """Replace `>PASSWORD` with `#HASH` in an ACL line. An invalid line is left for the engine to reject."""
    if not any(sign in line for sign in "><\\"):
        return line
    try:
        name, *rules = split_args(line)
    except ValueError:
        return line
    if not any(rule.startswith((">", "<")) for rule in rules) or "\n" in "".join([name, *rules]):
        return line
    return user_line([name, *map(hash_password_rule, rules)])


def hash_password_rule(rule: str) -> str:
    """Convert a rule that adds or removes a password to its hashed form. Other rules are unchanged."""
    sign = {">": "#", "<": "!"}.get(rule[:1])
    if sign is None:
        return rule
    return sign + hashlib.sha256(rule[1:].encode("utf-8", "surrogateescape")).hexdigest()


def describe_changes(before: Mapping[str, str], after: Mapping[str, str]) -> list[str]:
    """Return one line per changed setting, omitting the values of secrets."""
    lines = []
    for name, value in after.items():
        if before.get(name) == value:
            continue
        if name in SECRET_SETTINGS:
            lines.append(f"{name} has changed")
            if name == USERS and (deleted := removed_users(before.get(name, ""), value)):
                lines.append(f"deleted users: {join_truncated(deleted)}")
        else:
            was = f" (was {before[name] or 'none'})" if name in before else ""
            lines.append(f"{name} is now {value or 'none'}{was}")
    return lines


def check_names(names: Collection[str], *, others: Collection[str] = ()) -> None:
    """Raise `InputError` for an unknown setting name, suggesting a similar setting or one of `others`."""
    for name in names:
        if name == "loadmodule":
            raise InputError("--loadmodule: pycluster does not support modules")
        if name not in known_names():
            raise InputError(
                f"unknown option --{name}{did_you_mean_suffix(name, [*others, *known_names()], '--')}"
            )


def check_settings(settings: Mapping[str, str]) -> None:
    """Validate each setting with the engine.

    Raises:
        InputError: a setting is unknown or has an invalid value. The message names it.
    """
    check_names(settings)
    for name, value in settings.items():
        try:
            check_combination({name: value})
        except InputError as exc:
            # The engine formats the error like CONFIG SET, with the cause after the last dash.
            shown = "" if name in SECRET_SETTINGS else f" {value!r}"
            example = f", such as {EXAMPLE_VALUES[name]}" if name in EXAMPLE_VALUES else ""
            raise InputError(f"--{name}{shown}: {str(exc).rpartition(' - ')[2]}{example}") from exc


def check_combination(settings: Mapping[str, str]) -> None:
    """Raise `InputError` if a node cannot start with this combination of settings, even if each is valid
    alone.
    """
    with trial_engine(settings):
        pass


@functools.cache
def known_names() -> frozenset[str]:
    """Return the names of all node settings."""
    with trial_engine({}) as engine:
        return frozenset(engine.config_get("*")) | {USERS}
