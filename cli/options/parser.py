"""Parses command-line options in redis-server style: `--name value ...`."""

import shlex
from collections.abc import Collection, Sequence

import attrs

from pycluster.runtime.redis_conf import split_value
from pycluster.runtime.setting_scopes import CUMULATIVE_SETTINGS, PASSWORD_SETTINGS
from pycluster.runtime.user_lines import USERS, add_user, user_line
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.wording import did_you_mean_suffix

# The pseudo option name for arguments that belong to no option.
STRAY_ARGS_NAME = ""


@attrs.frozen
class ParsedOption:
    """A command-line option: its lowercase name without dashes, and its values."""

    name: str
    values: list[str] = attrs.field(factory=list)


def split_options(args: Sequence[str], *, flags: Collection[str] = ()) -> list[ParsedOption]:
    """Parse `--name value ...` like redis-server: all arguments up to the next option are values.

    The first argument after a name is always a value, even if it starts with a dash, as a password may. The
    exception is a bare `--save`, which means no save points. `--name=value` and a single argument
    `"--name value"` are also accepted.

    Args:
        args: The command-line arguments.
        flags: Names of options that take no value. A single letter stands for `-x`.

    Returns:
        The options in order. Arguments that belong to no option are values of `STRAY_ARGS_NAME`.

    Raises:
        InputError: quotes are unbalanced.
    """
    options: list[ParsedOption] = []
    expects_value = False
    for arg in args:
        if expects_value:
            expects_value = False
            if options[-1].name != "save" or not arg.startswith("--"):
                options[-1].values.append(arg)
                continue
            options[-1].values.append("")
        if arg.startswith("--") and len(arg) > 2:
            options.append(_parse_option_name(arg))
            expects_value = not options[-1].values and options[-1].name not in flags
        elif len(arg) == 2 and arg[0] == "-" and arg[1] in flags:
            options.append(ParsedOption(arg[1]))
        elif arg != "--":
            if not options or options[-1].name in flags:
                options.append(ParsedOption(STRAY_ARGS_NAME))
            options[-1].values.append(arg)
    if expects_value and options[-1].name == "save":
        options[-1].values.append("")
    return options


def parse_options(args: Sequence[str]) -> dict[str, str]:
    """Parse command-line settings into a dict by name (see `split_options`).

    Multiple values (`--save 900 1`) are joined with spaces. If an option is repeated, the last value wins,
    except that the settings in `CUMULATIVE_SETTINGS` accumulate.

    Raises:
        InputError: an argument belongs to no option, or an option has no value.
    """
    settings: dict[str, str] = {}
    for option in split_options(args):
        if option.name == STRAY_ARGS_NAME:
            raise unexpected_argument_error(option.values[0])
        if not option.values:
            raise InputError(f"option --{option.name} needs a value")
        if option.name == USERS and option.values in ([""], ['""']):
            # An empty value means only the default user, so earlier values are dropped.
            settings[USERS] = ""
            continue
        if option.name == USERS:
            settings[USERS] = add_user(settings.get(USERS, ""), user_line(option.values))
            continue
        value = join_values(option.name, option.values)
        if option.name in CUMULATIVE_SETTINGS and value and settings.get(option.name):
            value = f"{settings[option.name]} {value}"
        settings[option.name] = value
    return settings


def join_values(name: str, values: Sequence[str]) -> str:
    """Join a setting's values into the format of CONFIG SET.

    Raises:
        InputError: quotes are unbalanced, or a password is followed by another argument.
    """
    if name in PASSWORD_SETTINGS and len(values) > 1:
        # Joining the values would silently set a different password.
        raise unexpected_argument_error(values[1])
    try:
        return " ".join(split_value(name, values))
    except ValueError as exc:
        raise InputError(f"--{name}: unbalanced quotes") from exc


def unexpected_argument_error(arg: str, names: Collection[str] = ()) -> InputError:
    """Build the error for an argument that belongs to no option, suggesting a close match from `names`."""
    hint = did_you_mean_suffix(arg.lstrip("-"), names, "--") if arg.startswith("-") else ""
    if arg.isdecimal() and len(arg) in (4, 5):
        hint = f"; did you mean --port {arg}?"
    elif arg.endswith(".conf") and "config" in names:
        hint = f"; did you mean --config {arg}?"
    elif arg.endswith(".conf"):
        hint = f"; to use a configuration file, run `pycluster-server {arg}`"
    return InputError(f"unexpected argument {arg!r}{hint or ': pass settings as --NAME VALUE'}")


def _parse_option_name(arg: str) -> ParsedOption:
    """Parse an option's first argument, which may also contain values."""
    name, *rest = arg[2:].split(maxsplit=1)
    start, equals, _ = name.partition("=")
    if equals:
        return ParsedOption(start.lower(), [arg[2:].partition("=")[2]])
    try:
        return ParsedOption(name.lower(), shlex.split(rest[0]) if rest else [])
    except ValueError as exc:
        raise InputError(f"--{name}: unbalanced quotes") from exc
