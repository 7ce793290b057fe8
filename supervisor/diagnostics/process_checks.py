"""Checks the supervisor and the proxy, and chooses the remedies for this host's processes, for `doctor`."""

from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.connections.probe import Target, execute
from pycluster.supervisor.diagnostics.context import BUS_NAME, CheckContext
from pycluster.supervisor.diagnostics.findings import Finding
from pycluster.supervisor.diagnostics.remedies import (
    CommandFormatter,
    Remedy,
    redis_cli_for_node,
    restart_cluster_remedy,
    restart_witness_remedy,
    start_cluster_remedy,
)
from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.errors import NotRunningError, SupervisorError
from pycluster.supervisor.report.report import FAILED_COMMANDS_PREFIX, NodeReport
from pycluster.supervisor.state.host import HostState
from pycluster.supervisor.wording import join_with_and

SUPERVISOR_NAME = "supervisor"
PROXY_NAME = "proxy"


def check_processes(host: HostState, format_cmd: CommandFormatter) -> list[Finding]:
    """Report a missing or hung supervisor, or else the nodes that have crashed or rejected settings.
    Blocks.
    """
    supervisor = host.supervisor
    if supervisor is not None and supervisor.is_suspended():
        return [_supervisor_finding("suspended", _resume_remedy(SUPERVISOR_NAME, supervisor))]
    try:
        report = host.query_supervisor()
    except NotRunningError:
        if not host.config.nodes:
            return []
        problem = "not running, so crashed processes are not restarted"
        remedy = start_cluster_remedy(format_cmd, "start a supervisor")
        if supervisor is not None:
            problem, remedy = (
                "its control socket refuses connections",
                _replace_supervisor_remedy(supervisor, format_cmd),
            )
        return [_supervisor_finding(problem, remedy)]
    except SupervisorError as exc:
        return [_supervisor_finding(str(exc), _replace_supervisor_remedy(supervisor, format_cmd))]
    findings = [
        Finding(
            kind="trouble", where=node.name, problem=node.trouble, remedy=_node_error_remedy(node, format_cmd)
        )
        for node in report.nodes
        if node.trouble
    ]
    for node in report.nodes:
        if node.settings_problem:
            action = "fix the cause and repeat the change, or restart the node"
            remedy = Remedy(action, format_cmd(f"restart {node.name}"), needs_supervisor=True)
            findings.append(
                Finding(
                    kind="rejected-setting", where=node.name, problem=node.settings_problem, remedy=remedy
                )
            )
    if problem := report.description_problem:
        remedy = Remedy("fix the cause; the supervisor then catches up")
        findings.append(Finding(kind="description", where="this host", problem=problem, remedy=remedy))
    if report.password_problem:
        action = (
            "once the cluster is healthy, put the intended password into the start command's file and run "
            f"`{format_cmd('up --requirepass-file FILE')}`; for other users, pass --user or --config instead"
        )
        findings.append(
            Finding(
                kind="password", where="this host", problem=report.password_problem, remedy=Remedy(action)
            )
        )
    return findings


def check_proxy(host: HostState, format_cmd: CommandFormatter, supervisor: Remedy | None) -> list[Finding]:
    """Report the proxy ports that are not served. `supervisor` is as for `recovery_remedies`. Blocks."""
    if not (ports := host.unserved_proxy_ports):
        return []
    if host.proxy is None:
        state, remedy = "not running", supervisor or _startup_failure_remedy(PROXY_NAME, format_cmd)
    elif host.proxy.is_suspended():
        state, remedy = "suspended", _resume_remedy(PROXY_NAME, host.proxy)
    else:
        action = f"fix any error that `{format_cmd('logs proxy')}` shows, then restart the proxy"
        state, remedy = "not serving", Remedy(action, format_cmd("restart proxy"), needs_supervisor=True)
    problem = f"{state}, so clients of port {join_with_and([*map(str, ports)])} get no replies"
    return [Finding(kind=PROXY_NAME, where=PROXY_NAME, problem=problem, remedy=remedy)]


