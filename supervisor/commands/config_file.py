"""Reads the options of a command from a file in the syntax of redis.conf: `up --config FILE`.

A line has the name of an option or setting and its values. Each is checked by itself, so that the error for a
wrong one names it.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

import click

from pycluster.runtime.redis_conf import ConfigFileError, Directive, parse
from pycluster.runtime.secret_settings import SECRET_SETTINGS, SecretFileError, from_file, names_file
from pycluster.runtime.text_files import TextEncodingError, decode_text
from pycluster.runtime.user_lines import USERS
from pycluster.supervisor.commands.option_words import GivenOption, joined_values
from pycluster.supervisor.errors import InputError, file_error
from pycluster.supervisor.settings.memcached_ports import read_memcached_ports
from pycluster.supervisor.settings.memory import read_cache, read_plain_ports, split_closed
from pycluster.supervisor.settings.settings import EXAMPLES, SECRETS, with_whole_sizes
from pycluster.supervisor.wording import suggest

INCLUDES_DEPTH_MAX = 16
NOT_HERE = {
    "config": "`include FILE` reads another file",
    "dir": "the cluster's folder is named on the command line, by --dir",
    "loadmodule": "modules are not supported here",
    "rename-command": "commands keep their names in a cluster: ACL rules say who may use them",
    "replicaof": "who replicates whom is up to the cluster",
    "slaveof": "who replicates whom is up to the cluster",
}
"""Lines that have no place in such a file, and what to do instead."""
_CHECKS: Mapping[str, Callable[[str], object]] = {
    "cache": read_cache,
    "memcached-port": lambda value: read_memcached_ports([value]),
    "plain-port": lambda value: read_plain_ports(split_closed([value])[0]),
}
"""Checks of own options whose type is any text."""


def read_config_file(path: str, own: Mapping[str, click.Option], ctx: click.Context) -> list[GivenOption]:
    """The options in a file, in its order; ``own`` are those of the command, by name.

    Raises:
        InputError: a file cannot be read, or a line is wrong; the text names it.
    """
    options = []
    for file, line in _lines(Path(path), _text(Path(path)), 0):
        try:
            options += _option_of(line, own, ctx)
        except (InputError, SecretFileError, ValueError, click.BadParameter) as exc:
            text = exc.message if isinstance(exc, click.BadParameter) else str(exc)
            raise _error(file, line.number, text.removeprefix(f"--{line.name}").lstrip(": "), line) from exc
    return options


def _error(file: Path, number: int, reason: str, line: Directive | None = None) -> InputError:
    what = ""
    if line is not None:
        shown = (
            ""
            if line.name in SECRETS or names_file(line.name)
            else "".join(f" {value}" for value in line.values)
        )
        what = f"{line.name}{shown}: "
    return InputError(f"{file}, line {number}: {what}{reason}")


def _text(path: Path, place: str = "") -> str:
    """The text of a file, which is named at this ``place`` of another one."""
    try:
        return decode_text(path.read_bytes())
    except TextEncodingError as exc:
        raise InputError(f"{place}cannot read {path}: {exc}") from exc
    except OSError as exc:
        raise file_error(f"{place}cannot read {path}", exc) from exc


def _lines(path: Path, text: str, depth: int) -> Iterator[tuple[Path, Directive]]:
    """All lines of a file and of those that it includes, each with its file."""
    try:
        for line in parse(text):
            if line.name != "include":
                yield path, line
                continue
            if depth == INCLUDES_DEPTH_MAX:
                raise _error(path, line.number, f"more than {INCLUDES_DEPTH_MAX} files include each other")
            for included in _included(path, line):
                text_there = _text(included, f"{path}, line {line.number}: ")
                yield from _lines(included, text_there, depth + 1)
    except ConfigFileError as exc:
        # The line itself may have a password.
        raise _error(path, exc.number, exc.reason) from exc


def _included(path: Path, line: Directive) -> Sequence[Path]:
    """The files that ``include`` means: one, or all that match a pattern; beside the file that names them."""
    if len(line.values) != 1:
        raise _error(path, line.number, "include takes the name of one file")
    name = Path(line.values[0])
    if not any(character in str(name) for character in "*?["):
        return [path.parent / name]
    base = Path("/") if name.is_absolute() else path.parent
    return sorted(base.glob(str(name).lstrip("/")))


def _option_of(line: Directive, own: Mapping[str, click.Option], ctx: click.Context) -> list[GivenOption]:
    """The option that a line gives, or none; raises one of several errors if it is wrong."""
    from pycluster.node.setting_facts import facts_by_name

    name, values = line.name, [*line.values]
    if name in NOT_HERE:
        raise InputError(NOT_HERE[name])
    if not values:
        raise InputError("it has no value")
    if (option := own.get(name)) is not None and not option.hidden:
        value = " ".join(values)
        if option.is_flag:
            if value.lower() not in ("yes", "no"):
                raise InputError("it has to be yes or no")
            return [GivenOption(name)] if value.lower() == "yes" else []
        option.process_value(ctx, [value] if option.multiple else value)
        if (check := _CHECKS.get(name)) is not None:
            check(value)
        elif name in facts_by_name():
            _check_setting(name, values, ())
        return [GivenOption(name, [value])]
    if names_file(name):
        from_file(name, values[0])
        return [GivenOption(name, values)]
    _check_setting(name, values, [each for each, option in own.items() if not option.hidden])
    return [GivenOption(name, values)]


def _check_setting(name: str, values: Sequence[str], names: Sequence[str]) -> None:
    """Have the engine check a setting; raises InputError or ValueError."""
    from pycluster.node._engine import read_setting
    from pycluster.node.setting_facts import facts_by_name

    if name not in facts_by_name():
        raise InputError(f"there is no such setting{suggest(name, [*names, *facts_by_name()])}")
    if name == USERS:
        return
    if name in SECRET_SETTINGS and len(values) > 1:
        raise InputError("it takes one word: put it in quotes if it has blanks")
    value = with_whole_sizes({name: joined_values(name, values)})[name]
    try:
        read_setting(name, value)
    except ValueError as exc:
        example = f", such as {EXAMPLES[name]}" if name in EXAMPLES else ""
        raise InputError(f"{exc}{example}") from exc
