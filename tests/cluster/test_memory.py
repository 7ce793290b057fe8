"""How a host's memory is divided as a running cluster grows, and per-port limits of plain ports."""

import json
import os
from collections.abc import Callable
from typing import Any

import pytest
import redis
from support.advice import follow_advice, wait_for_clean_report, wait_for_report
from support.command_line import CommandLine
from support.ports import free_port
from support.value_sizes import changing_size

MIB = 1 << 20


def limit(port: int) -> tuple[int, str]:
    """Return the `maxmemory` in MiB and the eviction policy that a node reports."""
    with redis.Redis(port=port, decode_responses=True) as client:
        info: Any = client.info("memory")
        settings = client.config_get("maxmemory*")
        assert int(settings["maxmemory"]) == info["maxmemory"]
        assert settings["maxmemory-policy"] == info["maxmemory_policy"]
        return info["maxmemory"] // MIB, info["maxmemory_policy"]


def test_plain_ports_have_their_own_maxmemory_and_eviction_policy(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    port, jobs, cache = up(nodes=2), free_port(), free_port()
    before = command_line.pids()
    port_args = (
        "--plain-port",
        str(jobs),
        "--plain-port",
        f"{cache},maxmemory=60mb,maxmemory-policy=allkeys-lfu",
    )
    result = command_line.run("up", "--cache", "180mb", *port_args)
    assert result.returncode == 0
    assert "cache is now 180mb (was none)\n" in result.stderr
    assert f"port {cache}: maxmemory is now 60mb\n" in result.stderr
    assert [limit(each) for each in (port, port + 1, jobs, cache)] == [
        (40, "allkeys-s3fifo"),
        (40, "allkeys-s3fifo"),
        (40, "noeviction"),
        (60, "allkeys-lfu"),
    ]
    refused = command_line.run("up", "--plain-port", f"{cache},maxmemory=170mb")
    assert (refused.returncode, refused.stderr.count("\n")) == (2, 1)
    assert "--cache 180mb is too small: it leaves 3.3 MiB per node" in refused.stderr
    result = command_line.run("config", "set", "maxmemory", "50mb")
    assert result.stderr.splitlines() == [
        f"port {cache} keeps maxmemory 60mb",
        "maxmemory overrides --cache 180mb until you run `config unset maxmemory`",
    ]
    assert limit(port)[0] == 50
    command_line.succeed("config", "unset", "maxmemory")
    # Each node's share depends on the number of nodes and on the port's own limit.
    command_line.succeed("add-node", "--replicas", "0")
    assert [limit(each)[0] for each in (port, port + 1, jobs, cache)] == [30, 30, 30, 60]
    command_line.succeed("up", "--plain-port", f"{cache},maxmemory=100mb")
    assert [limit(each)[0] for each in (port, port + 1, jobs, cache)] == [20, 20, 20, 100]
    with redis.Redis(port=cache) as client:
        client.config_set("maxmemory", "90mb")
        client.config_rewrite()
        command_line.succeed("restart", str(client.info("server")["tcp_port"]))
    assert limit(cache) == (90, "allkeys-lfu")
    after = command_line.pids()
    assert {name: after[name] for name in before} == before
    assert "% of 20 MiB  allkeys-s3fifo" in command_line.run("status").stdout
    # Leaving cache mode must not make the job queue's port evict.
    result = command_line.run("up", "--maxmemory", "30mb", "--maxmemory-policy", "allkeys-lru")
    assert f"port {jobs} keeps noeviction as a per-port override" in result.stderr
    assert [limit(each) for each in (port, jobs)] == [(30, "allkeys-lru"), (30, "noeviction")]


def test_lower_limit_does_not_evict_under_the_policy_that_it_replaces(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    port = up("--save", "", nodes=1)
    command_line.succeed("up", "--maxmemory", "40mb", "--maxmemory-policy", "allkeys-lru")
    with redis.Redis(port=port) as client:
        client.mset({f"{{a}}{number}": bytes(changing_size(2_000, number // 500)) for number in range(4_000)})
        command_line.succeed("up", "--maxmemory", "4mb", "--maxmemory-policy", "noeviction")
        assert (limit(port), client.dbsize()) == ((4, "noeviction"), 4_000)


@pytest.mark.extended
def test_redis_port_is_reported_before_it_is_full_and_its_limit_is_never_lowered(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    up(nodes=4, replicas=1)
    jobs, cache = free_port(), free_port()
    result = command_line.run("up", "--cache", "120mb", "--redis-port", str(jobs), "--cache-port", str(cache))
    for output in (result.stderr, command_line.run("status").stdout):
        assert f"capacity  cache port {cache}: 40 MiB in 2 shards, " in output
        assert f"          Redis port {jobs}: 20 MiB, " in output

    with redis.Redis(port=jobs) as queue:
        queue.config_set("maxmemory", "50mb")
        while queue.info("memory")["used_memory"] < 46 * MIB:
            queue.rpush("jobs", os.urandom(changing_size(100_000, queue.llen("jobs") // 50)))
        raised = command_line.run("up", "--cache", "180mb")
        assert f"maxmemory of port {jobs} keeps its value from CONFIG SET" in raised.stderr
        assert limit(jobs)[0] == 50

        wait_for_report(command_line, "status", lambda output: "will refuse writes when it is full" in output)
        follow_advice(command_line, "will refuse writes when it is full")
    wait_for_clean_report(command_line)
    capacities = json.loads(command_line.succeed("status", "--json"))["capacities"]
    assert [each["capacity_bytes"] // MIB for each in capacities] == [60, 75]
