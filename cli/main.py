"""The `pycluster COMMAND` entry point. Each command has its own module, which is imported on first use."""

import ast
import atexit
import contextlib
import gc
import importlib
import importlib.util
import os
import signal
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, NoReturn

import click
lazy from click.shell_completion import CompletionItem

from pycluster.cli.completion import COMPLETION_ENV_VAR
from pycluster.cli.help_format import summary_of, write_groups
from pycluster.runtime.reporting.escaping import escape_standard_streams
from pycluster.runtime.reporting.line_queue import flush_all
from pycluster.runtime.secret_settings import SecretFileError, redact_command_line
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.hints import program_name
from pycluster.supervisor.wording import did_you_mean_suffix

STATUS_FAILED = 1
STATUS_INVALID_INPUT = 2
STATUS_INTERRUPTED = 130

# Maps each command name to its module and function. A new command also needs an entry in `COMMAND_GROUPS`.
# `scripts/pycluster` reads the names from these lines, so keep each entry on one line.
COMMANDS = {
    "up": ("pycluster.cli.commands.up", "up"),
    "down": ("pycluster.cli.commands.down", "down"),
    "status": ("pycluster.cli.commands.status", "status"),
    "top": ("pycluster.cli.commands.top", "top"),
    "hotkeys": ("pycluster.cli.commands.hotkeys", "hotkeys"),
    "usage": ("pycluster.cli.commands.usage", "usage"),
    "doctor": ("pycluster.cli.commands.doctor", "doctor"),
    "restart": ("pycluster.cli.commands.restart", "restart"),
    "add-node": ("pycluster.cli.commands.add_node", "add_node"),
    "remove-node": ("pycluster.cli.commands.remove_node", "remove_node"),
    "remove-host": ("pycluster.cli.commands.remove_host", "remove_host"),
    "move-slots": ("pycluster.cli.commands.move_slots", "move_slots"),
    "rebalance": ("pycluster.cli.commands.rebalance", "rebalance_command"),
    "config": ("pycluster.cli.commands.config", "config"),
    "acl": ("pycluster.cli.commands.acl", "acl"),
    "witness": ("pycluster.cli.commands.witness", "witness"),
    "recover": ("pycluster.cli.commands.recover", "recover"),
    "history": ("pycluster.cli.commands.history", "history"),
    "logs": ("pycluster.cli.commands.logs", "logs"),
    "node": ("pycluster.cli.commands.node", "node"),
    "cli": ("pycluster.cli.shell.command", "cli"),
    "import": ("pycluster.cli.commands.import_data", "import_command"),
    "follow": ("pycluster.cli.commands.follow", "follow"),
    "backup": ("pycluster.cli.commands.backup", "backup"),
    "restore": ("pycluster.cli.commands.restore", "restore"),
    "check": ("pycluster.cli.commands.check", "check"),
    "bench": ("pycluster.cli.commands.bench", "bench"),
    "chaos": ("pycluster.cli.commands.chaos", "chaos"),
    "systemd": ("pycluster.cli.commands.systemd", "systemd"),
    "completion": ("pycluster.cli.commands.completion", "completion"),
}

# The sections of `pycluster --help`.
COMMAND_GROUPS = {
    "Start and stop": ("up", "down", "restart", "node", "witness"),
    "Monitor": ("status", "top", "hotkeys", "usage", "history", "logs"),
    "Configure": ("config", "acl"),
    "Scale": ("add-node", "remove-node", "remove-host", "rebalance", "move-slots"),
    "Work with data": ("cli", "import", "follow", "backup", "restore"),
    "Diagnose and repair": ("doctor", "check", "recover"),
    "Test": ("bench", "chaos"),
    "Set up": ("systemd", "completion"),
}

# Hints for users who type the name that another tool uses for one of our commands.
COMMAND_HINTS = {
    **dict.fromkeys(
        ("start", "run", "create", "serve"),
        "use `up` to start a cluster, or `node` to start a standalone node",
    ),
    **dict.fromkeys(("stop", "kill", "shutdown"), "use `down` to stop a cluster"),
    **dict.fromkeys(("ps", "info", "list", "nodes"), "use `status` to show the state of a cluster"),
    "server": "use `node` to run a standalone node",
    "settings": "use `config` to show or change settings",
    "failover": "use `restart NODE`, or send CLUSTER FAILOVER to a replica",
}


