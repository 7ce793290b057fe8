"""Runs the commands that `status` and `doctor` advise, as they print them."""

import re
import time
from collections.abc import Callable

from support.command_line import CommandLine
from support.waiting import POLL_INTERVAL_S_MAX, WAIT_TIMEOUT_S

from pycluster.cli.main import COMMANDS


def follow_advice(
    cli: CommandLine,
    problem: str,
    *,
    source: str = "doctor",
    stdin: str = "",
    confirms: bool = False,
    **placeholders: str,
) -> str:
    """Run and return the last command that is advised for `problem`, and wait until that is resolved.

    With `confirms`, each part of the command gets `--yes`, for a cache that has to evict keys.
    """
    command = advised_commands(cli, problem, source=source, **placeholders)[-1]
    for part in command.split(" && "):
        cli.shell(f"{part} --yes" if confirms else part, stdin=stdin)
    wait_until_resolved(cli, problem, source=source)
    return command


def advised_commands(
    cli: CommandLine, problem: str, *, source: str = "doctor", **placeholders: str
) -> list[str]:
    """Wait until the command `source` prints a line that contains `problem`, and return its commands.

    `placeholders` holds the values for words such as `HOST`.
    """
    output = wait_for_report(cli, source, lambda output: problem in output)
    line = next(line for line in output.splitlines() if problem in line)
    commands = [
        re.sub(r"\b[A-Z]+\b(\.\.\.)?", lambda word: placeholders.get(word[0].rstrip("."), word[0]), command)
        for command in re.findall(r"`([^`]+)`", line)
    ]
    return [f"pycluster {each}" if each.split()[0] in COMMANDS else each for each in commands]


def wait_until_resolved(cli: CommandLine, problem: str, *, source: str = "doctor") -> None:
    """Wait until the command `source` no longer reports `problem`."""
    wait_for_report(cli, source, lambda output: problem not in output)


def wait_for_clean_report(cli: CommandLine) -> None:
    """Wait until `doctor` finds no problem."""
    wait_for_report(cli, "doctor", lambda output: output.startswith("no problems found"))


def wait_for_report(cli: CommandLine, source: str, is_expected: Callable[[str], bool]) -> str:
    """Run the command `source` until its output is as expected, and return that output."""
    deadline_s = time.monotonic() + WAIT_TIMEOUT_S
    while True:
        result = cli.run(source)
        output = result.stdout + result.stderr
        if result.stdout and is_expected(output):
            return output
        assert time.monotonic() < deadline_s, f"unexpected output of `{source}` in {cli.path}:\n{output}"
        time.sleep(POLL_INTERVAL_S_MAX)
