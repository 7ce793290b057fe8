"""What the command lines of import, backup and restore have in common."""

import click

_PLACES = frozenset({"--from", "--to", "--dir", "--plain-port"})


class OnePlaceCommand(click.Command):
    """A command that refuses a second source or target, where click would drop the first in silence."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Read the command line; raises UsageError."""
        if not ctx.resilient_parsing:
            _values, _rest, given = self.make_parser(ctx).parse_args(args=list(args))
            for option in given:
                if (names := _PLACES.intersection(option.opts)) and given.count(option) > 1:
                    raise click.UsageError(f"{min(names)} can be given only once: run {self.name} for each")
        return super().parse_args(ctx, args)
