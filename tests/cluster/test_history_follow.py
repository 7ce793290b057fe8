"""`history` is up to date, and `history --follow` streams cluster events as they occur."""

import json
import signal
import subprocess
import sys
from collections.abc import Callable
from contextlib import ExitStack

import pytest
import redis
from support.command_line import CommandLine
from support.waiting import wait_until

pytestmark = pytest.mark.extended


def test_history_includes_a_switchover_without_writes_and_restores_a_lost_record(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    port = up(nodes=2, replicas=1)
    with redis.Redis(port=port + 1) as replica:
        replica.execute_command("CLUSTER FAILOVER")
        wait_until(lambda: replica.info("replication")["role"] == "master", "the switchover")
    assert f"{port} -> {port + 1}: handed over" in command_line.succeed("history")
    assert not command_line.run("history").stderr
    command_line.succeed("down")
    file = command_line.path / "history.jsonl"
    lines = file.read_text().splitlines(keepends=True)
    file.write_text(min(lines, key=lambda line: json.loads(line)["map_version"]))
    result = command_line.run("history")
    assert (result.stdout.count("handed over"), result.stderr) == (1, "")
    command_line.succeed("up", "--detach")
    wait_until(lambda: file.read_text().count("handed over") == 1, "the record from the cluster map")
    command_line.succeed("down")
    # The rebuilt map starts a new log, so only the file has the earlier records.
    (command_line.path / "bus.state").unlink()
    command_line.succeed("up", "--detach", "--rebuild-state")
    assert not command_line.run("history").stderr
    command_line.succeed("down")
    file.write_text("".join(line for line in file.read_text().splitlines(True) if "handed over" not in line))
    assert "records are missing" in command_line.run("history").stderr
    assert "records are missing" in command_line.succeed("doctor")


def test_history_follow_reports_each_event_with_its_reason(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    port = up(nodes=2, replicas=1)
    args = [sys.executable, "-m", "pycluster.supervisor", "history", "--follow", "--json"]
    with (
        subprocess.Popen(
            [*args, "--dir", str(command_line.path)], stdout=subprocess.PIPE, text=True
        ) as follower,
        ExitStack() as cleanup,
    ):
        cleanup.callback(follower.kill)
        assert follower.stdout is not None

        def next_event(kind: str) -> dict[str, str]:
            """Return the next event of this kind, skipping any others."""
            assert follower.stdout is not None
            event: dict[str, str] = {}
            while event.get("kind", "passage" if event else "") != kind:
                event = json.loads(follower.stdout.readline())
            return event

        assert next_event("passage")["reason"] == "started"

        replica = command_line.node_process(1)
        replica.send_signal(signal.SIGKILL)
        event = next_event("restart")
        assert (event["text"], event["reason"]) == (f"{port + 1} exited and is restarting", "SIGKILL")

        command_line.succeed("add-node", "--replicas", "0")
        joined = next_event("member")["text"]
        assert joined.endswith(" joined the cluster")
        new_node = joined.split()[0]
        command_line.succeed("move-slots", "0-99", "--to", new_node)
        assert next_event("move")["text"] == f"slots 0-99 moved from {port} to {new_node}"

        command_line.succeed("restart", str(port))
        # The "started" event of the added primary may arrive this late.
        while (event := next_event("passage"))["reason"] == "started":
            pass
        assert (event["before"], event["after"], event["reason"]) == (str(port), str(port + 1), "handed over")

        follower.send_signal(signal.SIGINT)
        assert follower.wait() == 0
