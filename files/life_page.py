"""Reads the heartbeat page that a node writes to shared memory; see `Engine.life_page`."""

import os
import sys
from contextlib import suppress

import attrs

_NUMBERS, _NUMBER_BYTES, _NAMES_OFFSET = 4, 8, 64


@attrs.frozen(kw_only=True)
class Signs:
    """One reading of a node's heartbeat page.

    Attributes:
        turns: A counter that advances with the node's event loop. It is odd while the node is working.
        command: The command being executed; empty if none.
        stream_end: The node's replication offset, in bytes.
        counted_end: The offset `COUNTS_WITHIN_MS` earlier, which a replica must have reached to be up to
            date. 0 if the node runs an earlier release that does not report it.
    """

    turns: int
    command: str
    stream_end: int
    counted_end: int = 0

    @property
    def is_asleep(self) -> bool:
        """Whether the node was idle, waiting for events."""
        return self.turns % 2 == 0


class LifePage:
    """The heartbeat page of one process. It stays readable after the process has exited."""

    def __init__(self, pid: int, descriptor: int) -> None:
        """Open the page. Raises `OSError` if the process has exited or has no such file descriptor."""
        self._file = os.open(f"/proc/{pid}/fd/{descriptor}", os.O_RDONLY | os.O_CLOEXEC)
        self._names = os.pread(self._file, 1 << 20, _NAMES_OFFSET).decode("ascii", "replace").splitlines()

    def read(self) -> Signs:
        """Read the current heartbeat."""
        data = os.pread(self._file, _NUMBERS * _NUMBER_BYTES, 0)
        turns, command, stream_end, counted_end = (
            int.from_bytes(data[start : start + _NUMBER_BYTES], sys.byteorder)
            for start in range(0, _NUMBERS * _NUMBER_BYTES, _NUMBER_BYTES)
        )
        name = self._names[command - 1] if 0 < command <= len(self._names) else ""
        return Signs(turns=turns, command=name, stream_end=stream_end, counted_end=counted_end)

    def close(self) -> None:
        with suppress(OSError):
            os.close(self._file)
