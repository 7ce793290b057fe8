"""Follows a growing file, like `tail -F`."""

import contextlib
import os
from collections import deque
from collections.abc import Iterator
from pathlib import Path
from typing import IO

import attrs

from pycluster.supervisor.errors import file_error

READ_BYTES = 64 * 1024


@attrs.define
class Tail:
    """Reads a log file's last lines, and then the appended ones. The file need not exist yet."""

    name: str
    path: Path
    _inode: int = 0
    _offset: int = 0
    _partial_line: bytes = b""

    def last_lines(self, count: int) -> list[str]:
        """Return the last `count` complete lines. Call `new_lines` for the lines that follow."""
        self._offset = self._find_tail_offset(count)
        last: deque[str] = deque(maxlen=count)
        last.extend(self._read())
        return list(last)

    def new_lines(self) -> list[str]:
        """Return the complete lines appended since the last call, even across truncation or rotation."""
        return [*self._read_rotated(), *self._read()]

    def _find_tail_offset(self, count: int) -> int:
        """Find an offset that is followed by at least `count` complete lines, by reading backwards."""
        try:
            with self.path.open("rb") as file:
                start = file.seek(0, os.SEEK_END)
                # Count one extra newline, as the first chunk probably starts in the middle of a line.
                newlines = 0
                while start > 0 and newlines <= count:
                    size = min(start, READ_BYTES)
                    start = file.seek(start - size)
                    newlines += file.read(size).count(b"\n")
                return start
        except OSError:
            # The error is reported when the lines are read.
            return 0

    def _read(self) -> Iterator[str]:
        try:
            file = self.path.open("rb")
        except FileNotFoundError:
            return
        except OSError as exc:
            raise file_error(f"cannot read {self.path}", exc) from exc
        with file:
            yield from self._read_lines(file)

    def _read_rotated(self) -> Iterator[str]:
        """Yield the remaining lines of the previous file if the log has been rotated."""
        with contextlib.suppress(OSError):
            if self._inode in (0, self.path.stat().st_ino):
                return
        with contextlib.suppress(OSError):
            for entry in os.scandir(self.path.parent):
                if entry.inode() == self._inode:
                    with Path(entry.path).open("rb") as file:
                        yield from self._read_lines(file)

    def _read_lines(self, file: IO[bytes]) -> Iterator[str]:
        stat = os.fstat(file.fileno())
        if stat.st_ino != self._inode or stat.st_size < self._offset:
            # The file was rotated or truncated.
            self._offset, self._partial_line = (0 if self._inode else self._offset), b""
        self._inode = stat.st_ino
        file.seek(self._offset)
        while data := file.read(READ_BYTES):
            self._offset += len(data)
            *complete, self._partial_line = (self._partial_line + data).split(b"\n")
            for line in complete:
                yield line.decode(errors="replace")
