"""A planned migration whose keys are larger than estimated fails instead of completing by eviction."""

import pytest
import redis
from support.command_line import CommandLine
from support.waiting import wait_until

from pycluster.supervisor.testing.local_cluster import LocalCluster

SMALL_KEYS = {f"{{b}}{number}": "x" for number in range(100_000)}
"""These keys are in slot 3300, which stays, and make the average key small."""


@pytest.mark.extended
@pytest.mark.parametrize(("count", "size"), [(300, 100_000), (30_000, 1_000), (2, 15_000_000)])
def test_step_with_underestimated_slots_is_reported_and_evicts_no_key(count: int, size: int) -> None:
    with LocalCluster(
        nodes=1, replicas=0, maxmemory="64mb", settings={"maxmemory-policy": "allkeys-lru"}
    ) as cluster:
        cli, source = CommandLine(cluster.directory), redis.Redis(*cluster.address)
        # {a} is in slot 15495, which the first step moves.
        large_keys = [f"{{a}}{number}" for number in range(count)]
        source.mset(SMALL_KEYS)
        with source.pipeline(transaction=False) as pipeline:
            for key in large_keys:
                pipeline.set(key, b"x" * size)
            pipeline.execute()
        cli.succeed("add-node")
        port = next(node["port"] for node in cli.status()["nodes"] if node["port"] != cluster.address[1])
        target = redis.Redis(cluster.address[0], port)
        target.config_set("maxmemory", "24mb")
        cli.succeed("up", "--placement", "auto", "--replicas", "0")

        def problems() -> list[str]:
            return list((cli.status().get("placement") or {}).get("problems", ()))

        wait_until(lambda: any("without evicting" in each for each in problems()), "the step to fail")
        assert source.exists(*large_keys) == len(large_keys)
        assert target.info("stats")["evicted_keys"] == 0
        target.config_set("maxmemory", "64mb")
        wait_until(lambda: cli.status()["placement"]["is_done"], "the end of the plan")
        assert target.exists(*large_keys) == len(large_keys)
