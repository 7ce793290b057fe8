"""Compares replies to vector set commands with those of Redis 8.8."""

import math
import random
import shlex
import struct
from collections.abc import Sequence

from differential.wire import Argv, Frame, Wire

SCORE_TOLERANCE = 1e-6
QUANTIZATIONS = (b"NOQUANT", b"Q8", b"BIN")
INCOMPARABLE_INFO = (b"max-level", b"vset-uid")


def parse_commands(text: str) -> list[Argv]:
    """Split lines of shell-quoted arguments, with several commands per line separated by ` ; `."""
    commands = (command for line in text.strip().splitlines() for command in line.split(" ; "))
    return [tuple(arg.encode() for arg in shlex.split(command)) for command in commands]


def random_vector(rng: random.Random, dimensions: int) -> Argv:
    """Return the arguments for a random vector, in either notation."""
    values = [rng.gauss(0, 3) for _ in range(dimensions)]
    if rng.random() < 0.5:
        return (b"FP32", struct.pack(f"<{dimensions}f", *values))
    return (b"VALUES", b"%d" % dimensions, *(b"%.4f" % value for value in values))


def check_replies(ours: Wire, theirs: Wire, commands: Sequence[Argv]) -> list[Frame]:
    """Run commands on both servers, assert that the replies agree, and return ours."""
    replies = ours.exchange(commands)
    pairs = zip(commands, replies, theirs.exchange(commands), strict=True)
    mismatches = [(command, a.raw, b.raw) for command, a, b in pairs if not _agree(command, a, b)]
    assert not mismatches, "\n".join(repr(mismatch)[:600] for mismatch in mismatches[:20])
    return replies


def _agree(command: Argv, ours: Frame, theirs: Frame) -> bool:
    if theirs.text.startswith(b"ERR wrong number"):
        # Redis spells the names of these commands in capitals.
        return ours.raw.lower() == theirs.raw.lower()
    if ours.head != theirs.head:
        return False
    if command[0] == b"VINFO":
        return _info(ours) == _info(theirs)
    if command[0] in (b"VSIM", b"VLINKS"):
        return _is_close(ours, theirs)
    return ours == theirs


def _info(frame: Frame) -> list[tuple[Frame, Frame]]:
    pairs = zip(frame.items[::2], frame.items[1::2], strict=True)
    return [(name, value) for name, value in pairs if name.text not in INCOMPARABLE_INFO]


def _is_close(ours: Frame, theirs: Frame) -> bool:
    """Compare replies whose scores may be rounded differently."""
    if ours.items or theirs.items:
        return ours.head == theirs.head and all(map(_is_close, ours, theirs, strict=False))
    try:
        is_close = math.isclose(float(ours.text), float(theirs.text), abs_tol=SCORE_TOLERANCE)
    except ValueError:
        return ours == theirs
    return is_close and ours.kind == theirs.kind
