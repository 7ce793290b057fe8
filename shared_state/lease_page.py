"""The shared-memory page that holds a host's lease: the time until which its primaries may accept writes.

The bus writes it, and the engine reads it (`ownership/lease.rs`). The page outlives the bus, so a lease that
is not renewed simply expires. A single-host cluster has no page. `lease_location` creates the page.
"""

import mmap
import os
import sys
from pathlib import Path

PAGE_FILE_NAME = "lease"
PAGE_BYTES = 4_096
ERROR_MESSAGE_BYTES = 1_024
NO_EXPIRY = 2**64 - 1
RECENT_EXPIRIES_MAX = 5

# The indexes of the header's 64-bit fields, after the expiry time and the selector of the error message.
_WAIT, _EXPIRY_COUNT, _RECENT_EXPIRIES = 2, 3, 4
_COVERS_READS = _RECENT_EXPIRIES + RECENT_EXPIRIES_MAX
_COVERS_MESSAGES = _COVERS_READS + 1
_HEADER_BYTES = 8 * (_COVERS_MESSAGES + 1)


class LeasePage:
    """The writer's mapping of a host's lease page."""

    def __init__(self, path: Path) -> None:
        """Map the page, creating it if necessary. Raises `OSError` on failure."""
        self.path = path
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            if os.fstat(descriptor).st_size < PAGE_BYTES:
                # Write zeros instead of extending the file: touching a sparse page on a full disk raises
                # SIGBUS.
                os.pwrite(descriptor, bytes(PAGE_BYTES), 0)
            self._memory = mmap.mmap(descriptor, PAGE_BYTES)
            self._identity = os.fstat(descriptor)
        finally:
            os.close(descriptor)
        self._header = memoryview(self._memory)[:_HEADER_BYTES].cast("Q")

    def is_at(self, path: Path) -> bool:
        """Return whether opening `path` yields this page."""
        try:
            return os.path.samestat(path.stat(), self._identity)
        except OSError:
            return False

    def copy_from(self, other: LeasePage) -> None:
        """Take over the contents of another page."""
        self._memory[:] = other._memory[:]

    def write(self, until_ms: int | None) -> None:
        """Set the lease expiry, on the clock that includes suspended time. None means that it never
        expires.
        """
        self._header[0] = NO_EXPIRY if until_ms is None else until_ms

    @property
    def expires_at_ms(self) -> int:
        """The lease expiry, which may be in the past, or :data:`NO_EXPIRY` if the lease never expires."""
        return self._header[0]

    def set_wait(self, wait_ms: int) -> None:
        """Set how long after the expiry requests wait for a renewal before they fail."""
        self._header[_WAIT] = wait_ms

    def set_coverage(self, *, reads: bool, messages: bool) -> None:
        """Set whether reads and pub/sub fail too once requests no longer wait for a renewal."""
        self._header[_COVERS_READS], self._header[_COVERS_MESSAGES] = reads, messages

    def record_expiry(self) -> None:
        """Count the expiry of the current lease."""
        self._header[_RECENT_EXPIRIES + self._header[_EXPIRY_COUNT] % RECENT_EXPIRIES_MAX] = self._header[0]
        self._header[_EXPIRY_COUNT] += 1

    def set_error_message(self, text: str) -> None:
        """Set the error message that clients receive while the lease is expired."""
        # Double buffering: write to the inactive slot, so that the message that nodes may be reading stays
        # intact.
        inactive = 1 - self._header[1] % 2
        start = (1 + inactive) * ERROR_MESSAGE_BYTES
        encoded = text.encode()[: ERROR_MESSAGE_BYTES - 1]
        self._memory[start : start + len(encoded) + 1] = encoded + b"\0"
        self._header[1] = inactive

    def close(self) -> None:
        """Unmap the page. Nodes can still read it."""
        self._header.release()
        self._memory.close()


def read_page(directory: Path) -> tuple[int | None, str]:
    """Return a host's lease expiry, and the error message that clients receive after it.

    The expiry may be in the past. It is None if the lease never expires or there is no page.

    Raises:
        OSError: the page cannot be read.
    """
    try:
        page = (directory / PAGE_FILE_NAME).read_bytes()
    except FileNotFoundError:
        return None if is_page_missing(directory) else 0, ""
    until_ms, number = (int.from_bytes(page[start : start + 8], sys.byteorder) for start in (0, 8))
    text = page[(1 + number % 2) * ERROR_MESSAGE_BYTES :].partition(b"\0")[0].decode("utf-8", "replace")
    return None if until_ms == NO_EXPIRY else until_ms, text


def read_expiries(directory: Path) -> tuple[int, list[int]]:
    """Return how often a host's lease has expired, and the boot-clock times of the latest expiries.

    Raises:
        OSError: the page cannot be read.
    """
    try:
        page = (directory / PAGE_FILE_NAME).read_bytes()
    except FileNotFoundError:
        return 0, []
    header = memoryview(page[:_HEADER_BYTES].ljust(_HEADER_BYTES, b"\0")).cast("Q")
    return header[_EXPIRY_COUNT], [at_ms for at_ms in header[_RECENT_EXPIRIES:_COVERS_READS] if at_ms]


def is_page_missing(directory: Path) -> bool:
    """Return whether the host has no page, and so needs no lease. A dangling link is an expired lease.

    Raises:
        OSError: the directory cannot be read.
    """
    try:
        (directory / PAGE_FILE_NAME).lstat()
    except FileNotFoundError:
        return True
    return False
