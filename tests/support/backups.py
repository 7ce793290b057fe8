"""Runs `backup` and `restore` against a source or target that the arguments name."""

from typing import Any

from support.command_line import COMMAND_TIMEOUT_S
from support.forked_commands import run_command


def run(*args: str) -> Any:
    return run_command(args, timeout_s=COMMAND_TIMEOUT_S)


def succeed(*args: str) -> str:
    done = run(*args)
    assert done.returncode == 0, done.stderr + done.stdout
    return str(done.stdout)


def output_of(*args: object, status: int = 0) -> str:
    """Run a command, assert its exit status, and return its standard output and standard error."""
    done = run(*map(str, args))
    assert done.returncode == status, done.stdout + done.stderr
    return str(done.stdout + done.stderr)


def address(client: Any) -> str:
    return f"127.0.0.1:{client.connection_pool.connection_kwargs['port']}"
