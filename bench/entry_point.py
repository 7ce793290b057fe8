"""Shared behaviour of the commands that ``scripts/bench`` runs."""

import os
import signal
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from pycluster.bench.errors import BenchError

EXIT_INTERRUPTED = 130


class BenchCommand(click.Command):
    """A command that accepts `-h`, and reports a benchmark that cannot run in one line."""

    def __init__(self, name: str | None, **arguments: Any) -> None:
        super().__init__(name, context_settings={"help_option_names": ["-h", "--help"]}, **arguments)

    def invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except (BenchError, OSError) as exc:
            raise click.ClickException(str(exc)) from exc


def run_command(command: click.Command, name: str) -> None:
    """Run a command as ``name``. SIGTERM acts like Ctrl-C, so that its cleanup runs."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    command(prog_name=name)


def log(text: str) -> None:
    """Print a line of progress to standard error."""
    click.echo(f"{time.strftime('%H:%M:%S')} {text}", err=True)


def output_option[Function: Callable[..., Any]](
    *names: str, description: str
) -> Callable[[Function], Function]:
    """Declare an option that names an output file, which is checked before anything is measured."""
    path_type = click.Path(dir_okay=False, path_type=Path)
    return click.option(*names, type=path_type, callback=_check_writable, help=description)


def _check_writable(_context: click.Context, _option: click.Parameter, path: Path | None) -> Path | None:
    if path is None:
        return None
    if path.exists():
        if not os.access(path, os.W_OK):
            raise click.BadParameter(f"{path} is not writable")
    elif not (directory := path.resolve().parent).is_dir():
        raise click.BadParameter(f"cannot write {path}: the directory {directory} does not exist")
    elif not os.access(directory, os.W_OK | os.X_OK):
        raise click.BadParameter(f"cannot write {path}: the directory {directory} is not writable")
    return path
