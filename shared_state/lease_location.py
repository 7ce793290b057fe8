"""Keeps the lease page in `/dev/shm`, and the file `lease` as a symbolic link to it.

A write to a mapped file waits for a stalled disk, which would stop the bus and let the lease expire. Without
a usable `/dev/shm`, the file itself is the page.
"""

import errno
import logging
import os
import stat
from contextlib import closing, suppress
from pathlib import Path

from pycluster.runtime import clock
from pycluster.shared_state.lease_page import (
    NO_EXPIRY,
    PAGE_BYTES,
    PAGE_FILE_NAME,
    LeasePage,
    is_page_missing,
)

log = logging.getLogger(__name__)

SHARED_MEMORY_DIRECTORY = Path("/dev/shm")


def open_page(directory: Path) -> LeasePage:
    """Map a host's page for its bus, and keep the lease of the previous bus. Raises `OSError`."""
    path, target = directory / PAGE_FILE_NAME, _memory_path(directory)
    try:
        if not path.is_symlink() or path.readlink() != target:
            _move_to_memory(path, target)
        return _open_private(target)
    except OSError as exc:
        log.warning("cannot keep the lease in %s, so a stalled disk stops writes: %s", target, exc)
    if path.is_symlink():
        _replace_with_empty_file(path)
    return LeasePage(path)


def restore_page(page: LeasePage) -> LeasePage | None:
    """Close and replace a page that was deleted from `/dev/shm`, as systemd does when its owner logs out.

    Returns the new page, which the nodes must map, or None if there is nothing to do. Raises `OSError`.
    """
    if page.path.parent != SHARED_MEMORY_DIRECTORY or page.is_at(page.path):
        return None
    restored = _open_private(page.path)
    _transfer_lease(page, restored)
    page.close()
    return restored


def expire_page(directory: Path) -> None:
    """Expire the lease of a stopped host, if it has one, and free its memory. Raises `OSError`."""
    # The file is not deleted, because a missing file means that the host needs no lease.
    if not is_page_missing(directory):
        _replace_with_empty_file(directory / PAGE_FILE_NAME)
        _free_memory(directory)


def remove_page(directory: Path) -> None:
    """Remove the page, for a host whose nodes need no lease because no other host can replace these nodes."""
    if not is_page_missing(directory):
        (directory / PAGE_FILE_NAME).unlink()
        _free_memory(directory)


def _memory_path(directory: Path) -> Path:
    """Return a path that stays the same if the directory is renamed, and differs for a copy."""
    found = directory.stat()
    return SHARED_MEMORY_DIRECTORY / f"pycluster-lease-{os.geteuid()}-{found.st_dev}-{found.st_ino}"


def _move_to_memory(path: Path, target: Path) -> None:
    # A deleted directory with the same inode number may have left its page.
    target.unlink(missing_ok=True)
    with closing(_open_private(target)) as page:
        # Another link belongs to the directory from which this one was copied.
        if not path.is_symlink() and path.exists() and path.stat().st_size >= PAGE_BYTES:
            with closing(LeasePage(path)) as previous:
                _transfer_lease(previous, page)
    temporary = _unused_temporary_path(path)
    temporary.symlink_to(target)
    temporary.replace(path)


def _transfer_lease(previous: LeasePage, page: LeasePage) -> None:
    page.copy_from(previous)
    if previous.expires_at_ms == NO_EXPIRY:
        # Nothing could revoke this lease later. A node's writes wait until it has mapped the new page.
        previous.write(clock.boottime_ms())


def _open_private(target: Path) -> LeasePage:
    with suppress(FileExistsError):
        target.touch(mode=0o600, exist_ok=False)
    found = target.lstat()
    if not stat.S_ISREG(found.st_mode) or found.st_uid != os.geteuid() or found.st_nlink != 1:
        raise PermissionError(errno.EPERM, "the path is already taken by another user")
    return LeasePage(target)


def _replace_with_empty_file(path: Path) -> None:
    """An empty file is an expired lease, and can be created on a full disk."""
    temporary = _unused_temporary_path(path)
    temporary.touch(mode=0o600)
    temporary.replace(path)


def _unused_temporary_path(path: Path) -> Path:
    temporary = path.with_name(f"{path.name}.tmp")
    temporary.unlink(missing_ok=True)
    return temporary


def _free_memory(directory: Path) -> None:
    # If the page cannot be deleted, `/dev/shm` was unusable, which `open_page` reports.
    with suppress(OSError):
        _memory_path(directory).unlink()