class LazyGroup(click.Group):
    """A command group that imports a command's module only when that command is used."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the names of all commands."""
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import and return a command. An unknown name raises `UsageError`, or returns None during shell
        completion.
        """
        if cmd_name not in COMMANDS:
            if ctx.resilient_parsing:
                return None
            if cmd_name in COMMAND_HINTS:
                raise click.UsageError(f"unknown command {cmd_name!r}: {COMMAND_HINTS[cmd_name]}")
            hint = (
                did_you_mean_suffix(cmd_name, [*COMMANDS, "--help"])
                or f"; the commands are {', '.join(COMMANDS)}"
            )
            raise click.UsageError(f"unknown command {cmd_name!r}{hint}")
        return load_command(cmd_name)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the command list of the help page."""
        # Padding aligns the summaries across sections.
        width = max(map(len, COMMANDS))
        rows = {name: (name.ljust(width), summary_of(_help_stub(name))) for name in COMMANDS}
        write_groups(formatter, rows, COMMAND_GROUPS, other_title="Other commands")

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """Return the commands and options that start with `incomplete`."""
        found = [name for name in COMMANDS if name.startswith(incomplete)]
        items = [CompletionItem(name, help=_help_stub(name).get_short_help_str()) for name in found]
        return [*items, *click.Command.shell_complete(self, ctx, incomplete)]

    def make_context(self, *args: Any, **kwargs: Any) -> click.Context:
        """Parse the command line. `--help` is printed during this step."""
        with _exit_on_broken_pipe():
            return super().make_context(*args, **kwargs)

    def invoke(self, ctx: click.Context) -> object:
        """Run the selected command."""
        with _exit_on_broken_pipe():
            return super().invoke(ctx)


def load_command(name: str) -> click.Command:
    """Import and return one of the `COMMANDS`."""
    module, attribute = COMMANDS[name]
    command: click.Command = getattr(importlib.import_module(module), attribute)
    return command


def _help_stub(name: str) -> click.Command:
    """Return a stub command whose help text is parsed from the real command's source, because importing all
    commands takes a second.
    """
    module, attribute = COMMANDS[name]
    found = importlib.util.find_spec(module)
    assert found is not None
    assert found.origin is not None
    source = ast.parse(Path(found.origin).read_text(encoding="utf-8"))
    functions = (node for node in source.body if isinstance(node, ast.FunctionDef))
    function = next(node for node in functions if node.name == attribute)
    return click.Command(name, help=ast.get_docstring(function))


@contextlib.contextmanager
def _exit_on_broken_pipe() -> Iterator[None]:
    """Exit with status 0 if the output pipe is closed early, for example by `head` or `less`."""
    try:
        yield
        sys.stdout.flush()
    except BrokenPipeError:
        # Otherwise Python logs an error when it closes the stream at exit.
        sys.stdout = None
        raise click.exceptions.Exit(0) from None


@click.group(
    cls=LazyGroup,
    invoke_without_command=True,
    # With `color`, click does not strip escape sequences from user text; the standard streams escape them.
    context_settings={"help_option_names": ["-h", "--help"], "color": True},
)
@click.version_option(None, "-v", "--version", package_name="pycluster", message="%(package)s %(version)s")
@click.pass_context
def cli(ctx: click.Context) -> None:
    """Run and manage a Redis-compatible, sharded, replicated cache cluster.

    Run `pycluster COMMAND --help` for the options of a command.

    \b
    Examples:
      pycluster up --detach --cache 2gb   # start a cache cluster
      pycluster status                    # check its health
      pycluster down                      # stop it
    """
    if ctx.invoked_subcommand is None:
        click.echo(ctx.get_help())


def main(arguments: Sequence[str] | None = None) -> NoReturn:
    """Run the command line and exit. Each error is printed as one line on standard error.

    Exit status: 0 on success, 1 on failure, 2 for invalid input, 130 if interrupted.
    """
    redact_command_line()
    # Otherwise the interpreter spends up to 200 ms at exit collecting the imported modules.
    atexit.register(gc.freeze)
    if signal.getsignal(signal.SIGINT) is signal.SIG_DFL:
        signal.signal(signal.SIGINT, signal.default_int_handler)
    # A container starts with SIGTERM blocked: see `runtime.lifecycle.pid_1`.
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
    _open_missing_streams()
    escape_standard_streams()
    try:
        result = cli.main(
            args=arguments, prog_name=program_name(), complete_var=COMPLETION_ENV_VAR, standalone_mode=False
        )
    except (click.UsageError, InputError, SecretFileError) as exc:
        _print_error(exc.format_message() if isinstance(exc, click.UsageError) else str(exc))
        sys.exit(STATUS_INVALID_INPUT)
    except (click.ClickException, SupervisorError) as exc:
        _print_error(exc.format_message() if isinstance(exc, click.ClickException) else str(exc))
        sys.exit(STATUS_FAILED)
    except click.Abort, KeyboardInterrupt:
        sys.exit(STATUS_INTERRUPTED)
    except OSError as exc:
        # Typically a full or read-only disk, or a process or descriptor limit. A traceback would not help.
        _print_error(f"{exc.filename}: {exc.strerror}" if exc.filename else str(exc))
        sys.exit(STATUS_FAILED)
    sys.exit(result if isinstance(result, int) else 0)


def _open_missing_streams() -> None:
    """Point closed standard streams (`>&-`) at `/dev/null`, so that no other file gets their descriptors."""
    for fd, name, mode in ((0, "stdin", "r"), (1, "stdout", "w"), (2, "stderr", "w")):
        if getattr(sys, name) is None:
            null = os.open(os.devnull, os.O_RDWR)
            if null != fd:
                os.dup2(null, fd)
                os.close(null)
            setattr(sys, name, os.fdopen(fd, mode, closefd=False))


def _print_error(message: str) -> None:
    flush_all()  # the error must follow the log lines that are still queued
    print("pycluster:", " ".join(message.split()), file=sys.stderr)
