"""``pycluster chaos``: inject faults into a running cluster and check its consistency guarantees."""

import random
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import TextIO

import click
from click.core import ParameterSource

from pycluster.chaos import faults as process_faults
from pycluster.chaos import host_faults, host_scenarios, scenarios, stale_reads
from pycluster.chaos.access import HOSTS_MAX
from pycluster.chaos.counterexample import format_counterexample
from pycluster.chaos.exactly_once import ExactlyOnceReport
from pycluster.chaos.history import INDETERMINATE_END_TIME, write_history
from pycluster.chaos.html_report import to_html
from pycluster.chaos.matrix.command import run_and_report
from pycluster.chaos.matrix.ports import Port
from pycluster.chaos.matrix.selection import Selection
from pycluster.chaos.matrix.workloads import WORKLOADS
from pycluster.chaos.run import Outcome, RunOptions
from pycluster.chaos.runner import HOST_PROBE_FAULTS, HOST_PROBE_SCENARIOS, run_on_hosts, run_on_one_host
from pycluster.chaos.scenarios import SkippedError, UnexpectedBehaviorError
from pycluster.chaos.timeline import Event, RecoveryTimeoutError
from pycluster.chaos.verdict import Verdict
from pycluster.cli.options.common import directory_option
from pycluster.cli.options.quantities import Seconds
from pycluster.supervisor.errors import InputError, SupervisorError

FAULT_KINDS = (*process_faults.FAULTS, *stale_reads.FAULTS)
HOST_FAULT_KINDS = (*host_faults.FAULT_KINDS, *HOST_PROBE_FAULTS)
SCENARIOS = (*scenarios.SCENARIOS, *stale_reads.SCENARIOS)
HOST_SCENARIOS = (*host_scenarios.SCENARIOS, *HOST_PROBE_SCENARIOS)
ERRORS_SHOWN = 8
MATRIX_OPTIONS = frozenset({"workloads", "ports", "events", "sample", "cell", "single_host", "logs"})


