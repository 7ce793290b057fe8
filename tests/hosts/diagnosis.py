"""The cluster of the diagnosis table, and the check that all its hosts name the same cause."""

import json
import re
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import product
from pathlib import Path

from hosts.checklist import PASSWORD, Setup
from hosts.machines import PORT, Host, wait_for_replicas, wait_for_voters
from hosts.runbook import CACHE_PORT, REDIS_PORT
from support.certificates import Authority
from support.waiting import POLL_INTERVAL_S_MAX, WAIT_TIMEOUT_S

from pycluster.chaos.namespaces import Lan
from pycluster.runtime.lifecycle.processes import ProcessIdentity

METRICS_PORT = 9121
Findings = list[dict[str, str]]
CAUSE_WORDS = ("firewall", "OOM killer", "recover --lost", "not responding", "have moved", "secret")
"""Each of these blames a specific cause, so it may appear only if a test expects it."""


class DiagnosedCluster:
    """Three hosts with TLS. The first starts with all primaries, and most faults occur on the last."""

    def __init__(self, lan: Lan, folder: Path) -> None:
        self.lan = lan
        self.authority = Authority.make(folder / "ca")
        *machines, client_machine = lan.machines
        setup = Setup(client_machine)
        self.hosts = [
            Host(each, folder / str(number) / "data", setup) for number, each in enumerate(machines)
        ]
        for host in self.hosts:
            host.folder.mkdir()

    def start(self) -> None:
        """Create the cluster."""
        first, second, third = self.hosts
        layout = f"--nodes 1 --replicas 0 --redis-port {REDIS_PORT} --cache-port {CACHE_PORT}"
        first.up(
            *layout.split(), "--appendonly", "yes", "--maxmemory-policy", "noeviction", *self._options(first)
        )
        second.join(first, "--metrics-port", str(METRICS_PORT), *self._options(second))
        third.join(first, *self._options(third))
        wait_for_voters(first, 3)
        self.expect_healthy()

    def _options(self, host: Host) -> list[str]:
        return [f"--{name}={value}" for name, value in self.authority.issue(host.machine.address).items()]

    @property
    def faulty(self) -> Host:
        """The host for faults."""
        return self.hosts[-1]

    @property
    def faulty_node(self) -> ProcessIdentity:
        """The process of the faulty host's sharded node."""
        cli = self.faulty.cli
        return cli.node_process(cli.config.nodes.index(cli.config.find_node(str(PORT))))

    def expect(
        self, cause: str, *, symptoms: str = "", words: Sequence[str] = (), hosts: Sequence[Host] = ()
    ) -> dict[str, str]:
        """Wait until the first finding of `status` and `doctor` on all `hosts` matches the pattern `cause`.

        All other findings must match `cause` or `symptoms`, and may contain only these `words` of
        `CAUSE_WORDS`. Return the first finding of the last host.
        """

        def is_expected(findings: Findings) -> bool:
            lines = ["{kind} {where}: {problem}; {affects}; {remedy}".format(**each) for each in findings]
            return (
                bool(lines and re.match(cause, lines[0]))
                and all(re.match(f"{cause}|{symptoms or cause}", line) for line in lines)
                and all(word in words for word, line in product(CAUSE_WORDS, lines) if word in line)
            )

        _wait_for_findings(hosts or self.hosts, "status", is_expected)
        return _wait_for_findings(hosts or self.hosts, "doctor", is_expected)[0]

    def expect_healthy(self) -> None:
        """Wait until all replicas are in sync and no host has a finding."""
        wait_for_replicas(self.hosts[0], 2)
        _wait_for_findings(self.hosts, "status", lambda findings: not findings)

    def apply(self, finding: dict[str, str]) -> None:
        """Run the command of a finding on the faulty host."""
        for command in finding["command"].split(" && "):
            self.faulty.cli.shell(command, stdin=PASSWORD)


def _wait_for_findings(
    hosts: Sequence[Host], command: str, is_expected: Callable[[Findings], bool]
) -> Findings:
    deadline_s = time.monotonic() + WAIT_TIMEOUT_S

    def wait(host: Host) -> Findings:
        while True:
            result = host.cli.run(command, "--json")
            assert result.stdout, result.stderr
            report = json.loads(result.stdout)
            findings: Findings = report["findings"] + [
                each for each in report["notes"] if each["kind"] == "killed"
            ]
            if is_expected(findings):
                return findings
            assert time.monotonic() < deadline_s, f"`{command}` on {host.machine.address}: {findings}"
            time.sleep(POLL_INTERVAL_S_MAX)

    with ThreadPoolExecutor() as pool:
        return [*pool.map(wait, hosts)][-1]
