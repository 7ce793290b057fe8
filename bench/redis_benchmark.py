"""Run redis-benchmark and parse its output."""

import contextlib
import csv
import io
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

import attrs

from pycluster.bench.definitions.kinds.loads import KEY_RANGE
from pycluster.bench.errors import BenchError, require_program

TIMEOUT_S = 300.0
REQUESTS_MAX = 2_000_000_000


@attrs.frozen(kw_only=True)
class ClosedLoopResult:
    """The results of redis-benchmark, which measures latency from the time the entire pipeline is sent."""

    throughput_per_s: float
    p50_us: float
    p99_us: float


def command_line(
    port: int,
    *,
    command: tuple[str, ...],
    requests: int = REQUESTS_MAX,
    clients: int = 50,
    pipeline: int = 16,
    value_size: int = 100,
    key_range: int | None = KEY_RANGE,
    login: tuple[str, str] | None = None,
    options: tuple[str, ...] = (),
) -> list[str]:
    """Build the command line. ``login`` is a (user, password) pair, and ``options`` are extra arguments.

    Raises:
        BenchError: redis-benchmark is not installed.
    """
    program = require_program("redis-benchmark", "redis-tools")
    flags = ["-p", port, "-n", requests, "-c", clients, "-P", pipeline, "-d", value_size, "--csv"]
    if key_range is not None:
        flags += ["-r", key_range]
    if login is not None:
        flags += ["--user", login[0], "-a", login[1]]
    return [program, *map(str, flags), *options, *command]


@contextlib.contextmanager
def pausable(argv: list[str]) -> Iterator[Callable[[float], float]]:
    """Start redis-benchmark in a paused state, so that its connections stay open between laps.

    Yields a function that resumes the process for a number of seconds and returns the actual duration. The
    function raises `BenchError` if the process has exited, as it does after an error reply.
    """
    with tempfile.TemporaryFile() as output, subprocess.Popen(argv, stdout=output, stderr=output) as process:

        def resume(duration_s: float) -> float:
            start_s = time.monotonic()
            process.send_signal(signal.SIGCONT)
            time.sleep(duration_s)
            process.send_signal(signal.SIGSTOP)
            if process.returncode is not None:
                output.seek(0)
                message = output.read().decode(errors="replace").strip()
                raise BenchError(f"redis-benchmark exited with status {process.returncode}: {message}")
            return time.monotonic() - start_s

        try:
            process.send_signal(signal.SIGSTOP)
            yield resume
        finally:
            process.kill()


def run(port: int, **arguments: Any) -> ClosedLoopResult:
    """Run redis-benchmark once with the arguments of `command_line`, and the calling thread's CPU affinity.

    Raises:
        BenchError: redis-benchmark is not installed, failed, or took longer than ``TIMEOUT_S``.
    """
    argv = command_line(port, **arguments)
    try:
        completed = subprocess.run(argv, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    except subprocess.TimeoutExpired as exc:
        raise BenchError(f"redis-benchmark took longer than {TIMEOUT_S:.0f} s") from exc
    if completed.returncode != 0:
        raise BenchError(
            f"redis-benchmark exited with status {completed.returncode}: "
            f"{(completed.stderr or completed.stdout).strip()}"
        )
    return parse_csv(completed.stdout)


def parse_csv(text: str) -> ClosedLoopResult:
    """Parse the last row of redis-benchmark's CSV output, using the header for the column names.

    Raises:
        BenchError: The output has an unexpected format.
    """
    rows = list(csv.DictReader(io.StringIO(text)))
    try:
        row = rows[-1]
        return ClosedLoopResult(
            throughput_per_s=float(row["rps"]),
            p50_us=float(row["p50_latency_ms"]) * 1000,
            p99_us=float(row["p99_latency_ms"]) * 1000,
        )
    except (IndexError, KeyError, ValueError) as exc:
        raise BenchError(f"cannot parse the output of redis-benchmark: {text.strip()[:200]}") from exc