@click.command()
@directory_option
@click.option(
    "--hosts",
    type=click.IntRange(3, HOSTS_MAX),
    help="Create a temporary cluster of this many hosts in network namespaces; requires root.",
)
@click.option("--seconds", type=Seconds(1, 86_400), default=60.0, show_default=True)
@click.option("--seed", type=click.IntRange(0), help="Random seed, to repeat the faults of an earlier run.")
@click.option(
    "--faults",
    default="",
    metavar="LIST",
    help=f"Faults to inject, from {','.join(FAULT_KINDS)}; with --hosts, from {','.join(HOST_FAULT_KINDS)}.  "
    "[default: all]",
)
@click.option(
    "--scenario",
    type=click.Choice(sorted({*SCENARIOS, *HOST_SCENARIOS})),
    help="Run one named scenario and check its outcome; with --hosts, one of "
    f"{', '.join(sorted(HOST_SCENARIOS))}.",
)
@click.option(
    "--consistency",
    type=click.Choice(["eventual", "acknowledged"]),
    help="Consistency mode of the cluster that --hosts creates.",
)
@click.option(
    "--exactly-once",
    is_flag=True,
    help="Also check that counters, transactions and blocking pops run exactly once, without errors.",
)
@click.option(
    "--proxy",
    is_flag=True,
    help="Connect the clients to the proxy port, without retries, and report their errors and longest wait.",
)
@click.option("--clients", type=click.IntRange(1, 100), default=4, show_default=True)
@click.option("--keys", type=click.IntRange(1, 100_000), default=40, show_default=True)
@click.option(
    "--html",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Write a timeline of the run to this HTML file.",
)
@click.option(
    "--history",
    type=click.File("w", encoding="utf-8", lazy=False),
    metavar="FILE",
    help="Save all client operations, as JSON lines.",
)
@click.option("--matrix", is_flag=True, help="Run every workload at every kind of port through every event.")
@click.option(
    "--workloads", default="", metavar="LIST", help=f"With --matrix: only these of {', '.join(WORKLOADS)}."
)
@click.option("--ports", default="", metavar="LIST", help=f"With --matrix: only these of {', '.join(Port)}.")
@click.option(
    "--events",
    default="",
    metavar="LIST",
    help="With --matrix: only these events, such as 'crash-*,migration'.",
)
@click.option(
    "--sample", type=click.IntRange(1), metavar="N", help="With --matrix: only N events, chosen by the seed."
)
@click.option("--cell", metavar="WORKLOAD/PORT/EVENT", help="With --matrix: only this cell.")
@click.option(
    "--single-host", is_flag=True, help="With --matrix: use one host, and skip the cells that need more."
)
@click.option(
    "--logs",
    type=click.Path(file_okay=False, path_type=Path),
    help="With --matrix: copy the cluster's logs to this directory after each event that fails.",
)
@click.pass_context
def chaos(
    context: click.Context,
    *,
    path: Path,
    hosts: int | None,
    seconds: float,
    seed: int | None,
    faults: str,
    scenario: str | None,
    consistency: str | None,
    exactly_once: bool,
    proxy: bool,
    clients: int,
    keys: int,
    html: Path | None,
    history: TextIO | None,
    matrix: bool,
    workloads: str,
    ports: str,
    events: str,
    sample: int | None,
    cell: str | None,
    single_host: bool,
    logs: Path | None,
) -> None:
    """Inject faults into a cluster and check its guarantees.

    Kills and pauses processes of a running cluster while clients use it, then checks the history of their
    operations. The clients write to keys that start with "chaos:" and do not delete them.

    With --hosts, creates a temporary multi-host cluster on this machine, stops its hosts, and cuts and delays
    the links between them. In acknowledged mode, reads and writes on all ports must be linearizable.

    With --matrix, creates temporary clusters and checks an invariant of each feature through crashes,
    restarts, migration, full memory and disks, partitions, and backup and restore.

    Exits with status 1 if a guarantee was violated or the check is inconclusive.

    \b
    Examples:
      pycluster chaos --proxy --faults kill-primary,stop --seed 7 --html run.html
      pycluster chaos --hosts 3 --scenario host_cut_off
      pycluster chaos --matrix --workloads queues,locks --events 'restart-*'
    """
    _check_matrix_options(context, matrix=matrix)
    seed = random.randrange(1_000_000) if seed is None else seed
    if matrix:
        if cell is not None and (workloads or ports or events):
            raise InputError("--cell cannot be used with --workloads, --ports or --events")
        selection = Selection.parse(workloads, ports, events) if cell is None else Selection.parse_cell(cell)
        selection = selection if sample is None else selection.sample(sample, seed)
        run_and_report(selection, seed=seed, single_host=single_host, logs=logs, echo=click.echo)
        return
    plan = RunOptions(
        kinds=_parse_faults(faults, HOST_FAULT_KINDS if hosts else FAULT_KINDS),
        seconds=seconds,
        seed=seed,
        clients=clients,
        keys=keys,
        exactly_once=exactly_once,
        proxy=proxy,
        acknowledged=consistency != "eventual",
    )
    if scenario is not None and scenario not in (HOST_SCENARIOS if hosts else SCENARIOS):
        raise InputError(f"scenario {scenario} {'cannot be used with' if hosts else 'requires'} --hosts")
    if hosts and context.get_parameter_source("path") is not ParameterSource.DEFAULT:
        raise InputError("--dir cannot be used with --hosts, which creates its own cluster")
    if consistency and not hosts:
        raise InputError("--consistency requires --hosts; a running cluster uses its own consistency setting")
    click.echo(f"seed {plan.seed}")
    begin = time.monotonic()

    def print_event(event: Event) -> None:
        click.echo(f"{event.at - begin:8.2f} s  {event.text}")

    try:
        if hosts:
            outcome = run_on_hosts(hosts, plan, scenario, print_event)
        else:
            outcome = run_on_one_host(path, plan, scenario, print_event)
    except SkippedError as exc:
        raise SupervisorError(f"{scenario or ','.join(plan.kinds)} cannot run: {exc}") from exc
    except (RecoveryTimeoutError, UnexpectedBehaviorError) as exc:
        raise SupervisorError(f"{exc} (seed {plan.seed})") from exc
    summary = describe_verdict(outcome.verdict)
    if html is not None:
        html.write_text(to_html(outcome, f"pycluster chaos, seed {plan.seed}", summary), encoding="utf-8")
    if history is not None:
        write_history(outcome.history(), history, origin=begin)
    for name, counterexample in outcome.verdict.counterexamples.items():
        click.echo(f"not linearizable: no order explains these operations on the key group of {name}")
        click.echo(format_counterexample(counterexample, origin=begin))
    if outcome.transactions:
        click.echo(_describe_coverage(outcome))
    click.echo(summary)
    violations = []
    if (once := outcome.exactly_once) is not None:
        # A client without retries gets errors if its proxy's host fails, or a shard stays down.
        violations = once.wrong_effects if proxy else [*once.errors, *once.wrong_effects]
        click.echo("\n".join([*violations, _describe_exactly_once(once)]))
    if proxy:
        click.echo(_describe_proxy_clients(outcome))
    if outcome.verdict.has_violation or violations:
        raise SupervisorError(f"the cluster violated its guarantees (seed {plan.seed})")
    if outcome.verdict.unknown:
        raise SupervisorError(
            f"the linearizability check reached its time or memory limit (seed {plan.seed}); "
            "use fewer --clients, more --keys or fewer --seconds"
        )
    if scenario in stale_reads.SCENARIOS and outcome.verdict.not_linearizable is None:
        click.echo("passed: no write was lost; stale reads are violations only in acknowledged mode")


