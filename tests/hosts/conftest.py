"""Fixtures for clusters whose hosts share only a network."""

from collections.abc import Generator, Iterator
from pathlib import Path

import pytest
from hosts.checklist import Setup
from hosts.logs import log_excerpt
from hosts.machines import Host, lan_or_skip, wait_for_replicas
from hosts.runbook import PORTS_AND_CACHE, Runbook

from pycluster.chaos.namespaces import Lan

LOG_FOLDER = pytest.StashKey[Path]()
"""The folder that contains the directories of a test's hosts."""


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add an excerpt of the hosts' logs to the report of a failed test."""
    report = yield
    if report.failed and LOG_FOLDER in item.stash:
        report.sections.append(("Logs of the hosts", log_excerpt(item.stash[LOG_FOLDER])))
    return report


@pytest.fixture(scope="session")
def lan() -> Iterator[Lan]:
    """Five machines: four for hosts, and the last for clients."""
    with lan_or_skip(5) as network:
        yield network


@pytest.fixture
def hosts(lan: Lan, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[tuple[Host, ...]]:
    """Three hosts that have not been started. Their remaining processes are killed after the test."""
    request.node.stash[LOG_FOLDER] = tmp_path
    setup = Setup.for_test(request.node, lan.machines[-1])
    yield tuple(
        Host(each, tmp_path / f"host-{number}", setup) for number, each in enumerate(lan.machines[:3])
    )
    for machine in lan.machines[:3]:
        machine.kill_all()


@pytest.fixture
def runbook(
    lan: Lan, tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest
) -> Iterator[Runbook]:
    """Four hosts that have not been started, for the procedures of the guides."""
    # Omit the test's name, which would make the paths too long for Unix sockets.
    folder = request.node.stash[LOG_FOLDER] = tmp_path_factory.mktemp("runbook")
    yield Runbook(lan, folder, Setup.for_test(request.node, lan.machines[-1]))
    for machine in lan.machines:
        machine.kill_all()


@pytest.fixture
def single_host(runbook: Runbook) -> Host:
    """The first host of `runbook`, filled, with one replica per shard and without a bus port."""
    host = runbook.hosts[0]
    options = f"--nodes 2 --replicas 1 --requirepass-file password {PORTS_AND_CACHE}"
    runbook.found(host, f"pycluster up --detach --bind 10.0.0.1 {options}")
    wait_for_replicas(host, 1)
    runbook.fill(host)
    return host
