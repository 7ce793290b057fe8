"""A check that fails becomes a finding."""

from collections.abc import Iterator
from pathlib import Path

from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.supervisor.diagnostics.checks.runner import run_check


def test_failed_check_keeps_its_findings_and_names_its_error(tmp_path: Path) -> None:
    full = Finding("disk", "disk", "is full", Remedy("free space"))

    def check_saved_files(path: Path) -> Iterator[Finding]:
        yield full
        path.read_text()

    first, failure = run_check(check_saved_files, tmp_path / "missing")
    assert first == full
    assert (failure.kind, failure.summary) == ("unchecked", "saved files: cannot be checked")
    assert str(tmp_path / "missing") in failure.problem
