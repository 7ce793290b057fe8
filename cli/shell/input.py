"""Reads commands from a terminal, a pipe or a file, with redis-cli's quoting rules."""

import io
import itertools
import re
import sys
from collections.abc import Iterator
from typing import BinaryIO

import click

from pycluster.supervisor.errors import SupervisorError

LINE_LENGTH_MAX = 4 * 1024 * 1024
PROMPT = "pycluster> "

_ARG_PATTERN = re.compile(
    rb"""
    (?P<bare> [^ \t\r\n"']* )
    (?: " (?P<double> [^"\\]* (?: \\. [^"\\]* )* ) "
      | ' (?P<single> [^']* (?: (?<=\\)' [^']* )* ) (?<!\\)'
    )?
    (?: \s+ | \Z )
    """,
    re.VERBOSE | re.DOTALL,
)
_ESCAPE_PATTERN = re.compile(rb"\\(?:x([0-9a-fA-F]{2})|(.))", re.DOTALL)
_ESCAPES = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"b": b"\b", b"a": b"\a"}


def read_commands(stream: BinaryIO) -> Iterator[list[bytes]]:
    """Yield the arguments of each line as it arrives. Blank lines and lines that start with `#` are skipped.

    Raises:
        SupervisorError: a line is too long, is badly quoted, or has a NUL byte in its command's name.
    """
    text = io.TextIOWrapper(stream, encoding="utf-8", errors="surrogateescape", newline="\n")
    for number in itertools.count(1):
        try:
            line = text.readline(LINE_LENGTH_MAX + 1)
            if len(line) > LINE_LENGTH_MAX:
                raise ValueError(f"a line can have at most {LINE_LENGTH_MAX:,} characters")
            args = split_line(line.lstrip("\ufeff").encode("utf-8", "surrogateescape"))
            if args and b"\0" in args[0]:
                raise ValueError("the command contains a NUL byte, as in UTF-16; save the input as UTF-8")
        except ValueError as exc:
            raise SupervisorError(f"line {number} of standard input: {exc}") from exc
        if not line:
            return
        if args:
            yield args


def prompt_commands() -> Iterator[list[bytes]]:
    """Prompt for commands until Ctrl-D. A badly quoted line is reported and skipped."""
    import readline  # noqa: F401  (gives `input` line editing and an in-memory history)

    assert isinstance(sys.stdin, io.TextIOWrapper)
    sys.stdin.reconfigure(errors="surrogateescape")
    while True:
        try:
            line = input(PROMPT)
        except EOFError:
            click.echo()
            return
        try:
            args = split_line(line.encode(sys.stdin.encoding, "surrogateescape"))
        except ValueError as exc:
            click.echo(f"(error) {exc}", err=True)
            continue
        if args:
            yield args


def split_line(line: bytes) -> list[bytes]:
    """Split a line into arguments at ASCII whitespace. Raises ValueError if it is badly quoted."""
    line = line.lstrip()
    if line.startswith(b"#"):
        return []
    args, position = [], 0
    while position < len(line):
        found = _ARG_PATTERN.match(line, position)
        if found is None:
            raise ValueError("a quote is not closed, or a closing quote is not followed by a space")
        bare, double, single = found.groups(b"")
        args.append(bare + _ESCAPE_PATTERN.sub(_unescape, double) + single.replace(b"\\'", b"'"))
        position = found.end()
    return args


def _unescape(found: re.Match[bytes]) -> bytes:
    return bytes([int(found[1], 16)]) if found[1] else _ESCAPES.get(found[2], found[2])
