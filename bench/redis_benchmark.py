"""Run redis-benchmark and parse its output."""

import csv
import io
import subprocess

import attrs

from pycluster.bench.definitions.kinds import KEY_RANGE
from pycluster.bench.servers import BenchError, require_program

TIMEOUT_S = 300.0


@attrs.frozen(kw_only=True)
class ClosedLoopResult:
    """The results of redis-benchmark, which measures latency from the time the entire pipeline is sent."""

    throughput_per_s: float
    p50_us: float
    p99_us: float


def run(
    port: int,
    *,
    command: tuple[str, ...],
    requests: int,
    clients: int = 50,
    pipeline: int = 16,
    value_size: int = 100,
    key_range: int | None = KEY_RANGE,
    login: tuple[str, str] | None = None,
    options: tuple[str, ...] = (),
) -> ClosedLoopResult:
    """Run redis-benchmark once, with the CPU affinity of the calling thread.

    ``login`` is a (user, password) pair. ``options`` are extra redis-benchmark arguments.

    Raises:
        BenchError: redis-benchmark is not installed, failed, or took longer than ``TIMEOUT_S``.
    """
    program = require_program("redis-benchmark", "redis-tools")
    flags = ["-p", port, "-n", requests, "-c", clients, "-P", pipeline, "-d", value_size, "--csv"]
    if key_range is not None:
        flags += ["-r", key_range]
    if login is not None:
        flags += ["--user", login[0], "-a", login[1]]
    argv = [program, *map(str, flags), *options, *command]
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