def _check_matrix_options(context: click.Context, *, matrix: bool) -> None:
    """Raise `InputError` for an option that belongs to the other mode."""
    for option in context.command.params:
        if option.name is None or option.name in ("matrix", "seed"):
            continue
        is_given = context.get_parameter_source(option.name) is not ParameterSource.DEFAULT
        if is_given and (option.name in MATRIX_OPTIONS) != matrix:
            raise InputError(f"{option.opts[0]} {'cannot be used with' if matrix else 'requires'} --matrix")


def _describe_exactly_once(report: ExactlyOnceReport) -> str:
    return (
        f"exactly-once clients: {report.operations} calls, longest {report.longest_call_s:.2f} s, "
        f"{len(report.errors)} errors, {len(report.wrong_effects)} lost or duplicated effects"
    )


def _describe_proxy_clients(outcome: Outcome) -> str:
    """Summarize the errors and the longest wait of the clients without retries."""
    once = outcome.exactly_once or ExactlyOnceReport()
    errors = Counter([*(each.text for record in outcome.records for each in record.failures), *once.errors])
    longest_s = max(once.longest_call_s, *(record.longest_wait_s for record in outcome.records))
    lines = [f"proxy clients: {errors.total()} errors, longest wait {1_000 * longest_s:.0f} ms"]
    return "\n".join(lines + [f"{count:8}  {text}" for text, count in errors.most_common(ERRORS_SHOWN)])


def _describe_coverage(outcome: Outcome) -> str:
    """Summarize the number of direct-client operations per port type."""
    completed = Counter(
        each.endpoint.split()[0] for each in outcome.transactions if each.end != INDETERMINATE_END_TIME
    )
    parts = [f"{count} at {kind} ports" for kind, count in sorted(completed.items())]
    indeterminate = len(outcome.transactions) - completed.total()
    return f"operations of direct clients: {', '.join([*parts, f'{indeterminate} indeterminate'])}"


def _parse_faults(faults: str, known: Sequence[str]) -> Sequence[str]:
    """Parse a comma-separated list of faults; empty means all. Raises `InputError` for an unknown fault."""
    kinds = [name.strip() for name in faults.split(",") if name.strip()]
    if unknown := [name for name in kinds if name not in known]:
        raise InputError(f"unknown fault {', '.join(unknown)}; choose from {', '.join(known)}")
    return kinds or known


def describe_verdict(verdict: Verdict) -> str:
    """Summarize a verdict in one line."""
    parts = [
        f"{verdict.writes} acknowledged writes, longest gap {verdict.longest_gap_ms:.0f} ms",
        f"{verdict.failures} errors",
        f"{len(verdict.lost)} keys lost an acknowledged write",
    ]
    if verdict.not_linearizable is None and verdict.unexplained:
        parts.append(f"{len(verdict.unexplained)} of them with no fault to explain it")
    if verdict.phantom:
        parts.append(f"{len(verdict.phantom)} keys held values that were never written")
    if verdict.not_linearizable is not None:
        parts.append(f"{len(verdict.not_linearizable)} histories are not linearizable")
    if verdict.unknown:
        parts.append(f"the result for {len(verdict.unknown)} histories is unknown")
    return ", ".join(parts)
