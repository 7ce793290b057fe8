"""Reads options from the command line as redis-server does: ``--name value ...``."""

import shlex
from collections.abc import Collection, Sequence

import attrs

from pycluster.runtime.redis_conf import ADDING_UP, split_value
from pycluster.runtime.secret_settings import SECRET_SETTINGS
from pycluster.runtime.user_lines import USERS, add_user, user_line
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.wording import suggest

# The name for values that belong to no option.
STRAY = ""


@attrs.frozen
class GivenOption:
    """An option from the command line: its name without dashes, in lower case, and its values."""

    name: str
    values: list[str] = attrs.field(factory=list)


def read_words(words: Sequence[str], *, flags: Collection[str] = ()) -> list[GivenOption]:
    """Read ``--name value ...`` as redis-server does: all words up to the next option are the option's
    values.

    The first word after a name is its value whatever it begins with (a password may be ``-dash``), but
    ``--save`` without a value means none. ``--name=value`` and ``"--name value"`` in one word work as well.

    Args:
        words: The command line.
        flags: Names of options that take no value; a single letter stands for ``-x``.
    Returns:
        The options in their order; words without an option are the values of ``STRAY``.
    Raises:
        InputError: a quotation mark is missing.
    """
    options: list[GivenOption] = []
    waits = False
    for word in words:
        if waits:
            waits = False
            if options[-1].name != "save" or not word.startswith("--"):
                options[-1].values.append(word)
                continue
            options[-1].values.append("")
        if word.startswith("--") and len(word) > 2:
            options.append(_read_name(word))
            waits = not options[-1].values and options[-1].name not in flags
        elif len(word) == 2 and word[0] == "-" and word[1] in flags:
            options.append(GivenOption(word[1]))
        elif word != "--":
            if not options or options[-1].name in flags:
                options.append(GivenOption(STRAY))
            options[-1].values.append(word)
    if waits and options[-1].name == "save":
        options[-1].values.append("")
    return options


def parse_options(words: Sequence[str]) -> dict[str, str]:
    """Read settings from the command line (see :func:`read_words`), by name.

    Several values (``--save 900 1``) are joined by blanks. If an option is given twice, its last value
    counts; those in ``ADDING_UP`` have both.

    Raises:
        InputError: a word is no option's value, or an option has no value.
    """
    settings: dict[str, str] = {}
    for option in read_words(words):
        if option.name == STRAY:
            raise stray_word(option.values[0])
        if not option.values:
            raise InputError(f"option --{option.name} needs a value")
        if option.name == USERS and option.values in ([""], ['""']):
            # An empty value means the default user alone, so earlier values are dropped.
            settings[USERS] = ""
            continue
        if option.name == USERS:
            settings[USERS] = add_user(settings.get(USERS, ""), user_line(option.values))
            continue
        value = joined_values(option.name, option.values)
        if option.name in ADDING_UP and value and settings.get(option.name):
            value = f"{settings[option.name]} {value}"
        settings[option.name] = value
    return settings


def joined_values(name: str, values: Sequence[str]) -> str:
    """The values of a setting in the form of CONFIG SET.

    Raises:
        InputError: a quotation mark is missing, or a password is followed by another word.
    """
    if name in SECRET_SETTINGS and len(values) > 1:
        # Joined, they would be another password than the one that was meant.
        raise stray_word(values[1])
    try:
        return " ".join(split_value(name, values))
    except ValueError as exc:
        raise InputError(f"--{name}: a quotation mark is missing") from exc


def stray_word(word: str, names: Collection[str] = ()) -> InputError:
    """The error for a word that belongs to no option; ``names`` are those that may have been meant."""
    hint = suggest(word.lstrip("-"), names, "--") if word.startswith("-") else ""
    if word.isdecimal() and len(word) in (4, 5):
        hint = f"; did you mean --port {word}?"
    elif word.endswith(".conf") and "config" in names:
        hint = f"; did you mean --config {word}?"
    elif word.endswith(".conf"):
        hint = f"; `pycluster-server {word}` reads configuration files"
    return InputError(f"unexpected argument {word!r}{hint or ': settings are options, --NAME VALUE'}")


def _read_name(word: str) -> GivenOption:
    """Read an option's first word, which may contain values."""
    name, *rest = word[2:].split(maxsplit=1)
    start, equals, _ = name.partition("=")
    if equals:
        return GivenOption(start.lower(), [word[2:].partition("=")[2]])
    try:
        return GivenOption(name.lower(), shlex.split(rest[0]) if rest else [])
    except ValueError as exc:
        raise InputError(f"--{name}: a quotation mark is missing") from exc
