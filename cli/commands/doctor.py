"""`pycluster doctor`: cross-checks hosts, nodes and files, and applies the repairs that are safe."""

import json
import sys
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import click
import trio

from pycluster.cli.options.common import directory_option
from pycluster.cluster.messages.findings import Finding, Remedy, format_findings
from pycluster.cluster.messages.requests import ChangeSlots
from pycluster.runtime.reporting.escaping import escape_line
from pycluster.supervisor.changes.checks.exposure import open_user_warnings, weak_secret_warnings
from pycluster.supervisor.changes.ownership import switch_to_owner
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.confirmation import print_notes
from pycluster.supervisor.diagnostics.doctor import STOPPED_KIND, run_checks
from pycluster.supervisor.diagnostics.history import describe_emptied_shards, describe_recent_losses
from pycluster.supervisor.diagnostics.history_gaps import collect_gaps, collect_recent_history
from pycluster.supervisor.diagnostics.replica_comparison import DIVERGED_KIND
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import prepare_state
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.directory.records import FileLock
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.monitoring.connections.placement_requests import commit_request

RECHECK_DELAY_S = 2.0
"""Delay before the second check. Only findings that persist are reported, as a change in progress causes
transient inconsistencies.
"""
CONCLUSIVE_KINDS = ("quorum", "removed", "namespace", DIVERGED_KIND, STOPPED_KIND)
"""The kinds of findings that need no confirmation by a second run."""


@click.command()
@click.option(
    "--fix",
    is_flag=True,
    help="Close slots left MIGRATING or IMPORTING on one side only, and rebuild a lost bus.state.",
)
@directory_option
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def doctor(*, fix: bool, path: Path, as_json: bool) -> None:
    """Diagnose problems and suggest a fix for each.

    Cross-checks the state of all hosts, nodes and files. Nothing is modified without --fix.

    If this host is not running, only its files are checked. This is reported, but does not count as a
    problem, so use `status` as a health check.

    A setting overridden on one node with CONFIG SET is reported, but does not count as a problem.

    Exit status: 0 if no problems are found, 1 otherwise.

    \b
    Examples:
      pycluster doctor
      pycluster doctor --fix
    """
    directory, config = open_cluster(path)
    findings = _diagnose(directory, config)
    repairs = repair(directory, config, findings) if fix else []
    if repairs:
        findings = _diagnose(directory, config)
    notes = [each for each in findings if each.is_note] + _history_notes(directory)
    findings = [each for each in findings if not each.is_note]
    exposure = _exposure_findings(directory, config)
    if as_json:
        lists = {"findings": _to_json(findings), "fixed": repairs, "notes": _to_json([*notes, *exposure])}
        click.echo(json.dumps(lists, indent=2))
    else:
        is_stopped = any(each.kind == STOPPED_KIND for each in notes)
        ok_message = "this host is not running; its files are intact" if is_stopped else "no problems found"
        problems = [*repairs, *format_findings(findings)] or [ok_message]
        heading = ["notes, which do not affect the exit status:"] if notes else []
        for line in [*problems, *heading, *map(str, notes)]:
            click.echo(escape_line(line))
        for note in exposure:
            # Most of these warnings already include a command.
            click.echo(escape_line(note.problem if "`" in note.problem else str(note)), err=True)
    sys.exit(1 if findings else 0)


def _history_notes(directory: ClusterDirectory) -> list[Finding]:
    """Report recent data loss and gaps in the failover history. They are notes, as no repair clears them."""
    try:
        gaps = collect_gaps(directory)
        history, _cluster_map = collect_recent_history(directory)
        emptied = describe_emptied_shards(history.failovers)
        losses = describe_recent_losses(history.failovers)
    except OSError as exc:
        gaps, emptied, losses = [f"cannot be read: {exc}"], (), ()
    remedy = Remedy("search the logs of all hosts for `new primary of` and for disk errors")
    restore = Remedy(
        "if those keys are needed, restore a backup, or import any `*.obsolete-*` files; both bring back "
        "deleted and replaced values"
    )
    details = Remedy("show the details", format_command("history", directory.path))
    return [
        *(Finding("emptied", "history", each, restore, is_note=True) for each in emptied),
        *(Finding("lost-writes", "history", each, details, is_note=True) for each in losses),
        *(Finding("history", "history", gap, remedy, is_note=True) for gap in gaps),
    ]


