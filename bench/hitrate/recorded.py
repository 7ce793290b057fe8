"""Read a user-supplied trace: one key per line, or MONITOR output."""

import re
from array import array
from collections.abc import Iterable
from pathlib import Path

import attrs

from pycluster.bench.errors import BenchError
from pycluster.bench.hitrate.traces import Trace
from pycluster.client.protocol.command_table import BUILT_IN_SPECS, Access, command_name
from pycluster.client.protocol.resp import encode

# 1766570400.123456 [0 127.0.0.1:50000] "GET" "key"
_MONITOR_LINE_PATTERN = re.compile(rb'\d+\.\d+ \[\d+ \S+\]((?: "(?:[^"\\]|\\.)*")+)')
_QUOTED_ARG_PATTERN = re.compile(rb'"((?:[^"\\]|\\.)*)"')
# Every argument of these commands is a key. For other commands, only the first key is used.
_MULTI_KEY_COMMANDS = frozenset({"MGET", "EXISTS", "TOUCH"})
MALFORMED_FRACTION_MAX = 0.5
# Smaller caches give no meaningful result for a policy.
ENTRIES_MIN = 100


@attrs.frozen
class Recording:
    """A trace read from a file, with a count of the malformed lines."""

    trace: Trace
    malformed_lines: int
    # 1-based; 0 if no line is malformed.
    first_malformed_line: int


def read_recording(path: Path) -> Recording:
    """Read a trace file, detecting the format from its first line.

    Only read commands are taken from MONITOR output, because the replay itself stores a key after a miss.
    Malformed lines are skipped.

    Raises:
        BenchError: The file cannot be read or has nothing to replay. The message is a single line.
    """
    try:
        with path.open("rb") as lines:
            return _parse_recording(path.name, lines)
    except OSError as exc:
        raise BenchError(f"{path}: {exc.strerror}") from exc


def _parse_recording(name: str, lines: Iterable[bytes]) -> Recording:
    key_ids: dict[bytes, int] = {}
    keys = array("I")
    malformed: list[int] = []
    is_monitor_output, count = None, 0
    for count, line in enumerate(lines, 1):
        text = line.strip()
        # MONITOR output starts with OK.
        if not text or (count == 1 and text == b"OK"):
            continue
        command = _MONITOR_LINE_PATTERN.fullmatch(text)
        if is_monitor_output is None:
            is_monitor_output = command is not None
        if is_monitor_output and command is None:
            malformed.append(count)
            continue
        for key in _keys_read(command[1]) if is_monitor_output and command else [text]:
            keys.append(key_ids.setdefault(key, len(key_ids)))
    if len(malformed) > MALFORMED_FRACTION_MAX * count:
        raise BenchError(
            f"{name}: {len(malformed):,} of {count:,} lines are not MONITOR output, starting at "
            f"line {malformed[0]}"
        )
    if not keys:
        raise BenchError(f"{name}: the file contains no key reads to replay")
    title = f"{len(keys):,} requests for {len(key_ids):,} keys"
    sizes = max(len(key_ids) // 100, ENTRIES_MIN), max(len(key_ids) // 10, ENTRIES_MIN)
    return Recording(Trace(name, title, keys, sizes), len(malformed), malformed[0] if malformed else 0)


def _keys_read(quoted_args: bytes) -> list[bytes]:
    """Return the keys that a command reads, given its quoted arguments from MONITOR."""
    args = _QUOTED_ARG_PATTERN.findall(quoted_args)
    name = command_name(args)
    spec = BUILT_IN_SPECS.get(name)
    if spec is None or spec.access is not Access.READ:
        return []
    if name in _MULTI_KEY_COMMANDS:
        return args[1:]
    key = spec.first_key(args)
    return [] if key is None else [encode(key)]
