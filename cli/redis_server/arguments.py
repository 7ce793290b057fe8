"""Parses redis-server's command line: a configuration file, and options that are appended to it as lines."""

from collections.abc import Sequence
from typing import NamedTuple

from pycluster.runtime.redis_conf import quote, split_args

STDIN_ARG = "-"
# Options whose value may be omitted and then defaults to "".
OPTIONS_DEFAULTING_TO_EMPTY = frozenset({"--save"})


class Arguments(NamedTuple):
    """The parsed command line.

    Attributes:
        file: The configuration file, or None.
        has_stdin: Whether to read more configuration from stdin.
        options: The options, converted to configuration file lines.
    """

    file: str | None
    has_stdin: bool
    options: str


def parse_arguments(args: Sequence[str]) -> Arguments:
    """Parse ``[FILE|-] [--name value ...] [-]`` as redis-server does.

    An argument that starts with ``--`` begins a new option only if the previous option already has a value,
    because a password may start with dashes. An option and its values may be a single argument
    (``"--save 900 1"``).
    """
    rest = list(args)
    # An empty argument, for example from an unset shell variable, is not a file name.
    file = (rest.pop(0) or None) if rest and not rest[0].startswith("-") else None
    has_stdin = False
    if rest and rest[0] == STDIN_ARG:
        has_stdin = bool(rest.pop(0))
    elif rest and rest[-1] == STDIN_ARG:
        has_stdin = bool(rest.pop())
    lines: list[str] = []
    has_value = True
    for index, arg in enumerate(rest):
        if not (has_value and arg.startswith("--")):
            if not lines:
                lines.append("")
            lines[-1] += f"{quote(arg)} "
            has_value = True
            continue
        lines.append(f"{arg[2:]} ")
        has_value = _has_inline_values(arg)
        is_last = index + 1 == len(rest)
        if arg.lower() in OPTIONS_DEFAULTING_TO_EMPTY and (is_last or rest[index + 1].startswith("--")):
            lines[-1] += '""'
            has_value = True
    return Arguments(file, has_stdin, "\n".join(lines))


def _has_inline_values(arg: str) -> bool:
    try:
        return len(split_args(arg)) > 1
    except ValueError:
        # The configuration parser reports the syntax error later.
        return True
