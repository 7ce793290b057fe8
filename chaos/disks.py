"""Small file systems that a fault can fill or freeze, or that lose unsynced data in a power cut."""

import fcntl
import os
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Self

from pycluster.chaos.namespaces import unshare_mounts

IMAGE_BYTES = 512 << 20
"""XFS needs at least 300 MB. The image is a sparse file."""
# From linux/ext4.h. XFS uses the same numbers.
IOC_SHUTDOWN, SHUTDOWN_NOLOGFLUSH = 0x8004587D, 2
FREEZE_S_MAX = 120
_THAW_SCRIPT = 'timeout "$1" head -n 1; exec fsfreeze --unfreeze "$2"'
"""Thaws after a line of input, at the end of the input, or after the timeout."""


class DiskImage:
    """Context manager that mounts a new ext4 or XFS image in a private namespace. Raises `OSError`.

    The image file can be stored in another image, the mounted ``volume``. Freezing that volume stalls fsync
    and writeback, but not writes to the page cache.
    """

    def __init__(self, path: Path, file_system: str, volume: DiskImage | None = None) -> None:
        self._path, self._file_system, self.volume = path, file_system, volume
        self._image = path.with_suffix(".img") if volume is None else volume._path / "disk.img"

    def __enter__(self) -> Self:
        unshare_mounts()
        self._path.mkdir()
        with self._image.open("xb") as image:
            image.truncate(IMAGE_BYTES)
        _run(f"mkfs.{self._file_system}", "-q", str(self._image))
        self._mount()
        self._path.chmod(0o700)
        return self

    def __exit__(self, *exc_info: object) -> None:
        _run("umount", "--lazy", str(self._path))

    @contextmanager
    def frozen(self, *, timeout_s: int = FREEZE_S_MAX) -> Iterator[None]:
        """Stall every write during the block, including the page faults of mapped files. Reads continue.

        A process that waits for a frozen file system cannot be killed. A separate process therefore thaws it,
        also if the caller dies or is still in the block after `timeout_s`.
        """
        # Without the mount, this would freeze the file system that contains the image.
        if not self._path.is_mount():
            raise OSError(f"{self._image} is not mounted at {self._path}")
        with subprocess.Popen(
            ["sh", "-c", _THAW_SCRIPT, "thaw", str(timeout_s), str(self._path)],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            start_new_session=True,
        ) as thawer:
            try:
                _run("fsfreeze", "--freeze", str(self._path))
                yield
                if thawer.poll() is not None:
                    raise TimeoutError(f"{self._path} was thawed early, after {timeout_s} s")
            finally:
                _, error = thawer.communicate(b"\n")
        if thawer.returncode:
            raise OSError(f"cannot thaw {self._path}: {error.decode().strip()}")

    def lose_unsynced_data(self) -> None:
        """Discard the page cache and the uncommitted journal, and mount the image again."""
        descriptor = os.open(self._path, os.O_RDONLY)
        try:
            # Without the mount, the ioctl would shut down the file system that contains the image.
            if not self._path.is_mount():
                raise OSError(f"{self._image} is not mounted at {self._path}")
            fcntl.ioctl(descriptor, IOC_SHUTDOWN, struct.pack("I", SHUTDOWN_NOLOGFLUSH))
        finally:
            os.close(descriptor)
        # Mount a copy, because other mount namespaces may keep the old file system alive.
        copy = self._image.with_suffix(".copy")
        _run("cp", "--sparse=always", str(self._image), str(copy))
        _run("umount", "--lazy", str(self._path))
        copy.replace(self._image)
        self._mount()

    def _mount(self) -> None:
        options = "loop,nouuid" if self._file_system == "xfs" else "loop"
        _run("mount", "-t", self._file_system, "-o", options, str(self._image), str(self._path))


@contextmanager
def image_on_volume(path: Path, file_system: str) -> Iterator[DiskImage]:
    """Mount a `DiskImage` with a ``volume`` of its own during the block. Raises `OSError`."""
    with (
        DiskImage(path.with_name(f"{path.name}-volume"), file_system) as volume,
        DiskImage(path, file_system, volume) as disk,
    ):
        yield disk


@contextmanager
def private_tmpfs(path: Path, size_mb: int) -> Iterator[None]:
    """Mount a tmpfs on a new directory during the block. Raises `OSError`, for example without root.

    Only this thread, and the threads and processes that it starts, see the mount. It therefore disappears
    when they exit, even after a crash.
    """
    unshare_mounts()
    with mounted_tmpfs(path, size_mb << 20):
        yield


@contextmanager
def mounted_tmpfs(path: Path, size_bytes: int) -> Iterator[None]:
    """Mount a tmpfs in the current mount namespace during the block. Raises `OSError`."""
    path.mkdir(exist_ok=True)
    _run("mount", "-t", "tmpfs", "-o", f"size={size_bytes},mode=700", "pycluster-chaos", str(path))
    try:
        yield
    finally:
        _run("umount", "--lazy", str(path))


def fill_disk(filler: Path) -> None:
    """Write until the disk is full."""
    with filler.open("wb", buffering=0) as file:
        for size in (1024 * 1024, 4_096, 1):
            try:
                while file.write(bytes(size)) == size:
                    pass
            except OSError:
                # Smaller writes may still fit.
                continue


def _run(*argv: str) -> None:
    completed = subprocess.run(argv, capture_output=True, text=True, check=False)
    if completed.returncode:
        raise OSError(completed.stderr.strip())
