"""Lets a command evict or delete data only after a confirmation, on a terminal or by `--yes`."""

import os
from collections.abc import Callable, Sequence
from typing import Any, Self

import attrs
import click

from pycluster.supervisor.errors import InvalidChangeError


@attrs.frozen(kw_only=True)
class Impact:
    """The consequences of a planned change, as lines for the user.

    Attributes:
        notes: Consequences that lose no data, such as a lower memory limit.
        losses: Data that the change evicts or deletes.
        risks: Other consequences, such as weaker guarantees. They are confirmed only on a terminal.
        refusal: The error of a command that has losses, but neither `--yes` nor a terminal.
        remedy: How to avoid the losses. It precedes the prompt.
    """

    notes: Sequence[str] = ()
    losses: Sequence[str] = ()
    risks: Sequence[str] = ()
    refusal: str = "this loss of data needs a confirmation: repeat the command with --yes"
    remedy: str = ""

    @property
    def lines(self) -> list[str]:
        """The notes, and a warning for each loss and risk."""
        return [*self.notes, *(f"warning: {each}" for each in (*self.losses, *self.risks))]

    def without_refusal(self) -> Self:
        """Turn the losses into risks, for a command that must proceed when nobody can confirm it."""
        return attrs.evolve(self, losses=(), risks=[*self.losses, *self.risks])

    def with_decompression(self, losses: Sequence[str]) -> Self:
        """Add the losses from switching `value-compression` off."""
        if not losses:
            return self
        refusal = (
            "switching value-compression off needs a confirmation: raise maxmemory first if it is too low, "
            "or repeat the command with --yes"
        )
        return attrs.evolve(self, losses=[*self.losses, *losses], refusal=refusal)


def print_notes(lines: Sequence[str]) -> None:
    """Print notes and warnings to standard error."""
    for line in lines:
        click.echo(line, err=True)


def yes_option[F: Callable[..., Any]](command: F) -> F:
    """Add `--yes` to a command that calls `confirm_impact`."""
    return click.option("--yes", is_flag=True, help="Do not ask before data is evicted or deleted.")(command)


def confirm_impact(impact: Impact, *, assume_yes: bool) -> None:
    """Print `impact` to standard error, and ask for confirmation if an interactive user would lose data.

    Raises:
        click.Abort: the user declined.
        InputError: the impact has losses, and nobody can confirm them.
    """
    print_notes(impact.lines)
    if not (impact.losses or impact.risks) or assume_yes:
        return
    if not (os.isatty(0) and os.isatty(2) and is_foreground_job()):
        if impact.losses:
            raise InvalidChangeError(impact.refusal)
        return
    if impact.remedy:
        click.echo(impact.remedy, err=True)
    if not click.confirm("Continue?", err=True):
        click.echo("cancelled: nothing has changed", err=True)
        raise click.Abort


def is_foreground_job() -> bool:
    """Whether this process may read from the terminal on its standard input."""
    try:
        # A background job that reads from its terminal is stopped by SIGTTIN.
        return os.tcgetpgrp(0) == os.getpgrp()
    except OSError:
        # Job control applies only to the controlling terminal, and this is a different terminal.
        return True
