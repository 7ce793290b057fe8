"""A full disk loses no acknowledged write, even if its file system cannot allocate space ahead."""

import os
import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest
import redis
from support.command_line import CommandLine
from support.crashes import crash_host
from support.retries import NO_RETRY

from pycluster.chaos.disks import DiskImage, fill_disk
from pycluster.chaos.matrix.deployments import probe_capabilities
from pycluster.supervisor.changes.checks.ports import find_free_port_range


@pytest.mark.extended("fills a disk image")
def test_acknowledged_writes_survive_a_crash_on_a_full_disk_without_fallocate(tmp_path: Path) -> None:
    def test() -> None:
        if problem := probe_capabilities(single_host=True).no_images:
            pytest.skip(problem)
        # `env` prevents a fork of the preloaded CLI, which would not see the mount.
        cli, first = CommandLine(tmp_path / "disk/data", ("env",)), find_free_port_range(3)
        port, filler, answered = first + 2, tmp_path / "disk/filler", 0
        with DiskImage(tmp_path / "disk", "ext3"), cli:
            cli.succeed(
                *("up", "--detach", "--nodes", "1", "--replicas", "0"),
                *("--port", str(first), "--redis-port", str(port)),
            )
            fill_disk(filler)
            os.truncate(filler, filler.stat().st_size - (4 << 20))
            with (
                redis.Redis(port=port, socket_timeout=10, retry=NO_RETRY) as client,
                suppress(redis.TimeoutError, redis.ResponseError),
            ):
                while True:
                    answered = client.rpush("jobs", random.randbytes(50_000))
            crash_host(cli)
            filler.unlink()
            cli.succeed("up", "--detach")
            with redis.Redis(port=port) as client:
                assert client.llen("jobs") >= answered > 20

    # The thread stays in the private mount namespace.
    with ThreadPoolExecutor(1) as thread:
        thread.submit(test).result()
