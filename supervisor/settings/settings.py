"""Redis's settings on our command line: our defaults, and checks by the engine that will run with them."""

import functools
from collections.abc import Collection, Mapping

from pycluster.runtime.redis_conf import split_words
from pycluster.runtime.units import QUANTITY
from pycluster.runtime.user_lines import USERS, each_line, user_line
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.settings.users import lost_users
from pycluster.supervisor.wording import few, suggest

# Redis's own: after an hour with a change, five minutes with a hundred, a minute with ten thousand.
SAVE_POINTS_DEFAULT = "3600 1 300 100 60 10000"
STOP_WRITES = "stop-writes-on-bgsave-error"
# The engine's own, which is Redis's.
MAXCLIENTS_DEFAULT = 10_000
# What is shown to who typed a value that is none.
EXAMPLES = {
    "save": '"900 1 300 10", which is seconds and changes twice',
    "maxmemory": "100mb or 2gb",
    "bind": '"127.0.0.1 -::1"',
    "client-output-buffer-limit": '"replica 256mb 64mb 60"',
    "replicaof": '"HOST PORT"',
}
IN_PARTS = "client-output-buffer-limit"
"""The setting of which CONFIG SET changes only the parts that are named."""
# Settings whose values are never shown.
SECRETS = frozenset(
    {"requirepass", "primaryauth", "masterauth", "primaryuser", "masteruser", "tls-key-file-pass", USERS}
)


def saving_defaults(settings: Mapping[str, str]) -> dict[str, str]:
    """The settings that are added to those of a new cluster or node, if ``save`` was not given.

    Without a wish for saves, a failed one does not make the node refuse writes.
    """
    if "save" in settings:
        return {}
    return {"save": SAVE_POINTS_DEFAULT, STOP_WRITES: "no"}


def with_whole_sizes(settings: Mapping[str, str]) -> dict[str, str]:
    """Convert sizes and durations to the engine's syntax, such as `1.5GiB` to `1536mb`; raises InputError."""
    return {name: _whole(name, value) for name, value in settings.items()}


def with_other_parts(before: Mapping[str, str], given: Mapping[str, str]) -> dict[str, str]:
    """The new settings with what a node keeps of those before, where they name only parts."""
    if not before.get(IN_PARTS) or not given.get(IN_PARTS):
        return dict(given)
    from pycluster.node._engine import Engine, EngineError

    engine = Engine(config={IN_PARTS: before[IN_PARTS]})
    try:
        old = engine.config_get(IN_PARTS)[IN_PARTS]
        engine.config_set({IN_PARTS: given[IN_PARTS]})
        new = engine.config_get(IN_PARTS)[IN_PARTS]
    except EngineError:
        # Whoever checks the value says what is wrong with it.
        return dict(given)
    finally:
        engine.close()
    return {**given, IN_PARTS: before[IN_PARTS] if new == old else new}


def _whole(name: str, value: str) -> str:
    if QUANTITY.search(value) is None:
        return value
    # Imported late, because most commands do not need the engine.
    from pycluster.node.setting_units import to_engine_units

    try:
        return to_engine_units(name, value)
    except ValueError as exc:
        raise InputError(f"--{name}: {exc}") from exc


def hash_passwords(settings: Mapping[str, str]) -> dict[str, str]:
    """The settings with hashes instead of users' passwords, as in ACL files."""
    if USERS not in settings:
        return dict(settings)
    return {**settings, USERS: "\n".join(map(_with_hashes, each_line(settings[USERS])))}


def _with_hashes(line: str) -> str:
    """A user's line with ``#HASH`` for ``>PASSWORD``; an invalid line stays, and the engine refuses it."""
    try:
        name, *rules = split_words(line)
    except ValueError:
        return line
    if not any(rule.startswith((">", "<")) for rule in rules) or "\n" in "".join([name, *rules]):
        return line
    return user_line([name, *map(_hashed, rules)])


def _hashed(rule: str) -> str:
    sign = {">": "#", "<": "!"}.get(rule[:1])
    if sign is None:
        return rule
    # Most commands have no use for it, and each start waits for its imports.
    import hashlib

    return sign + hashlib.sha256(rule[1:].encode("utf-8", "surrogateescape")).hexdigest()


def describe_changes(before: Mapping[str, str], after: Mapping[str, str]) -> list[str]:
    """One line for each setting that has changed, without the values of secrets."""
    lines = []
    for name, value in after.items():
        if before.get(name) == value:
            continue
        if name in SECRETS:
            lines.append(f"{name} has changed")
            if name == USERS and (lost := lost_users(before.get(name, ""), value)):
                lines.append(f"no users any more: {few(lost)}")
        else:
            was = f", was {before[name] or 'none'}" if name in before else ""
            lines.append(f"{name} is {value or 'none'} now{was}")
    return lines


def check_names(names: Collection[str], *, others: Collection[str] = ()) -> None:
    """Raises InputError if a name is no setting's; the text suggests a setting, or one of ``others``."""
    for name in names:
        if name == "loadmodule":
            raise InputError("--loadmodule: modules are not supported here")
        if name not in known_names():
            raise InputError(f"unknown option --{name}{suggest(name, [*others, *known_names()], '--')}")


def check_settings(settings: Mapping[str, str]) -> None:
    """Have the engine check settings that a node is to run with.

    Raises:
        InputError: one is unknown or has a wrong value; the text says which.
    """
    if not settings:
        return

    from pycluster.node._engine import Engine, EngineError
    from pycluster.node.acl_file import load_acl_file

    check_names(settings)
    for name, value in settings.items():
        try:
            engine = Engine(config={name: value})
            load_acl_file(engine)
            engine.close()
        except EngineError as exc:
            # The engine words it as CONFIG SET does: what is wrong follows the last dash.
            shown = "" if name in SECRETS else f" {value!r}"
            example = f", such as {EXAMPLES[name]}" if name in EXAMPLES else ""
            raise InputError(f"--{name}{shown}: {str(exc).rpartition(' - ')[2]}{example}") from exc


def check_together(settings: Mapping[str, str]) -> None:
    """Raises InputError if a node could not start with all of these, even if each is valid by itself."""
    from pycluster.node._engine import Engine, EngineError
    from pycluster.node.acl_file import load_acl_file

    try:
        engine = Engine(config=dict(settings))
        load_acl_file(engine)
        engine.close()
    except EngineError as exc:
        raise InputError(str(exc)) from exc


@functools.cache
def known_names() -> frozenset[str]:
    """Names of all settings that a node has."""
    from pycluster.node._engine import Engine

    engine = Engine()
    try:
        return frozenset(engine.config_get("*")) | {USERS}
    finally:
        engine.close()
