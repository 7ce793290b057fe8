"""Checks the supervisor, and chooses the remedies for the processes of this host, for `doctor`."""

from pycluster.runtime.processes import ProcessIdentity
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import NotRunningError, SupervisorError
from pycluster.supervisor.links import control
from pycluster.supervisor.links.probe import Target, execute
from pycluster.supervisor.look.findings import Finding
from pycluster.supervisor.look.live_findings import BUS, Answers
from pycluster.supervisor.look.remedies import Remedy, Words, cli_of_node, restart_cluster, start_cluster
from pycluster.supervisor.report.report import NOT_RUN, NodeReport

SUPERVISOR = "supervisor"


def in_processes(directory: ClusterDirectory, config: ClusterConfig, words: Words) -> list[Finding]:
    """Report a missing or hung supervisor, or else the nodes that it has had to restart. Blocks."""
    supervisor = adoption.living_supervisor(directory)
    if supervisor is not None and supervisor.is_suspended():
        return [_of_supervisor("suspended", _resume(SUPERVISOR, supervisor))]
    try:
        report = control.request_report(directory.control_socket)
    except NotRunningError:
        if not config.nodes:
            return []
        problem = "not running, so crashed processes are not restarted"
        remedy = start_cluster(words, "start a supervisor")
        if supervisor is not None:
            problem, remedy = "its control socket refuses connections", _replace(supervisor, words)
        return [_of_supervisor(problem, remedy)]
    except SupervisorError as exc:
        return [_of_supervisor(str(exc), _replace(supervisor, words))]
    return [
        Finding(kind="trouble", where=node.name, problem=node.trouble, remedy=_end_trouble(node, words))
        for node in report.nodes
        if node.trouble
    ]


def revivals(
    directory: ClusterDirectory,
    config: ClusterConfig,
    answers: Answers,
    words: Words,
    supervisor: Remedy | None,
) -> dict[str, Remedy]:
    """Return the remedies for the unresponsive local nodes, by node id, and for `BUS`. Blocks.

    `supervisor` is the remedy for a failed supervisor, or None if the supervisor is healthy.
    """
    found = {}
    for plan in config.nodes:
        if answers.nodes.get(plan.node_id) is not None:
            continue
        node = adoption.living_node(directory, plan)
        if node is None:
            found[plan.node_id] = supervisor or _fix_start(plan.name, words)
        elif node.identity.is_suspended():
            found[plan.node_id] = _resume(plan.name, node.identity)
        else:
            found[plan.node_id] = _unblock(config, plan, words)
    bus = adoption.living_bus(directory)
    if bus is not None and bus.is_suspended():
        found[BUS] = _resume(BUS, bus)
    elif not config.nodes:
        found[BUS] = Remedy(f"stop the witness and start it again with `{words('witness')}`")
    else:
        found[BUS] = supervisor or _fix_start(BUS, words)
    return found


def _of_supervisor(problem: str, remedy: Remedy) -> Finding:
    return Finding(kind=SUPERVISOR, where=SUPERVISOR, problem=problem, remedy=remedy)


def _resume(name: str, process: ProcessIdentity) -> Remedy:
    return Remedy(f"resume {name}", f"kill -CONT {process.pid}")


def _unblock(config: ClusterConfig, plan: NodePlan, words: Words) -> Remedy:
    """Return the remedy for a running but unresponsive node. `restart` refuses a node that is executing a
    script.
    """
    try:
        reply = str(execute(Target.to(config, plan), [("PING",)])[0])
    except OSError as exc:
        reply = str(exc)
    if "BUSY" not in reply:
        action = f"wait if {plan.name} is loading data or running a slow command; otherwise restart it"
        return Remedy(action, words(f"restart {plan.name}"), needs_supervisor=True)
    force = words(f"restart --force {plan.name}")
    return Remedy(
        f"abort the running script (if it has already written, use `{force}`, which loses "
        "unreplicated writes)",
        f"{cli_of_node(config, plan)} {'function' if 'FUNCTION KILL' in reply else 'script'} kill",
    )


def _replace(supervisor: ProcessIdentity | None, words: Words) -> Remedy:
    if supervisor is None:
        return restart_cluster(words)
    kill = Remedy("kill the supervisor", f"kill -KILL {supervisor.pid}")
    return start_cluster(words, "start a new one, which adopts the running nodes").after(kill)


def _fix_start(name: str, words: Words) -> Remedy:
    return Remedy(
        f"fix the error that `{words(f'logs {name}')}` shows; the supervisor keeps restarting {name}"
    )


def _end_trouble(node: NodeReport, words: Words) -> Remedy:
    if node.trouble.startswith(NOT_RUN):
        action = "install the primary's release on this host, then restart its processes"
        return Remedy(action, words("restart --rolling"))
    return Remedy(
        f"fix the error that `{words(f'logs {node.name}')}` shows, or after an out-of-memory kill lower "
        "--maxmemory or --cache; this finding clears once the node has run for ten minutes"
    )
