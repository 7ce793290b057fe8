"""Seeded sequences of starts, live changes, backups, restores and reboots on a running cluster."""

import random
import re
from pathlib import Path
from typing import Any

import pytest
import redis
from support.command_line import CommandLine
from support.ports import free_port

from pycluster.supervisor.changes.checks.ports import find_free_port_range

STEPS = ("start", "change", "change", "backup", "restore", "restore", "reboot", "reboot")
POLICIES = ("noeviction", "allkeys-lru")
SETTINGS = ("hz", "maxmemory", "maxmemory-policy", "appendonly")


def _random_options(rng: random.Random, redis_port: int) -> list[str]:
    return [
        *("--hz", str(rng.randint(10, 12)), "--maxmemory-policy", rng.choice(POLICIES)),
        *("--appendonly", rng.choice(("yes", "no")), "--redis-port"),
        f"{redis_port},maxmemory={rng.randint(20, 22)}mb,maxmemory-policy={rng.choice(POLICIES)}",
    ]


def _read_state(port: int) -> Any:
    with redis.Redis(port=port) as client:
        return client.config_get(*SETTINGS), client.get("key"), client.acl_getuser("app")


def _changed_values(output: str) -> list[tuple[str, str]]:
    return sorted(re.findall(r"(?m)^ *(.+) (?:is now|was(?= updated)|would be) (?!restored)(\S+)", output))


@pytest.mark.extended("test_starts_and_restores_change_only_their_scope")
@pytest.mark.timeout(600)
@pytest.mark.parametrize("seed", range(2))
def test_dry_runs_predict_starts_and_restores_that_stay_in_scope(
    command_line: CommandLine, tmp_path: Path, seed: int
) -> None:
    rng, ports = random.Random(seed), (find_free_port_range(4), free_port())
    start = ("up", "--detach", "--nodes", "1", "--replicas", "0", "--port", str(ports[0]))
    unit, backup, predicted = _random_options(rng, ports[1]), str(tmp_path / "first"), []

    def run_as_predicted(*args: str) -> None:
        config = command_line.config
        dry = command_line.succeed(*args, "--dry-run")
        assert command_line.config == config
        real = command_line.run(*args, "--yes")
        assert real.returncode == 0, real.stderr
        assert _changed_values(dry) == _changed_values(real.stderr), (dry, real.stderr)
        predicted.extend(_changed_values(dry))

    command_line.succeed(*start, *unit)
    command_line.succeed("backup", backup)
    for number, step in enumerate(rng.sample(2 * STEPS, 2 * len(STEPS))):
        for port in ports:
            with redis.Redis(port=port) as client:
                client.set("key", number)
        before = [*map(_read_state, ports)]
        if step == "change":
            run_as_predicted("up", *_random_options(rng, ports[1]), "--user", f"app on >{number}")
        elif step == "backup":
            command_line.succeed("backup", backup := str(tmp_path / str(number)))
        elif step == "restore":
            only = rng.choice(((), ("--only", str(ports[1]))))
            run_as_predicted("restore", backup, "--replace", "--settings", *only)
            assert not only or _read_state(ports[0]) == before[0]
        else:
            unit = _random_options(rng, ports[1]) if step == "start" else unit
            command_line.succeed("down")
            run_as_predicted(*start, *unit)
            assert step == "start" or [*map(_read_state, ports)] == before
    assert predicted
