"""A kind of command that takes Redis's settings beside its own options, in redis-server's manner."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

import click

from pycluster.runtime.secret_settings import from_file, names_file
from pycluster.runtime.user_lines import USERS, user_line
from pycluster.supervisor.commands.option_words import (
    STRAY,
    GivenOption,
    joined_values,
    read_words,
    stray_word,
)
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.settings.settings import check_names, known_names

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

# Options of the command itself that take several words, as settings do.
SEVERAL_WORDS = frozenset({"bind"})

HAS_FILES = "pycluster.has_files"
"""Is in the ``meta`` of a command's context if its options have been read from files."""


class SettingsCommand(click.Command):
    """A command whose last argument gets all options that are not its own, as pairs of ``--name`` and value.

    If it has an option ``--config``, that names files with more; those on the command line replace them.

    click alone would take a value that begins with a dash for an option, and ``--bind 127.0.0.1 -::1`` for an
    option and a stray word.
    """

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Separate the command's own options from settings, and have click read them.

        Raises:
            InputError: a word belongs to no option, or an option is unknown or lacks a value.
        """
        if ctx.resilient_parsing:
            # A shell completes what is typed so far, which need not be right.
            return super().parse_args(ctx, args)
        own = self._own_options(ctx)
        flags = [name for name, option in own.items() if option.is_flag]
        names = [name for name in own if len(name) > 1]
        own_words: list[str] = []
        settings: list[str] = []
        for option in _with_files(read_words(args, flags=flags), own, ctx):
            name, values = option.name, option.values
            if name in ("help", "h"):
                own_words = ["--help"]
                break
            if name == STRAY:
                raise stray_word(values[0], names)
            if values and (found := from_file(name, values[0])):
                if len(values) > 1:
                    raise stray_word(values[1], names)
                settings += [f"--{found[0]}", found[1]]
                continue
            if name not in own and not names_file(name):
                check_names([name], others=names)
            if not values and name not in flags:
                raise InputError(f"option --{name} needs a value")
            if name not in own:
                value = user_line(values) if name == USERS else joined_values(name, values)
                settings += [f"--{name}", value]
                continue
            if name in SEVERAL_WORDS:
                values = [" ".join(values)]
            if len(values) > 1:
                raise stray_word(values[1], names)
            dashes = "-" if len(name) == 1 else "--"
            own_words.append("=".join([dashes + name, *values]))
        return super().parse_args(ctx, [*own_words, "--", *settings])

    def shell_complete(self, ctx: click.Context, incomplete: str) -> "list[CompletionItem]":
        """Options that begin like this, and settings."""
        from click.shell_completion import CompletionItem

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


def _with_files(
    given: Sequence[GivenOption], own: Mapping[str, click.Option], ctx: click.Context
) -> list[GivenOption]:
    """The options that were given, after those of configuration files that they don't replace."""
    files = [option for option in given if option.name == "config"] if "config" in own else []
    if not files or any(option.name in ("help", "h") for option in given):
        return [*given]
    # Only few commands take files.
    from pycluster.supervisor.commands.config_file import read_config_file

    ctx.meta[HAS_FILES] = True
    typed = [option for option in given if option not in files]
    names = {option.name for option in typed}
    found: list[GivenOption] = []
    for file in files:
        if len(file.values) != 1:
            raise InputError("--config needs the name of a file")
        found += read_config_file(file.values[0], own, ctx)
    return [*(option for option in found if option.name not in names), *typed]
