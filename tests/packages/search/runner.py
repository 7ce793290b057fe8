"""Runs the scenarios against each port in `SERVERS`. Used by `scripts/tools/search-packages`."""

import itertools
import os
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import redis
from packages.plain_port import PlainPort
from packages.search.scenario import KILL_REQUEST
from proxy.clusters import proxied_cluster
from support.processes import kill_process

SCENARIOS = (
    "redisvl_indexes",
    "redisvl_extensions",
    "langgraph_memory",
    "redis_om_models",
    "langchain_stores",
    "litellm_cache",
    "mem0_memories",
    "crawlee_storage",
)
UNSUPPORTED = {("cache", "crawlee_storage")}
"""Crawlee's scripts access keys of several slots, and its names cannot contain a hash tag."""
TESTS = Path(__file__).parents[2]
TIMEOUT_S = 300
OFFLINE_VARIABLES = {
    "MEM0_TELEMETRY": "False",
    "LITELLM_LOCAL_MODEL_COST_MAP": "True",
    "LANGSMITH_TRACING": "false",
    "LANGCHAIN_TRACING_V2": "false",
    "HF_HUB_OFFLINE": "1",
    "no_proxy": "*",
    "NO_PROXY": "*",
}

Server = tuple[int, Callable[[], None]]
"""A port, and a function that kills a primary without waiting for the failover."""


@contextmanager
def _plain_port() -> Iterator[Server]:
    with PlainPort() as cluster:
        yield cluster.port, cluster.kill_primary


@contextmanager
def _cache_port() -> Iterator[Server]:
    with proxied_cluster(nodes=6, replicas=1, settings={"consistency": "acknowledged"}) as cluster:
        shards = itertools.cycle(range(3))

        def kill_primary() -> None:
            primary = sorted(cluster.primaries(), key=lambda node: node.slots)[next(shards)]
            cluster.wait_for_replica(primary)
            kill_process(primary.pid)

        yield cluster.open_port("--cache-port"), kill_primary


@contextmanager
def _proxied_plain_port() -> Iterator[Server]:
    settings = {"consistency": "acknowledged"}
    with proxied_cluster(nodes=2, replicas=1, has_plain_port=True, settings=settings) as cluster:

        def kill_primary() -> None:
            primary = cluster.plain_primary()
            cluster.wait_for_replica(primary)
            kill_process(primary.pid)

        yield cluster.single_shard_port, kill_primary


SERVERS = {"plain": _plain_port, "cache": _cache_port, "proxied-plain": _proxied_plain_port}


def run_scenario(python: str, name: str, server: Server) -> bool:
    """Run a scenario on an empty server and return whether it passed. Print its output if it failed."""
    port, kill_primary = server
    with redis.Redis("127.0.0.1", port) as client:
        client.flushall()
    url = f"redis://127.0.0.1:{port}"
    output, kills = [], 0
    with tempfile.TemporaryDirectory() as folder:
        # redis-om also connects to its default URL, whichever connection a model has.
        variables = {**os.environ, **OFFLINE_VARIABLES, "MEM0_DIR": folder, "REDIS_OM_URL": url}
        overrides = Path(python).parents[1] / "overrides" / name
        variables["PYTHONPATH"] = os.pathsep.join([str(overrides), str(TESTS)])
        command = [python, "-m", "packages.search.scenario", name, url]
        pipe = subprocess.PIPE
        with subprocess.Popen(
            command, cwd=folder, env=variables, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, text=True
        ) as process:
            assert process.stdin is not None
            assert process.stdout is not None
            watchdog = threading.Timer(TIMEOUT_S, process.kill)
            watchdog.daemon = True
            watchdog.start()
            for line in process.stdout:
                output.append(line)
                if line.strip() == KILL_REQUEST:
                    kill_primary()
                    kills += 1
                    print(file=process.stdin, flush=True)
            watchdog.cancel()
    has_passed = process.returncode == 0 and kills > 0
    if not has_passed:
        print("".join(output))
    return has_passed


def main(python: str, *selection: str) -> int:
    """Run the selected scenarios on the selected servers, by default all of each. Return the exit status."""
    if unknown := set(selection) - {*SCENARIOS, *SERVERS}:
        print(
            f"unknown name {min(unknown)}; choose from {', '.join([*SERVERS, *SCENARIOS])}", file=sys.stderr
        )
        return 2
    failures = 0
    for server_name in [name for name in SERVERS if name in selection] or SERVERS:
        with SERVERS[server_name]() as server:
            for name in [name for name in SCENARIOS if name in selection] or SCENARIOS:
                if (server_name, name) in UNSUPPORTED:
                    print(f"not supported: {name} on the {server_name} port", flush=True)
                    continue
                has_passed = run_scenario(python, name, server)
                print(f"{'passed' if has_passed else 'FAILED'}: {name} on the {server_name} port", flush=True)
                failures += not has_passed
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
