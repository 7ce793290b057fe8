"""Carrying out the row about ``pycluster backup``, whose peer is a server's own BGSAVE."""

import subprocess
import tempfile
import time
from pathlib import Path

from pycluster.bench.fill import fill_dataset
from pycluster.bench.probe import longest_wait_ms
from pycluster.bench.rows.kinds import Backup
from pycluster.bench.runners.durability import MEGABYTE, SAVE_TIMEOUT_S, save
from pycluster.bench.servers import (
    BenchError,
    Server,
    ServerKind,
    ask,
    pinned,
    pycluster_command,
    running,
    stop,
)


def backup(work: Backup, kind: ServerKind, *, quick: bool, core: int | None) -> dict[str, float]:
    """One round on a fresh server. All that copies has the server's core: our command, or the peer's child.

    Raises:
        BenchError: The server or the command failed, or took longer than ``SAVE_TIMEOUT_S``.
    """
    with (
        tempfile.TemporaryDirectory(prefix="pycluster-bench-") as parent,
        running(kind, core=core, directory=Path(parent)) as server,
    ):
        payload_bytes = fill_dataset(server.port, work.dataset, quick=quick)
        if kind.name == "pycluster":
            taken_s, wait_ms = _by_command(server, Path(parent, "backup"), core)
        else:
            taken_s, wait_ms = _by_bgsave(server)
        size_bytes = sum(file.stat().st_size for file in Path(parent).rglob("*.rdb"))
    return {
        "speed": payload_bytes / MEGABYTE / taken_s,
        "longest GET": wait_ms,
        "size": size_bytes / MEGABYTE,
    }


def _by_command(server: Server, folder: Path, core: int | None) -> tuple[float, float]:
    """Seconds from the command's start to its end, and the longest wait of another client in milliseconds."""
    argv = [*pycluster_command(), "backup", str(folder), "--from", f"redis://127.0.0.1:{server.port}"]
    ended: list[tuple[float, bytes]] = []
    start_s = time.monotonic()
    # Not started by the probe's thread: it would inherit that one's priority, and never be in the node's way.
    with pinned(core):
        process = subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def wait() -> None:
        output = process.communicate(timeout=SAVE_TIMEOUT_S)[0]
        ended.append((time.monotonic(), output))

    try:
        wait_ms = longest_wait_ms(server.port, wait)
    except subprocess.TimeoutExpired as exc:
        raise BenchError(f"the backup took longer than {SAVE_TIMEOUT_S:.0f} s") from exc
    finally:
        stop(process)
    end_s, said = ended[0]
    keys = ask(server.port, b"DBSIZE").removeprefix(b":")
    if process.returncode != 0 or b" has %b keys " % keys not in said:
        raise BenchError(f"no backup of all {keys.decode()} keys: {said.decode(errors='replace').strip()}")
    return end_s - start_s, wait_ms


def _by_bgsave(server: Server) -> tuple[float, float]:
    """The same two figures."""
    taken_s: list[float] = []
    wait_ms = longest_wait_ms(server.port, lambda: taken_s.append(save(server)))
    return taken_s[0], wait_ms
