"""Time dilation, which makes a machine appear faster by slowing the clocks of all processes under test.

Source: Gupta, Vishwanath and Vahdat, "DieCast: Testing Distributed Systems with an Accurate Scale Model",
NSDI 2008.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from pycluster.bench.errors import BenchError

SOURCE = Path(__file__).with_suffix(".c")
FACTOR_ENV_VAR = "PYCLUSTER_BENCH_TIME_DILATION"


def dilate_time(factor: int) -> None:
    """Slow the monotonic clocks and the timeouts of this process and its future children by ``factor``.

    This restarts the program with a preloaded library, so call it before any other work.

    Raises:
        BenchError: The library could not be compiled.
    """
    if factor == 1 or os.environ.get(FACTOR_ENV_VAR) == str(factor):
        return
    with tempfile.TemporaryDirectory() as folder:
        library = Path(folder) / "time_dilation.so"
        try:
            subprocess.run(
                ["cc", "-O2", "-shared", "-fPIC", f"-DDILATION={factor}", "-o", library, SOURCE], check=True
            )
        except (OSError, subprocess.CalledProcessError) as exc:
            raise BenchError(f"--time-dilation requires x86-64 and a C compiler: {exc}") from exc
        # The descriptor keeps the deleted file available for as long as this process runs.
        os.set_inheritable(descriptor := os.open(library, os.O_RDONLY), True)
    preload = {"LD_PRELOAD": f"/proc/{os.getpid()}/fd/{descriptor}", FACTOR_ENV_VAR: str(factor)}
    os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], os.environ | preload)
