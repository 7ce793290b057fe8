"""A preloaded library that stalls a process's fsyncs or writes on request, without root privileges."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Literal

import attrs
from support.programs import require_program

_SOURCE = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <unistd.h>

#define STALL(flag, type, name, parameters, ...)                   \
    type name parameters {                                         \
        while (access(FOLDER "/" flag, F_OK) == 0) usleep(5000);   \
        return ((type (*) parameters)dlsym(RTLD_NEXT, #name))(__VA_ARGS__); \
    }

STALL("fsync", int, fsync, (int file), file)
STALL("fsync", int, fdatasync, (int file), file)
STALL("write", ssize_t, pwrite64, (int file, const void *bytes, size_t count, off64_t offset),
      file, bytes, count, offset)
"""


@attrs.frozen
class StallingDisk:
    """Controls the processes that have preloaded `library`. Of the writes, only `pwrite` stalls."""

    library: Path

    @classmethod
    def build(cls, folder: Path) -> StallingDisk:
        """Compile the library in `folder`. Skip the test without a C compiler."""
        library = folder / "stall.so"
        options = ["-shared", "-fPIC", f'-DFOLDER="{folder}"', "-o", str(library), "-xc", "-", "-ldl"]
        subprocess.run([require_program("cc"), *options], input=_SOURCE, text=True, check=True)
        return cls(library)

    @contextmanager
    def stalled(self, *calls: Literal["fsync", "write"]) -> Iterator[None]:
        """Block these system calls until the block ends."""
        flags = [self.library.with_name(call) for call in calls]
        try:
            for flag in flags:
                flag.touch()
            yield
        finally:
            for flag in flags:
                flag.unlink(missing_ok=True)
