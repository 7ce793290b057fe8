"""Reads commands from a terminal, a pipe or a file, with redis-cli's quoting rules."""

import io
import itertools
from collections.abc import Iterator
from typing import BinaryIO

import click

from pycluster.runtime.redis_conf import split_args
from pycluster.runtime.text_files import detect_wide_encoding
from pycluster.supervisor.errors import InputError

LINE_LENGTH_MAX = 4 * 1024 * 1024
PROMPT = "pycluster> "


def read_commands(stream: BinaryIO) -> Iterator[list[bytes]]:
    """Yield the arguments of each line as it arrives. Blank lines and lines that start with `#` are skipped.

    Raises:
        InputError: a line is too long, is badly quoted, or is not valid in the stream's encoding.
    """
    assert isinstance(stream, io.BufferedReader)
    encoding = detect_wide_encoding(stream.peek(4)[:4]) or "utf-8"
    errors = "surrogateescape" if encoding == "utf-8" else "strict"
    text = io.TextIOWrapper(stream, encoding=encoding, errors=errors)
    for number in itertools.count(1):
        try:
            line = text.readline(LINE_LENGTH_MAX + 1)
            if len(line) > LINE_LENGTH_MAX:
                raise ValueError(f"a line can have at most {LINE_LENGTH_MAX:,} characters")
            args = _split(line.lstrip("\ufeff"))
        except ValueError as exc:
            raise InputError(f"line {number} of standard input: {exc}") from exc
        if not line:
            return
        if args:
            yield args


def prompt_commands() -> Iterator[list[bytes]]:
    """Prompt for commands until Ctrl-D. A badly quoted line is reported and skipped."""
    import readline  # noqa: F401  (gives `input` line editing and an in-memory history)

    while True:
        try:
            line = input(PROMPT)
        except EOFError:
            click.echo()
            return
        try:
            args = _split(line)
        except ValueError as exc:
            click.echo(f"(error) {exc}", err=True)
            continue
        if args:
            yield args


def _split(line: str) -> list[bytes]:
    if line.lstrip().startswith("#"):
        return []
    return [arg.encode("utf-8", "surrogateescape") for arg in split_args(line)]
