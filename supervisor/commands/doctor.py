"""`pycluster doctor`: cross-checks hosts, nodes and files, and applies the repairs that are safe."""

import json
import sys
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import click
import trio

from pycluster.cluster.messages.requests import ChangeSlots, RequestDone
from pycluster.runtime.escaping import escape_line
from pycluster.supervisor.advice import command_words
from pycluster.supervisor.commands.options import directory_option
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.directory.records import FileLock
from pycluster.supervisor.directory.state import prepare_state
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.links.bus_watch import NoStatusError, ask
from pycluster.supervisor.look.examination import examine
from pycluster.supervisor.look.findings import Finding, lasting
from pycluster.supervisor.look.remedies import Remedy, Words
from pycluster.supervisor.plan.exposure import LEGACY_SECRET_WARNING, notes_on_exposure

LOOK_AGAIN_S = 2.0
"""Delay before the second check. Only findings that persist are reported, as a change in progress causes
transient inconsistencies.
"""
CHANGE_S = 10.0
"""Timeout for a change request to the bus; longer than the bus needs to complete one."""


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

    Cross-checks the state of all hosts, nodes and files. If the cluster is down, only its files are checked.
    Nothing is modified without --fix.

    A setting overridden on one node with CONFIG SET is reported, but does not count as a problem.

    Exit status: 0 if no problems are found, 1 otherwise.

    \b
    Examples:
      pycluster doctor
      pycluster doctor --fix
    """
    directory, config = open_cluster(path)
    findings = _look(directory, config)
    done = mend(directory, config, findings) if fix else []
    if done:
        findings = _look(directory, config)
    notes = [each for each in findings if each.is_note]
    findings = [each for each in findings if not each.is_note]
    exposure = [
        _exposure(each, partial(_words, directory.path)) for each in notes_on_exposure(directory, config)
    ]
    if as_json:
        lists = {"findings": _plain(findings), "fixed": done, "notes": _plain([*notes, *exposure])}
        click.echo(json.dumps(lists, indent=2))
    else:
        is_up = adoption.is_up(directory, config) or adoption.out_of_sight(directory, config)
        well = "no problems found" if is_up else "the cluster is down; no problems found in its files"
        problems = [*done, *map(str, findings)] or [well]
        for line in [*problems, *map(str, notes)]:
            click.echo(escape_line(line))
        for note in exposure:
            # Most of these warnings already include a command.
            click.echo(escape_line(note.problem if "`" in note.problem else str(note)), err=True)
    sys.exit(1 if findings else 0)


def _exposure(warning: str, words: Words) -> Finding:
    """Convert a warning of `notes_on_exposure` to a finding."""
    if warning == LEGACY_SECRET_WARNING:
        command = words("restart --rolling --all-hosts")
        remedy = Remedy(f"install this release on all hosts, then run `{command}`")
    else:
        command = words("acl set USER resetpass '>PASSWORD'")
        remedy = Remedy(f"set a password for every user with `{command}`, or in the ACL file if you use one")
    return Finding(kind="exposure", where="network", problem=warning, remedy=remedy, is_note=True)


def _plain(findings: Sequence[Finding]) -> list[dict[str, str]]:
    return [
        {
            "kind": each.kind,
            "where": each.where,
            "problem": each.problem,
            "remedy": str(each.remedy),
            "command": each.command,
        }
        for each in findings
    ]


def _look(directory: ClusterDirectory, config: ClusterConfig) -> list[Finding]:
    """Run the checks and return the findings that persist in a second run."""
    words = partial(_words, directory.path)
    findings = examine(directory, config, words)
    if not findings:
        return []
    time.sleep(LOOK_AGAIN_S)
    return lasting(findings, examine(directory, config, words))


def _words(path: Path, command: str) -> str:
    return command_words(command, path)


def mend(directory: ClusterDirectory, config: ClusterConfig, findings: Sequence[Finding]) -> list[str]:
    """Apply the safe repairs and return a description of each."""
    done = [f"{each.where}: closed" for each in findings if each.closes and _close(directory, each)]
    if any(each.kind == "state" for each in findings) and _rebuild(directory, config):
        done.append("bus.state: rebuilt from the nodes' files")
    return done


def _close(directory: ClusterDirectory, finding: Finding) -> bool:
    """Request that the bus close a finding's open slots. On failure, print the reason and return False."""
    assert finding.closes is not None, "the finding has no slots to close"
    request = ChangeSlots(request_id=1, close=(finding.closes,))
    try:
        answer = trio.run(partial(ask, directory.bus_socket, request, RequestDone, timeout_s=CHANGE_S))
        problem = answer.problem
    except NoStatusError as exc:
        problem = f"the bus is not responding: {exc}"
    if problem:
        click.echo(f"{finding.where}: cannot close the slots: {problem}", err=True)
    return not problem


def _rebuild(directory: ClusterDirectory, config: ClusterConfig) -> bool:
    """Rebuild a lost `bus.state` like `up --rebuild-state`. On failure, print the reason and return False."""
    if config.bus_port:
        # The rebuilt state would contain only this host, which could cause a split brain.
        click.echo("bus.state: not rebuilt, because other hosts may be running without this one", err=True)
        return False
    lock = FileLock(directory.lock_file)
    if not lock.acquire():
        click.echo("bus.state: not rebuilt, because the cluster is running; stop it first", err=True)
        return False
    try:
        if adoption.living_bus(directory) is not None or adoption.out_of_sight(directory, config):
            click.echo("bus.state: not rebuilt, because the bus is running; stop the cluster first", err=True)
            return False
        prepare_state(directory, config, rebuild=True)
    except SupervisorError as exc:
        click.echo(str(exc), err=True)
        return False
    finally:
        lock.release()
    return True
