"""Reads command options from a file in redis.conf syntax, for `up --config FILE`.

Each line holds an option or setting name followed by its values. Lines are validated one at a time, so that
an error can name the offending line.
"""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import click

from pycluster.cli.options.parser import ParsedOption, join_values
from pycluster.node._engine import read_setting
from pycluster.node.setting_facts import facts_by_name
from pycluster.runtime.parsing.text_files import TextEncodingError, decode_text, expand_include
from pycluster.runtime.redis_conf import ConfigFileError, Directive, parse
from pycluster.runtime.secret_settings import SecretFileError, is_secret_file_option, read_secret_option
from pycluster.runtime.setting_scopes import PASSWORD_SETTINGS, SECRET_SETTINGS
from pycluster.runtime.user_lines import USERS
from pycluster.supervisor.configuration.memory import parse_cache_size
from pycluster.supervisor.configuration.port_syntax import parse_ports
from pycluster.supervisor.configuration.ports import PORT_KINDS
from pycluster.supervisor.configuration.settings import EXAMPLE_VALUES, normalize_units
from pycluster.supervisor.errors import InputError, file_error
from pycluster.supervisor.wording import did_you_mean_suffix

INCLUDES_DEPTH_MAX = 16
UNSUPPORTED_DIRECTIVES = {
    "config": "use `include FILE` to read another file",
    "dir": "pass the cluster directory on the command line with --dir",
    "loadmodule": "modules are not supported",
    "rename-command": "commands cannot be renamed in a cluster; restrict them with ACL rules instead",
    "replicaof": "not allowed, because the cluster manages replication itself",
    "slaveof": "not allowed, because the cluster manages replication itself",
}
"""Directives that are not allowed in the file, with the error message for each."""
_PORT_OPTIONS = {f"{kind}-port": kind for kind in PORT_KINDS}


def read_config_file(
    path: str, command_options: Mapping[str, click.Option], ctx: click.Context
) -> list[ParsedOption]:
    """Return the options in a config file, in file order. `command_options` maps names to the command's own
    options.

    Raises:
        InputError: a file is unreadable or a line is invalid. The message gives the location.
    """
    options = []
    for file, line in _directives(Path(path), _read_text(Path(path)), 0):
        try:
            options += _parse_directive(line, command_options, ctx)
        except (InputError, SecretFileError, ValueError, click.BadParameter) as exc:
            text = exc.message if isinstance(exc, click.BadParameter) else str(exc)
            raise _error(file, line.number, text.removeprefix(f"--{line.name}").lstrip(": "), line) from exc
    return options


def _error(file: Path, number: int, reason: str, line: Directive | None = None) -> InputError:
    prefix = ""
    if line is not None:
        shown = (
            ""
            if line.name in SECRET_SETTINGS or is_secret_file_option(line.name)
            else "".join(f" {value}" for value in line.values)
        )
        prefix = f"{line.name}{shown}: "
    return InputError(f"{file}, line {number}: {prefix}{reason}")


def _read_text(path: Path, location: str = "") -> str:
    """Read a config file. `location` prefixes errors with the location of the `include` line, if any."""
    try:
        return decode_text(path.read_bytes())
    except TextEncodingError as exc:
        raise InputError(f"{location}cannot read {path}: {exc}") from exc
    except OSError as exc:
        raise file_error(f"{location}cannot read {path}", exc) from exc


def _directives(path: Path, text: str, depth: int) -> Iterator[tuple[Path, Directive]]:
    """Yield each directive of a file and of its includes, with the file that contains it."""
    try:
        for line in parse(text):
            if line.name != "include":
                yield path, line
                continue
            if depth == INCLUDES_DEPTH_MAX:
                raise _error(
                    path, line.number, f"includes are nested more than {INCLUDES_DEPTH_MAX} levels deep"
                )
            if len(line.values) != 1:
                raise _error(path, line.number, "include takes exactly one file name")
            for included in expand_include(path.parent, line.values[0]):
                included_text = _read_text(included, f"{path}, line {line.number}: ")
                yield from _directives(included, included_text, depth + 1)
    except ConfigFileError as exc:
        # Do not quote the line, which may contain a password.
        raise _error(path, exc.number, exc.reason) from exc


def _parse_directive(
    line: Directive, command_options: Mapping[str, click.Option], ctx: click.Context
) -> list[ParsedOption]:
    """Convert a directive to zero or one option. An invalid directive raises an error that `read_config_file`
    handles.
    """
    name, values = line.name, [*line.values]
    if name in UNSUPPORTED_DIRECTIVES:
        raise InputError(UNSUPPORTED_DIRECTIVES[name])
    if not values:
        raise InputError("missing value")
    if (option := command_options.get(name)) is not None and not option.hidden:
        value = " ".join(values)
        if option.is_flag:
            if value.lower() not in ("yes", "no"):
                raise InputError("must be yes or no")
            return [ParsedOption(name)] if value.lower() == "yes" else []
        option.process_value(ctx, [value] if option.multiple else value)
        if name in _PORT_OPTIONS:
            parse_ports({_PORT_OPTIONS[name]: [value]})
        elif name == "cache":
            parse_cache_size(value)
        elif name in facts_by_name():
            _check_setting(name, values, ())
        return [ParsedOption(name, [value])]
    if is_secret_file_option(name):
        read_secret_option(name, values[0])
        return [ParsedOption(name, values)]
    _check_setting(name, values, [each for each, option in command_options.items() if not option.hidden])
    return [ParsedOption(name, values)]


def _check_setting(name: str, values: Sequence[str], names: Sequence[str]) -> None:
    """Validate a setting with the engine. Raise `InputError` or `ValueError` if it is invalid."""
    if name not in facts_by_name():
        raise InputError(f"unknown setting{did_you_mean_suffix(name, [*names, *facts_by_name()])}")
    if name == USERS:
        return
    if name in PASSWORD_SETTINGS and len(values) > 1:
        raise InputError("expected a single value; quote it if it contains spaces")
    value = normalize_units({name: join_values(name, values)})[name]
    try:
        read_setting(name, value)
    except ValueError as exc:
        example = f", such as {EXAMPLE_VALUES[name]}" if name in EXAMPLE_VALUES else ""
        raise InputError(f"{exc}{example}") from exc
