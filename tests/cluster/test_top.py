"""`top` with piped output, and while parts of the cluster are down."""

import json
import subprocess
import sys
from collections.abc import Callable
from contextlib import ExitStack

import pytest
import redis
from support.command_line import CommandLine
from support.processes import kill_process
from support.waiting import attempts_until_timeout


@pytest.mark.extended
def test_top_shows_node_roles_and_cluster_state(up: Callable[..., int], command_line: CommandLine) -> None:
    port = up(nodes=2, replicas=1)
    with redis.Redis(port=port) as client:
        client.set("key", "value")
    # A sample omits a process that replies late, and the bus records the first event after the write.
    for _ in attempts_until_timeout("a complete sample"):
        report = json.loads(command_line.succeed("top", "--once", "--json"))
        if report["state"] == "ok" and report["events"]:
            break
    assert [(row["name"], row["role"], row["slots"], row["state"]) for row in report["rows"]] == [
        (str(port), "primary", 16384, "ok"),
        (str(port + 1), "replica", 0, "ok"),
    ]
    assert [event["kind"] for event in report["events"]] == ["primary"]

    _assert_exits_on_closed_pipe(command_line)

    # Without a supervisor, the killed replica is not restarted.
    command_line.kill_supervisor()
    kill_process(command_line.node_process(1))
    for _ in attempts_until_timeout("a sample with the primary's reply"):
        lines = command_line.succeed("top", "--once").splitlines()
        if " is degraded " in lines[0]:
            break
    assert (lines[4].split()[0], lines[4].split()[-1]) == (str(port + 1), "down")

    command_line.succeed("down")
    assert " is down " in command_line.succeed("top", "--once").splitlines()[0]


def _assert_exits_on_closed_pipe(cli: CommandLine) -> None:
    args = [
        sys.executable,
        "-m",
        "pycluster.supervisor",
        "top",
        "--interval",
        "0.1",
        "--dir",
        str(cli.path),
    ]
    with (
        subprocess.Popen(args, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as top,
        ExitStack() as cleanup,
    ):
        cleanup.callback(top.kill)
        assert top.stdout is not None
        assert top.stderr is not None
        for _ in attempts_until_timeout("a complete sample"):
            if " is ok " in top.stdout.readline():
                break
        top.stdout.close()
        assert (top.stderr.read(), top.wait()) == ("", 0)