def recovery_remedies(host: HostState, cluster: CheckContext, supervisor: Remedy | None) -> dict[str, Remedy]:
    """Return the remedies for the unresponsive local nodes, by node id, and for `BUS_NAME`. Blocks.

    `supervisor` is the remedy for a failed supervisor, or None if the supervisor is healthy.
    """
    config, format_cmd, bus, found = host.config, cluster.format_cmd, host.bus, {}
    for plan in config.nodes:
        if plan.node_id in cluster.replies:
            continue
        node = host.nodes.get(plan.node_id)
        if node is None:
            found[plan.node_id] = supervisor or _startup_failure_remedy(plan.name, format_cmd)
        elif node.identity.is_suspended():
            found[plan.node_id] = _resume_remedy(plan.name, node.identity)
        else:
            found[plan.node_id] = _hung_node_remedy(config, plan, format_cmd)
    if bus is not None and bus.is_suspended():
        found[BUS_NAME] = _resume_remedy(BUS_NAME, bus)
    elif not config.nodes:
        found[BUS_NAME] = restart_witness_remedy(format_cmd)
    else:
        found[BUS_NAME] = supervisor or _startup_failure_remedy(BUS_NAME, format_cmd)
    return found


def _supervisor_finding(problem: str, remedy: Remedy) -> Finding:
    return Finding(kind=SUPERVISOR_NAME, where=SUPERVISOR_NAME, problem=problem, remedy=remedy)


def _resume_remedy(name: str, process: ProcessIdentity) -> Remedy:
    return Remedy(f"resume {name}", f"kill -CONT {process.pid}")


def _hung_node_remedy(config: ClusterConfig, plan: NodePlan, format_cmd: CommandFormatter) -> Remedy:
    """Return the remedy for a running but unresponsive node. `restart` refuses a node that is executing a
    script.
    """
    try:
        reply = str(execute(Target.for_local_node(config, plan), [("PING",)])[0])
    except OSError as exc:
        reply = str(exc)
    if "BUSY" not in reply:
        action = f"wait if {plan.name} is loading data or running a slow command; otherwise restart it"
        return Remedy(action, format_cmd(f"restart {plan.name}"), needs_supervisor=True)
    force = format_cmd(f"restart --force {plan.name}")
    return Remedy(
        f"abort the running script (if it has already written, use `{force}`, which loses "
        "unreplicated writes)",
        f"{redis_cli_for_node(config, plan)} {'function' if 'FUNCTION KILL' in reply else 'script'} kill",
    )


def _replace_supervisor_remedy(supervisor: ProcessIdentity | None, format_cmd: CommandFormatter) -> Remedy:
    if supervisor is None:
        # `down` cannot stop a hung supervisor without its pid either.
        kill = Remedy("find and kill the supervisor, which may run in another PID namespace")
    else:
        kill = Remedy("kill the supervisor", f"kill -KILL {supervisor.pid}")
    return start_cluster_remedy(format_cmd, "start a new one, which adopts the running nodes").preceded_by(
        kill
    )


def _startup_failure_remedy(name: str, format_cmd: CommandFormatter) -> Remedy:
    return Remedy(
        f"fix the error that `{format_cmd(f'logs {name}')}` or `{format_cmd('logs supervisor')}` shows; the "
        f"supervisor keeps restarting {name}"
    )


def _node_error_remedy(node: NodeReport, format_cmd: CommandFormatter) -> Remedy:
    if node.trouble.startswith(FAILED_COMMANDS_PREFIX):
        logs = format_cmd(f"logs {node.name}")
        install = Remedy(f"check `{logs}`, install the primary's release on this host if it is newer")
        # A rolling restart would wait for this replica to be in sync.
        if node.role == "replica" and node.link != "up":
            return restart_cluster_remedy(format_cmd).preceded_by(install)
        return Remedy("restart its processes", format_cmd("restart --rolling")).preceded_by(install)
    return Remedy(
        f"fix the error that `{format_cmd(f'logs {node.name}')}` shows, or after an out-of-memory kill lower "
        "--maxmemory or --cache; this finding clears once the node has run for ten minutes, or after "
        f"`{format_cmd(f'restart {node.name}')}`"
    )
