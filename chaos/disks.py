"""Small file systems that a fault can fill."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from pycluster.chaos.namespaces import unshare_mounts


@contextmanager
def private_tmpfs(path: Path, size_mb: int) -> Iterator[None]:
    """Mount a tmpfs on a new directory during the block. Raises `OSError`, for example without root.

    Only this thread, and the threads and processes that it starts, see the mount. It therefore disappears
    when they exit, even after a crash.
    """
    unshare_mounts()
    path.mkdir()
    _run("mount", "-t", "tmpfs", "-o", f"size={size_mb}m,mode=700", "pycluster-chaos", str(path))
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
