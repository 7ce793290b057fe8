"""The cluster is degraded while `CLIENT PAUSE` blocks its clients, but not during a short pause."""

import json
import urllib.request
from collections.abc import Iterator
from typing import Any

import pytest
import redis
from support.command_line import CommandLine
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.diagnostics.checks.pause_checks import check_client_pauses
from pycluster.supervisor.diagnostics.diagnosis import query_cluster
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.monitoring.queries import HEALTH_QUERY

PAUSE_MS = 600_000


@pytest.fixture(scope="module")
def cli(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CommandLine]:
    """One shard with slots, one behind a Redis port and one behind a plain port, each with a replica."""
    with CommandLine(tmp_path_factory.mktemp("pause") / "data") as cli:
        first = find_free_port_range(10)
        names = ("redis-port", "plain-port", "console-port", "metrics-port", "port")
        ports = (f"--{name}={port}" for port, name in enumerate(names, first))
        cli.succeed("up", "--detach", "--nodes", "2", "--replicas", "1", *ports)
        yield cli


def port_of(cli: CommandLine, kind: str) -> int:
    node_port = cli.config.nodes[0].port
    return node_port + {"redis": -4, "plain": -3, "console": -2, "metrics": -1, "node": 0, "replica": 1}[kind]


def get(cli: CommandLine, kind: str, path: str) -> bytes:
    with urllib.request.urlopen(f"http://127.0.0.1:{port_of(cli, kind)}{path}", timeout=20) as response:
        return bytes(response.read())


def status(cli: CommandLine) -> tuple[int, Any]:
    result = cli.run("status", "--json")
    return result.returncode, json.loads(result.stdout)


def top_state(cli: CommandLine) -> str:
    return str(json.loads(cli.run("top", "--once", "--json").stdout)["state"])


def console_state(cli: CommandLine) -> str:
    return str(json.loads(get(cli, "console", "/data"))["state"])


@pytest.mark.parametrize(
    "kind", ["redis", *(pytest.param(each, marks=pytest.mark.extended) for each in ("plain", "node"))]
)
def test_write_pause_degrades_until_the_remedy_ends_it(cli: CommandLine, kind: str) -> None:
    with redis.Redis(port=port_of(cli, kind)) as client:
        client.client_pause(PAUSE_MS, all=False)
        code, report = status(cli)
        [finding] = report["findings"]
        assert (code, report["state"], finding["kind"]) == (1, "degraded", "paused")
        data = "100 % of the sharded keys" if kind == "node" else f"port {port_of(cli, kind)}"
        assert finding["affects"] == f"writes of {data}"
        cli.shell(finding["command"])
        assert client.set("key", "value")
    assert status(cli)[0] == 0


def test_pause_that_ends_early_is_not_reported(cli: CommandLine) -> None:
    host = HostState(cli.directory, cli.config)
    assert host.view is not None
    with redis.Redis(port=port_of(cli, "node")) as client:
        client.client_pause(PAUSE_MS, all=False)
        cluster = query_cluster(host, host.view, HEALTH_QUERY)
        client.client_unpause()
    assert "write" in [reply.info["paused_actions"] for reply in cluster.replies.values()]
    assert not [*check_client_pauses(cluster)]


@pytest.mark.extended
def test_paused_replica_keeps_replicating_and_does_not_degrade(cli: CommandLine) -> None:
    with (
        redis.Redis(port=port_of(cli, "node")) as primary,
        redis.Redis(port=port_of(cli, "replica")) as replica,
    ):
        replica.client_pause(PAUSE_MS, all=False)
        primary.set("key", "value")
        assert primary.wait(1, 10_000) == 1
        code, report = status(cli)
        replica.client_unpause()
    assert (code, [each["kind"] for each in report["findings"]]) == (0, ["paused"])


@pytest.mark.extended
@pytest.mark.parametrize("pauses_all", [False, True], ids=["WRITE", "ALL"])
def test_all_tools_report_a_pause_but_the_host_stays_ready(cli: CommandLine, pauses_all: bool) -> None:
    wait_until(lambda: console_state(cli) == "ok", "a healthy cluster")
    with redis.Redis(port=port_of(cli, "redis")) as client:
        client.client_pause(PAUSE_MS, all=pauses_all)
        wait_until(lambda: console_state(cli) == "degraded", "the pause in the console")
        assert top_state(cli) == "degraded"
        code, report = status(cli)
        assert get(cli, "metrics", "/ready") == b"ready\n"
    [finding] = report["findings"]
    assert (code, "CLIENT PAUSE" in finding["problem"] + finding["remedy"]) == (1, True)
    command = finding["command"].partition(" --dir")[0].split()
    if pauses_all:
        cli.succeed(*command[-2:])
    else:
        cli.shell(finding["command"])
    wait_until(lambda: console_state(cli) == "ok", "the end of the pause in the console")
