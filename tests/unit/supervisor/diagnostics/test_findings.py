"""`doctor`'s checks of the files in a cluster directory."""

from pathlib import Path
from typing import Any
from unittest.mock import patch

import attrs
import pytest

from pycluster.cli.commands.doctor import persistent_findings, repair
from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.shared_state.view_file import VIEW_FILE_NAME
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.diagnostics.checks.file_checks import ClusterFiles, check_files, read_cluster_files
from pycluster.supervisor.diagnostics.checks.remedies import redis_cli_command
from pycluster.supervisor.diagnostics.doctor import run_checks
from pycluster.supervisor.directory.bus_state import write_initial_state
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.monitoring.host import HostState

CONFIG = UpOptions(nodes=4, replicas=1, port=7000).new_config()


def format_command(command: str) -> str:
    """Format a command line as it is shown when `--dir` is not needed."""
    return f"pycluster {command}"


@pytest.fixture
def directory(tmp_path: Path) -> ClusterDirectory:
    """The directory of a cluster that has run before."""
    directory = ClusterDirectory(tmp_path)
    write_initial_state(directory, CONFIG)
    directory.write_config(CONFIG)
    directory.bus_log.touch()
    return directory


def check_stopped_host(directory: ClusterDirectory, config: ClusterConfig) -> list[Finding]:
    """Run the checks, assert that they report the host as stopped, and return the other findings."""
    with patch.object(HostState, "format_cmd", staticmethod(format_command)):
        findings = run_checks(directory, config)
    [stopped] = [each for each in findings if each.kind == "stopped"]
    assert stopped.is_note
    return [each for each in findings if each is not stopped]


def finding_locations(files: ClusterFiles) -> list[tuple[str, str]]:
    """Return the kind and location of each finding."""
    return [(finding.kind, finding.where) for finding in check_files(files, format_command)]


def test_intact_files_pass_all_checks(directory: ClusterDirectory) -> None:
    assert check_stopped_host(directory, CONFIG) == []


def test_never_started_cluster_needs_no_state_file(directory: ClusterDirectory) -> None:
    directory.bus_log.unlink()
    (directory.path / STATE_FILE_NAME).unlink()
    assert check_stopped_host(directory, CONFIG) == []


@pytest.mark.parametrize(("content", "problem"), [(None, "is missing"), (b"bytes", "is corrupt")])
def test_missing_or_corrupt_state_suggests_rebuild_state(
    directory: ClusterDirectory, content: bytes | None, problem: str
) -> None:
    path = directory.path / STATE_FILE_NAME
    path.unlink()
    if content is not None:
        path.write_bytes(content)
    [finding] = check_stopped_host(directory, CONFIG)
    assert (finding.kind, finding.command) == ("state", "pycluster up --detach --rebuild-state")
    assert finding.problem.startswith(problem)


def test_missing_state_is_not_rebuilt_if_other_hosts_may_be_running(
    directory: ClusterDirectory, capsys: pytest.CaptureFixture[str]
) -> None:
    config = attrs.evolve(CONFIG, bus_port=17000, bus_secret="secret")
    directory.write_config(config)
    (directory.path / STATE_FILE_NAME).unlink()
    [finding] = check_stopped_host(directory, config)
    assert (finding.command, "--join HOST" in finding.remedy.action) == ("", True)
    assert repair(directory, config, [finding]) == []
    assert "not rebuilt" in capsys.readouterr().err
    assert not (directory.path / STATE_FILE_NAME).exists()


def test_missing_state_of_a_witness_is_reported(tmp_path: Path) -> None:
    config = attrs.evolve(CONFIG, nodes=(), bus_port=17000, bus_secret="secret")
    assert read_cluster_files(HostState(ClusterDirectory(tmp_path), config)).state_problem == "is missing"


def test_unreadable_state_is_reported(directory: ClusterDirectory) -> None:
    (directory.path / STATE_FILE_NAME).unlink()
    (directory.path / STATE_FILE_NAME).mkdir()
    [finding] = check_stopped_host(directory, CONFIG)
    assert finding.problem == "cannot be accessed: Is a directory"


def test_node_mismatch_between_config_and_state_is_reported(directory: ClusterDirectory) -> None:
    files = read_cluster_files(HostState(directory, CONFIG))
    fewer = CONFIG.without_nodes([CONFIG.nodes[3].node_id])
    assert finding_locations(attrs.evolve(files, config=fewer)) == [("nodes", "cluster.json")]
    [finding] = check_files(attrs.evolve(files, config=fewer, is_up=True), format_command)
    assert finding.command == f"{format_command('down')} && {format_command('up --detach')}"
    assert files.committed_view is not None
    lacking = attrs.evolve(files.committed_view, nodes=files.committed_view.nodes[:3])
    assert finding_locations(attrs.evolve(files, committed_view=lacking)) == [("nodes", "bus.state")]


def test_remote_nodes_need_not_be_in_local_config(directory: ClusterDirectory) -> None:
    files = read_cluster_files(HostState(directory, CONFIG))
    remote_id = CONFIG.nodes[3].node_id
    fewer = CONFIG.without_nodes([remote_id])
    assert finding_locations(attrs.evolve(files, config=fewer, local_ids=files.local_ids - {remote_id})) == []


def test_corrupt_saved_view_is_reported(directory: ClusterDirectory) -> None:
    (directory.node_directory(CONFIG.nodes[1]) / VIEW_FILE_NAME).write_bytes(b"bytes")
    assert finding_locations(read_cluster_files(HostState(directory, CONFIG))) == [("kept-view", "7001")]


def test_problem_is_persistent_only_if_found_in_both_passes() -> None:
    remedy = Remedy("wait")
    first = [
        Finding(kind="old-version", where="7000", problem="version 5", remedy=remedy),
        Finding(kind="a", where="b", problem="", remedy=remedy),
    ]
    second = [
        Finding(kind="old-version", where="7000", problem="version 6", remedy=remedy),
        Finding(kind="a", where="c", problem="", remedy=remedy),
    ]
    assert persistent_findings(first, second) == second[:1]
    outages = [attrs.evolve(second[0], kind=kind) for kind in ("quorum", "removed")]
    assert persistent_findings(first, outages) == outages


@pytest.mark.parametrize("remedy", [{}, {"remedy": None}, {"remedy": ""}])
def test_failed_check_requires_a_remedy(remedy: dict[str, Any]) -> None:
    with pytest.raises(TypeError, match="remedy"):
        Finding(kind="a", where="b", problem="c", **remedy)


def test_remedy_with_an_empty_action_is_rejected() -> None:
    with pytest.raises(ValueError, match="action"):
        Remedy("", "pycluster up")


def test_remedy_starts_a_stopped_cluster_first(directory: ClusterDirectory) -> None:
    unreplicated = CONFIG.without_nodes([CONFIG.nodes[3].node_id])
    (directory.path / STATE_FILE_NAME).unlink()
    write_initial_state(directory, unreplicated)
    [finding] = check_stopped_host(directory, unreplicated)
    assert finding.command.startswith("pycluster up --detach && pycluster add-node ")


def test_suggested_redis_cli_command_includes_auth_and_tls_options() -> None:
    settings = {
        "requirepass": "secret",
        "tls-cert-file": "/c",
        "tls-key-file": "/k",
        "tls-ca-cert-file": "/a b",
    }
    assert redis_cli_command(settings) == "redis-cli --askpass --tls --cacert '/a b' --cert /c --key /k"
