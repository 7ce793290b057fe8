"""Formats `--help` pages whose commands or options are listed in titled groups."""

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
    """A command whose help lists its options in `option_groups`, which names them like `--port`."""

    def __init__(self, *args: Any, option_groups: Groups | None = None, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.option_groups = option_groups or {}

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the option sections of the help page."""
        rows = {
            max(parameter.opts, key=len): row
            for parameter in self.get_params(ctx)
            if isinstance(parameter, click.Option) and (row := parameter.get_help_record(ctx)) is not None
        }
        other_title = "Other options" if self.option_groups else "Options"
        write_groups(formatter, rows, self.option_groups, other_title=other_title)
