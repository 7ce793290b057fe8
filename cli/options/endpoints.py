"""Command-line validation shared by import, backup and restore."""

import re

import click

from pycluster.supervisor.errors import InputError

_URL = re.compile(r"rediss?://")
_ENDPOINT_OPTIONS = frozenset({"--from", "--to", "--dir", "--redis-port", "--plain-port"})


class SingleEndpointCommand(click.Command):
    """A command that rejects a repeated source or target option, where click would silently use the last."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the command line. Raises UsageError."""
        if not ctx.resilient_parsing:
            _values, extra, given = self.make_parser(ctx).parse_args(args=list(args))
            if any("@" in arg or _URL.match(arg) for arg in extra):
                # Click would print the argument, which may contain a password.
                raise click.UsageError("Got an unexpected extra argument, which is a URL")
            for option in given:
                if (names := _ENDPOINT_OPTIONS.intersection(option.opts)) and given.count(option) > 1:
                    name = " or ".join(sorted(names, reverse=True))
                    raise click.UsageError(
                        f"{name} can only be given once: run {self.name} separately for each value"
                    )
        return super().parse_args(ctx, args)


def reject_url(path: str, option: str) -> None:
    """Raise `InputError` if a path is a URL, whose password would end up in file names and messages."""
    if _URL.match(path):
        raise InputError(f"the first argument is the backup's path: pass the server's URL with {option}")
