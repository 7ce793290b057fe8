"""Runs the unit tests of Valkey's Tcl suite in its external-server mode; see `scripts/tools/valkey-tests`."""

import argparse
import os
import queue
import re
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import attrs
from support.command_line import CommandLine

from pycluster.supervisor.testing.local_cluster import LocalCluster

PASSED_SHARE_MIN = 0.97
SILENCE_TIMEOUT_S = 600
"""How long one test may take."""
FIRST_PORTS = (21_000, 21_200, 21_400)
"""The start of the port range of each unit that runs at the same time."""
SKIPPED_TAGS = "-needs:debug -needs:repl"
"""These tests need Valkey's own DEBUG subcommands, or a replication stream without idempotency tokens."""
SETTINGS = {"enable-debug-command": "yes", "enable-protected-configs": "yes"}


@attrs.frozen
class Result:
    """The outcome of one unit. An exception outside a test counts as one failure."""

    passed: int
    failures: list[str]


def main() -> int:
    """Run the chosen units, and return the exit status."""
    parser = argparse.ArgumentParser(prog="scripts/tools/valkey-tests")
    parser.add_argument("folder", type=Path)
    parser.add_argument("units", nargs="*")
    parser.add_argument("--node", action="store_true")
    args = parser.parse_intermixed_args()
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    tests = args.folder / "suite/tests/unit"
    files = sorted([*tests.glob("*.tcl"), *tests.glob("type/*.tcl")], key=lambda path: -path.stat().st_size)
    units = args.units or [str(path.relative_to(tests).with_suffix("")) for path in files]
    free_ports = queue.SimpleQueue[int]()
    for port in FIRST_PORTS:
        free_ports.put(port)

    def run(unit: str) -> Result:
        first_port = free_ports.get()
        try:
            result = run_unit(args.folder, unit, first_port, at_node=args.node)
        finally:
            free_ports.put(first_port)
        summary = f"{unit}: {result.passed} passed, {len(result.failures)} failed"
        print(summary, *result.failures, sep="\n    ", flush=True)
        return result

    with ThreadPoolExecutor(len(FIRST_PORTS)) as pool:
        results = [*pool.map(run, units)]
    passed = sum(result.passed for result in results)
    total = passed + sum(len(result.failures) for result in results)
    print(f"{passed} of {total} tests passed ({passed / max(total, 1):.1%})")
    return int(passed < PASSED_SHARE_MIN * max(total, 1))


def run_unit(folder: Path, unit: str, first_port: int, *, at_node: bool) -> Result:
    """Run one unit against a new cluster, because a failed test can leave its settings behind."""
    log = folder / "logs" / f"{unit.replace('/', '-')}.log"
    log.parent.mkdir(exist_ok=True)
    with (
        LocalCluster(nodes=1, replicas=0, port=first_port, settings=SETTINGS) as cluster,
        tempfile.TemporaryDirectory() as directory,
        log.open("w") as output,
    ):
        port = first_port + 50
        CommandLine(cluster.directory).succeed("up", "--detach", "--redis-port", str(port))
        if at_node:
            port = next(node.port for node in cluster.status().nodes if node.plain_port)
        # The suite empties a directory of its own when it starts.
        shutil.copytree(folder / "suite/tests", Path(directory, "tests"))
        command = [
            *("tclsh", "tests/test_helper.tcl", "--single", f"unit/{unit}", "--durable", "--no-latency"),
            *("--host", "127.0.0.1", "--port", str(port), "--baseport", str(first_port + 150)),
            *("--timeout", str(SILENCE_TIMEOUT_S), "--tags", SKIPPED_TAGS),
        ]
        # The suite colours its output in a terminal.
        environment = {**os.environ, "TERM": "dumb"}
        subprocess.run(
            command, cwd=directory, env=environment, stdout=output, stderr=subprocess.STDOUT, check=False
        )
    outcomes = re.findall(
        r"^\[(ok|err|exception|TIMEOUT)\]: (.*)", log.read_text(errors="replace"), re.MULTILINE
    )
    failures = [text[:150] for status, text in outcomes if status != "ok"]
    return Result(len(outcomes) - len(failures), failures)


if __name__ == "__main__":
    sys.exit(main())
