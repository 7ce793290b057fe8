"""`history --follow` streams cluster events as they occur."""

import json
import signal
import subprocess
import sys
from collections.abc import Callable
from contextlib import ExitStack

from support.command_line import CommandLine

from pycluster.supervisor.directory import adoption


def test_follow_reports_each_event_with_its_reason(up: Callable[..., int], command_line: CommandLine) -> None:
    port = up(nodes=2, replicas=1)
    args = [sys.executable, "-m", "pycluster.supervisor", "history", "--follow", "--json"]
    with (
        subprocess.Popen(
            [*args, "--dir", str(command_line.path)], stdout=subprocess.PIPE, text=True
        ) as following,
        ExitStack() as ends,
    ):
        ends.callback(following.kill)
        assert following.stdout is not None

        def next_line(kind: str) -> dict[str, str]:
            """Return the next event of this kind, skipping any others."""
            assert following.stdout is not None
            told: dict[str, str] = {}
            while told.get("kind", "passage" if told else "") != kind:
                told = json.loads(following.stdout.readline())
            return told

        assert next_line("passage")["reason"] == "started"

        replica = adoption.running_node(command_line.directory, command_line.config.nodes[1])
        assert replica is not None
        replica.identity.send_signal(signal.SIGKILL)
        told = next_line("restart")
        assert (told["text"], told["reason"]) == (f"{port + 1} exited and is restarting", "SIGKILL")

        command_line.succeed("add-node", "--replicas", "0")
        joined = next_line("member")["text"]
        assert joined.endswith(" joined the cluster")
        newcomer = joined.split()[0]
        command_line.succeed("move-slots", "0-99", "--to", newcomer)
        assert next_line("move")["text"] == f"slots 0-99 moved from {port} to {newcomer}"

        command_line.succeed("restart", str(port))
        # The "started" event of the added primary may arrive this late.
        while (told := next_line("passage"))["reason"] == "started":
            pass
        assert (told["before"], told["after"], told["reason"]) == (str(port), str(port + 1), "handed over")

        following.send_signal(signal.SIGINT)
        assert following.wait() == 0
