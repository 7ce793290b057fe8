"""After `down`, the AOF is about as small and as quick to load as a snapshot."""

import random
from collections.abc import Callable
from pathlib import Path

import pytest
import redis
from support.command_line import CommandLine

from pycluster.node.process.final_rewrite import REPLAY_MS_MAX

Up = Callable[..., int]

KEYS = 100
VALUE_BYTES = 20_000


def disk_usage(folder: Path) -> int:
    """Return the size of a node's data files. As in `du`, the hard links to a file count once."""
    files = [path.stat() for path in folder.rglob("*") if path.suffix in (".rdb", ".aof")]
    return sum({file.st_ino: file.st_size for file in files}.values())


def node_folders(command_line: CommandLine) -> list[Path]:
    return [command_line.directory.node_directory(plan) for plan in command_line.config.nodes]


@pytest.mark.gate_cases("save points")
@pytest.mark.parametrize("save", ["3600 1", ""], ids=["save points", "only the AOF"])
def test_down_leaves_one_copy_of_the_data(up: Up, command_line: CommandLine, save: str) -> None:
    port = up("--appendonly", "yes", "--save", save, nodes=2, replicas=1)
    with redis.Redis(port=port) as primary:
        for _ in range(2):
            data = {f"{{k}}{number}": random.randbytes(VALUE_BYTES) for number in range(KEYS)}
            primary.mset(data)
    # The second stop finds a log without writes.
    for _ in range(2):
        command_line.succeed("down")
        for folder in node_folders(command_line):
            assert 1 <= disk_usage(folder) / (KEYS * VALUE_BYTES) <= 1.25
            assert (folder / "dump.rdb").exists() == bool(save)
        command_line.succeed("up", "--detach")
        with redis.Redis(port=port) as primary:
            assert primary.mget(data) == [*data.values()]


def test_small_log_of_expensive_commands_is_kept_but_not_replayed(up: Up, command_line: CommandLine) -> None:
    port = up("--appendonly", "yes", "--save", "", nodes=2, replicas=1)
    with redis.Redis(port=port) as primary, redis.Redis(port=port + 1) as replica:
        primary.sadd("{k}source", *range(20_000))
        for node in (primary, replica):
            while (
                node.info("commandstats").get("cmdstat_sunionstore", {}).get("usec", 0)
                < 1_200 * REPLAY_MS_MAX
            ):
                primary.sunionstore("{k}copy", ["{k}source"])
    command_line.succeed("down")
    logs = [next(folder.glob("*/*.incr.aof")) for folder in node_folders(command_line)]
    assert all(b"SUNIONSTORE" in log.read_bytes() for log in logs)
    command_line.succeed("up", "--detach")
    for plan in command_line.config.nodes:
        assert (
            "loading the append-only file"
            not in command_line.directory.node_log(plan).read_text().split("slow to")[1]
        )
    with redis.Redis(port=port) as primary:
        assert primary.scard("{k}copy") == 20_000
