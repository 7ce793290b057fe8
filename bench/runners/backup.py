"""Runner for ``pycluster backup``, compared with the peer's BGSAVE."""

import subprocess
import time
from pathlib import Path

from pycluster.bench.affinity import pinned_to_core
from pycluster.bench.definitions.kinds.durability import Backup
from pycluster.bench.errors import BenchError
from pycluster.bench.fill import fill_dataset
from pycluster.bench.probe import longest_wait_ms
from pycluster.bench.runners.durability import MEGABYTE, time_bgsave_with_probe
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import (
    WAIT_TIMEOUT_S,
    Server,
    send_inline,
    stop,
    temporary_directory,
)


def measure_backup(benchmark: Backup, setup: Setup) -> Measurements:
    """Run one round on a fresh server. Our backup command, like the peer's fork, shares the server's core.

    Raises:
        BenchError: The server or the command failed, or took longer than ``WAIT_TIMEOUT_S``.
    """
    with temporary_directory() as directory, setup.server(directory=directory) as server:
        payload_bytes = fill_dataset(server.port, benchmark.dataset, quick=setup.quick)
        if setup.kind.name == "pycluster":
            elapsed_s, wait_ms = _time_backup_command(server, directory / "backup", setup.cores.server)
        else:
            elapsed_s, wait_ms = time_bgsave_with_probe(server)
        size_bytes = sum(file.stat().st_size for file in directory.rglob("*.rdb"))
    return {
        "speed": payload_bytes / MEGABYTE / elapsed_s,
        "longest GET": wait_ms,
        "size": size_bytes / MEGABYTE,
    }


def _time_backup_command(server: Server, folder: Path, core: int | None) -> tuple[float, float]:
    """Run ``pycluster backup``. Return its duration in seconds and another client's maximum latency in ms."""
    argv = [server.kind.argv[0], "backup", str(folder), "--from", f"redis://127.0.0.1:{server.port}"]
    results: list[tuple[float, bytes]] = []
    start_s = time.monotonic()
    # Start the backup command here. If started from the probe's thread, it would inherit idle priority and
    # never compete with the node.
    with pinned_to_core(core):
        process = subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def wait() -> None:
        output = process.communicate(timeout=WAIT_TIMEOUT_S)[0]
        results.append((time.monotonic(), output))

    try:
        wait_ms = longest_wait_ms(server.port, wait)
    except subprocess.TimeoutExpired as exc:
        raise BenchError(f"the backup took longer than {WAIT_TIMEOUT_S:.0f} s") from exc
    finally:
        stop(process)
    end_s, command_output = results[0]
    keys = send_inline(server.port, b"DBSIZE").removeprefix(b":")
    if process.returncode != 0 or b" %b keys in " % keys not in command_output:
        raise BenchError(
            f"the backup did not report all {keys.decode()} keys: "
            f"{command_output.decode(errors='replace').strip()}"
        )
    return end_s - start_s, wait_ms
