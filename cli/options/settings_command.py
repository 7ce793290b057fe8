"""A click command class that accepts Redis settings as options, like redis-server."""

from collections.abc import Mapping, Sequence

import click
lazy from click.shell_completion import CompletionItem

from pycluster.cli.help_format import GroupedOptionsCommand
from pycluster.cli.options.parser import (
    STRAY_ARGS_NAME,
    ParsedOption,
    join_values,
    split_options,
    unexpected_argument_error,
)
from pycluster.runtime.secret_settings import is_secret_file_option, read_secret_option
from pycluster.runtime.user_lines import USERS, user_line
from pycluster.supervisor.configuration.settings import check_names, known_names
from pycluster.supervisor.errors import InputError
lazy from pycluster.cli.options.config_file import read_config_file

# The command's own options that take multiple values, as settings do.
MULTI_VALUE_OPTIONS = frozenset({"bind"})
HELP_OPTIONS = frozenset({"h", "help", "help-all"})

USED_CONFIG_FILE_KEY = "pycluster.has_files"
"""Key in the click context's `meta` that is set if options were read from a config file."""


class SettingsCommand(GroupedOptionsCommand):
    """A command that collects unknown options in its last argument, as `--name`, value pairs.

    If the command has a `--config` option, more options are read from those files; the command line overrides
    them. Plain click would parse a value that starts with a dash as an option, and so would reject
    `--bind 127.0.0.1 -::1`.
    """

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Separate the command's own options from Redis settings, and pass both to click.

        Raises:
            InputError: an argument belongs to no option, or an option is unknown or has no value.
        """
        if ctx.resilient_parsing:
            # During shell completion the command line is incomplete and may be invalid.
            return super().parse_args(ctx, args)
        own = self._own_options(ctx)
        flags = [name for name, option in own.items() if option.is_flag]
        names = [name for name in own if len(name) > 1]
        own_args: list[str] = []
        settings: list[str] = []
        for option in _merge_config_files(split_options(args, flags=flags), own, ctx):
            name, values = option.name, option.values
            if name in HELP_OPTIONS:
                own_args = [f"--{name}" if name == "help-all" and name in own else "--help"]
                break
            if name == STRAY_ARGS_NAME:
                raise unexpected_argument_error(values[0], names)
            if values and (found := read_secret_option(name, values[0])):
                if len(values) > 1:
                    raise unexpected_argument_error(values[1], names)
                settings += [f"--{found[0]}", found[1]]
                continue
            if name not in own and not is_secret_file_option(name):
                check_names([name], others=[*names, "requirepass-file"])
            if not values and name not in flags:
                raise InputError(f"option --{name} needs a value")
            if name not in own:
                value = user_line(values) if name == USERS else join_values(name, values)
                settings += [f"--{name}", value]
                continue
            if name in MULTI_VALUE_OPTIONS:
                values = [" ".join(values)]
            if len(values) > 1:
                raise unexpected_argument_error(values[1], names)
            dashes = "-" if len(name) == 1 else "--"
            own_args.append("=".join([dashes + name, *values]))
        return super().parse_args(ctx, [*own_args, "--", *settings])

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """Return the options and settings that start with `incomplete`."""
        found = super().shell_complete(ctx, incomplete)
        if incomplete.startswith("--"):
            own = self._own_options(ctx)
            names = (f"--{name}" for name in sorted(known_names()) if name not in own)
            found += [CompletionItem(name) for name in names if name.startswith(incomplete)]
        return found

    def _own_options(self, ctx: click.Context) -> dict[str, click.Option]:
        return {
            name.lstrip("-"): parameter
            for parameter in self.get_params(ctx)
            if isinstance(parameter, click.Option)
            for name in parameter.opts
        }


def _merge_config_files(
    given: Sequence[ParsedOption], own: Mapping[str, click.Option], ctx: click.Context
) -> list[ParsedOption]:
    """Return the config file options that the command line does not override, followed by the command-line
    options.
    """
    files = [option for option in given if option.name == "config"] if "config" in own else []
    if not files or any(option.name in HELP_OPTIONS for option in given):
        return [*given]
    ctx.meta[USED_CONFIG_FILE_KEY] = True
    from_command_line = [option for option in given if option not in files]
    names = {option.name for option in from_command_line}
    found: list[ParsedOption] = []
    for file in files:
        if len(file.values) != 1:
            raise InputError("--config takes exactly one file name")
        found += read_config_file(file.values[0], own, ctx)
    return [*(option for option in found if option.name not in names), *from_command_line]
