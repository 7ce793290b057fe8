"""Faults at the start of a boot, for `HostCluster.reboot`: a missing address and a wrong wall clock."""

import struct
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from pycluster.chaos.hosts import Host
from pycluster.chaos.namespaces import run_ip_commands

COMPILER = "cc"
DAY_S = 86_400
CLOCK_OFFSETS_S = {"ahead": 2 * DAY_S, "behind": -365 * DAY_S}
"""A clock that is ahead passes the workloads' TTLs. A clock that is behind precedes the certificates."""

# Time namespaces cannot shift the wall clock, and libfaketime 0.9.10 makes `time.sleep` fail with EINVAL.
_CLOCK_LIBRARY = """
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static volatile int64_t *offset_s;

__attribute__((constructor)) static void map_offset(void) {
    int file = open(OFFSET_FILE, O_RDONLY);
    offset_s = mmap(NULL, sizeof *offset_s, PROT_READ, MAP_SHARED, file, 0);
    if (offset_s == MAP_FAILED) abort();
    close(file);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    int status = syscall(SYS_clock_gettime, clock, now);
    if (!status && offset_s && clock == CLOCK_REALTIME) now->tv_sec += *offset_s;
    return status;
}

time_t time(time_t *result) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (result) *result = now.tv_sec;
    return now.tv_sec;
}
"""


@contextmanager
def missing_address(host: Host) -> Iterator[None]:
    """Remove the host's IP address during the block, as if it were waiting for DHCP."""
    address = f"{host.machine.address}/24 dev eth0"
    run_ip_commands(host.machine, f"address del {address}")
    try:
        yield
    finally:
        run_ip_commands(host.machine, f"address add {address}")


@contextmanager
def wrong_clock(host: Host, *, offset_s: int) -> Iterator[Callable[[int], None]]:
    """Shift the wall clock of the host's new processes, and step it back after the block, as NTP would.

    A preloaded library shifts the clock, so it affects only code that reads the clock through libc.

    Yields a function that changes the offset.

    Raises:
        OSError: The library that shifts the clock could not be compiled.
    """
    library, offset_file = (host.directory.path.with_suffix(each) for each in (".so", ".offset"))
    argv = [COMPILER, "-shared", "-fPIC", f'-DOFFSET_FILE="{offset_file}"', "-o", str(library), "-xc", "-"]
    completed = subprocess.run(argv, input=_CLOCK_LIBRARY, capture_output=True, text=True, check=False)
    if completed.returncode:
        raise OSError(f"cannot compile {library}: {completed.stderr.strip()}")
    with offset_file.open("wb", buffering=0) as file:

        def set_offset(seconds: int) -> None:
            file.seek(0)
            file.write(struct.pack("q", seconds))

        set_offset(offset_s)
        host.preload(library)
        try:
            yield set_offset
        finally:
            set_offset(0)
