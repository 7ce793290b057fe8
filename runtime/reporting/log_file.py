"""A log file that is reopened after being renamed, so that logrotate does not need to send a signal."""

import contextlib
import logging
import os
from collections.abc import Sequence
from pathlib import Path
from typing import TextIO


class LogFileHandler(logging.StreamHandler[TextIO]):
    """A log handler that reopens its path when the file has been renamed or removed.

    Args:
        path: The log file, which is created if it does not exist.
        descriptors: File descriptors, such as stderr, to redirect to the same file.

    Raises OSError if the file is not writable.
    """

    def __init__(self, path: Path, descriptors: Sequence[int] = ()) -> None:
        self._path = path.absolute()
        self._descriptors = descriptors
        super().__init__(self._open())

    def emit(self, record: logging.LogRecord) -> None:
        """Write a record. If the path cannot be reopened, write to the old file."""
        with contextlib.suppress(OSError):
            if not self._is_same_file():
                old = self.stream
                self.setStream(self._open())
                old.close()
        super().emit(record)

    def close(self) -> None:
        """Close the file. The redirected descriptors stay open."""
        super().close()
        self.stream.close()

    def _is_same_file(self) -> bool:
        try:
            named = self._path.stat()
        except FileNotFoundError:
            return False
        return os.path.samestat(named, os.fstat(self.stream.fileno()))

    def _open(self) -> TextIO:
        file = self._path.open("a", encoding="utf-8", errors="backslashreplace")
        for descriptor in self._descriptors:
            os.dup2(file.fileno(), descriptor)
        return file