def _exposure_findings(directory: ClusterDirectory, config: ClusterConfig) -> list[Finding]:
    """Return the warnings of `exposure_warnings` as findings."""
    command = format_command("acl set USER resetpass '>PASSWORD'", directory.path)
    remedy = Remedy(f"set a password for every user with `{command}`, or in the ACL file if you use one")
    rotation = Remedy("start or restart every node with this release; the nodes then replace their secret")
    note = partial(Finding, "exposure", "network", is_note=True)
    return [
        *(note(each, remedy) for each in open_user_warnings(directory, config)),
        *(note(each, rotation) for each in weak_secret_warnings(config)),
    ]


def _to_json(findings: Sequence[Finding]) -> list[dict[str, str]]:
    return [each.to_plain() for each in findings]


def _diagnose(directory: ClusterDirectory, config: ClusterConfig) -> list[Finding]:
    """Run the checks and return the findings that persist in a second run."""
    findings = run_checks(directory, config)
    if all(each.kind == STOPPED_KIND for each in findings):
        return findings
    time.sleep(RECHECK_DELAY_S)
    return persistent_findings(findings, run_checks(directory, config))


def persistent_findings(before: Sequence[Finding], after: Sequence[Finding]) -> list[Finding]:
    """Return each finding of the second run if the first run had a finding of the same kind and location.

    Findings of the `CONCLUSIVE_KINDS` are always returned.
    """
    known = {(finding.kind, finding.where) for finding in before}
    return [each for each in after if each.kind in CONCLUSIVE_KINDS or (each.kind, each.where) in known]


def repair(directory: ClusterDirectory, config: ClusterConfig, findings: Sequence[Finding]) -> list[str]:
    """Apply the safe repairs and return a description of each."""
    repairs = [
        f"{each.where}: closed" for each in findings if each.auto_fix and _close_open_slots(directory, each)
    ]
    if any(each.kind == "state" for each in findings) and _rebuild_state(directory, config):
        repairs.append("bus.state: rebuilt from the nodes' files")
    return repairs


def _close_open_slots(directory: ClusterDirectory, finding: Finding) -> bool:
    """Request that the bus close a finding's open slots. On failure, print the reason and return False."""
    assert finding.auto_fix is not None, "the finding has no slots to close"
    try:
        trio.run(commit_request, directory, ChangeSlots(request_id=1, close=(finding.auto_fix,)))
    except SupervisorError as exc:
        click.echo(f"{finding.where}: cannot close the slots: {exc}", err=True)
        return False
    return True


def _rebuild_state(directory: ClusterDirectory, config: ClusterConfig) -> bool:
    """Rebuild a lost `bus.state` like `up --rebuild-state`. On failure, print the reason and return False."""
    if config.bus_port:
        # The rebuilt state would contain only this host, which could cause a split brain.
        click.echo("bus.state: not rebuilt, because other hosts may be running without this one", err=True)
        return False
    print_notes(switch_to_owner(directory))
    lock = FileLock(directory.supervisor_lock_path)
    if not lock.acquire():
        click.echo("bus.state: not rebuilt, because the cluster is running; stop it first", err=True)
        return False
    try:
        if adoption.running_bus(directory) is not None or adoption.processes_in_other_namespace(
            directory, config
        ):
            click.echo("bus.state: not rebuilt, because the bus is running; stop the cluster first", err=True)
            return False
        prepare_state(directory, config, rebuild=True)
    except SupervisorError as exc:
        click.echo(str(exc), err=True)
        return False
    finally:
        lock.release()
    return True
