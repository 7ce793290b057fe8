"""A stop or a restart outlasts a frozen file system, and then has lost nothing."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
import redis
from support.command_line import CommandLine

from pycluster.chaos.disks import DiskImage
from pycluster.chaos.matrix.deployments import probe_capabilities
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.processes.process import STOP_TIMEOUT_MS

STALL_S = 2 * STOP_TIMEOUT_MS / 1_000
KEYS = [f"key:{number}" for number in range(100)]


@pytest.mark.extended("freezes a disk image for longer than the deadline of a stop")
@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("command", "options"),
    [
        ("down", ("--appendonly", "yes")),
        ("down", ("--appendonly", "no")),
        ("restart", ("--appendonly", "yes")),
        ("restart", ("--save", "")),
    ],
    ids=["down-aof", "down-snapshot", "restart-aof", "restart-cache"],
)
def test_writes_survive_a_stop_during_a_stall(tmp_path: Path, command: str, options: tuple[str, str]) -> None:
    def stop_during_stall() -> None:
        if problem := probe_capabilities(single_host=True).no_images:
            pytest.skip(problem)
        # `env` prevents a fork of the preloaded CLI, which would not see the mount.
        cli, port = CommandLine(tmp_path / "disk/data", ("env",)), find_free_port_range(1)
        with ExitStack() as stack:
            disk = stack.enter_context(DiskImage(cli.path.parent, "ext4"))
            stack.callback(cli.run, "down")
            cli.succeed("up", "--detach", "--nodes", "1", "--replicas", "0", "--port", str(port), *options)
            with ThreadPoolExecutor(1) as thread, disk.frozen(), redis.Redis(port=port) as client:
                assert all(client.set(key, 1) for key in KEYS)
                stop = thread.submit(cli.run, *(("down",) if command == "down" else ("restart", str(port))))
                time.sleep(STALL_S)
                assert not stop.done(), stop.result()
                if command == "restart":
                    forced = cli.run("restart", str(port), "--force")
                    assert "was not restarted, because the disk" in forced.stderr
                    assert client.set(KEYS[0], 2)
            assert stop.result().returncode == 0, stop.result()
            if command == "down":
                assert "is slow or has stalled" in stop.result().stderr
                cli.succeed("up", "--detach")
            with redis.Redis(port=port) as client:
                assert client.dbsize() == len(KEYS)

    # The thread stays in the private mount namespace.
    with ThreadPoolExecutor(1) as thread:
        thread.submit(stop_during_stall).result()
