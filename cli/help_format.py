"""Formats `--help` pages whose commands or options are listed in titled groups."""

import inspect
import sys
from collections.abc import Mapping, Sequence
from typing import Any

import click

Groups = Mapping[str, Sequence[str]]
"""Maps each group title to the names of its commands or options, in display order."""


def summary_of(command: click.Command) -> str:
    """Return the first sentence of a command's help, without click's truncation."""
    return command.get_short_help_str(limit=sys.maxsize)


def write_groups(
    formatter: click.HelpFormatter, rows: Mapping[str, tuple[str, str]], groups: Groups, *, other_title: str
) -> None:
    """Write one section per group. Long descriptions are wrapped.

    Args:
        formatter: The help page.
        rows: The term and description of each command or option, by name.
        groups: The names in each section.
        other_title: The title of a last section with the rows that belong to no group.
    """
    grouped = {name for names in groups.values() for name in names}
    ungrouped = [name for name in rows if name not in grouped]
    for title, names in (*groups.items(), (other_title, ungrouped)):
        if names:
            with formatter.section(title):
                formatter.write_dl([rows[name] for name in names])


class GroupedOptionsCommand(click.Command):
    """A command whose help lists its options in `option_groups`, which names them like `--port`.

    If there are `common_options`, `--help` lists only those rows, and `--help-all` prints the complete page.
    """

    def __init__(
        self,
        *args: Any,
        option_groups: Groups | None = None,
        common_options: Sequence[tuple[str, str]] = (),
        **kwargs: Any,
    ) -> None:
        super().__init__(*args, **kwargs)
        self.option_groups = option_groups or {}
        self.common_options = common_options
        if common_options:
            self.params.append(
                click.Option(
                    ["--help-all"],
                    is_flag=True,
                    is_eager=True,
                    expose_value=False,
                    callback=self._print_full_help,
                    help="Show all options and exit.",
                )
            )

    def format_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the page of `--help`."""
        if not self.common_options:
            super().format_help(ctx, formatter)
            return
        self.format_usage(ctx, formatter)
        formatter.write(f"\n  {summary_of(self)}\n")
        with formatter.section("Common options"):
            formatter.write_dl(self.common_options)
        _description, _marker, examples = inspect.cleandoc(self.help or "").partition("\b")
        formatter.write(examples)

    def _print_full_help(self, ctx: click.Context, _option: click.Parameter, is_given: bool) -> None:
        if is_given and not ctx.resilient_parsing:
            formatter = ctx.make_formatter()
            super().format_help(ctx, formatter)
            click.echo(formatter.getvalue(), nl=False)
            ctx.exit()

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the option sections of the help page."""
        rows = {
            max(parameter.opts, key=len): row
            for parameter in self.get_params(ctx)
            if isinstance(parameter, click.Option) and (row := parameter.get_help_record(ctx)) is not None
        }
        other_title = "Other options" if self.option_groups else "Options"
        write_groups(formatter, rows, self.option_groups, other_title=other_title)
