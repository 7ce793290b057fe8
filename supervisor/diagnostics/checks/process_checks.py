"""Checks this host's processes: the supervisor, the bus, the nodes and the proxy."""

import signal
from collections.abc import Iterable, Iterator

import attrs

from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.polling import poll
from pycluster.supervisor.configuration.cluster_config import NodePlan
from pycluster.supervisor.diagnostics.checks.context import ISOLATION, CheckContext
from pycluster.supervisor.diagnostics.checks.delay_checks import delay_of
from pycluster.supervisor.diagnostics.checks.proxy_checks import proxy_bug_remedy
from pycluster.supervisor.diagnostics.checks.remedies import (
    CommandFormatter,
    redis_cli_for_node,
    restart_cluster_remedy,
    restart_node_remedy,
    start_cluster_remedy,
)
from pycluster.supervisor.errors import NotRunningError
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.monitoring.report.report import ClusterReport
from pycluster.supervisor.processes.process import describe_exit_status
from pycluster.supervisor.wording import join_with_and

RECONNECT_TIMEOUT_S = 2.0
"""How long a node may take to connect to a restarted bus."""

_STALLED_START_REMEDY = Remedy(
    "fix the disk of the cluster directory; the process writes its pid record, log and sockets there, and "
    "starts as soon as the disk responds"
)


def check_supervisor(host: HostState) -> Iterator[Finding]:
    """Report a missing or hung supervisor, or else the changes that it could not apply. Blocks."""
    report, process = host.report, host.supervisor
    if isinstance(report, ClusterReport):
        if problem := report.description_problem:
            remedy = Remedy("fix the cause; the supervisor then catches up, but repeat a refused `up`")
            yield Finding("description", "this host", problem, remedy)
        if problem := report.password_problem:
            remedy = Remedy(
                "once the cluster is healthy, put the intended password into the start command's file and "
                f"run `{host.format_cmd('up --requirepass-file FILE')}`; for other users, pass --user or "
                "--config"
            )
            yield Finding("password", "this host", problem, remedy)
    elif host.config.nodes or not isinstance(report, NotRunningError):
        problem, remedy = str(report), _replace_supervisor_remedy(process, host.format_cmd)
        if process and process.is_suspended():
            remedy = _resume_remedy("supervisor", process)
        elif process and isinstance(report, NotRunningError):
            problem = "its control socket refuses connections"
        elif isinstance(report, NotRunningError):
            problem = "not running, so crashed processes are not restarted"
            remedy = start_cluster_remedy(host.format_cmd, "start a supervisor")
        yield Finding("supervisor", "supervisor", problem, remedy, explains=("supervisor",))


def check_exits(cluster: CheckContext, report: ClusterReport) -> Iterator[Finding]:
    """Report the recent crashes and kills in the supervisor's `report`."""
    format_cmd = cluster.format_cmd
    for node in report.nodes:
        if node.has_crashed:
            remedy = Remedy(
                f"fix the error that `{format_cmd(f'logs {node.name}')}` shows, or after an out-of-memory "
                "kill lower --maxmemory or --cache; this finding clears once the node has run for ten "
                f"minutes, or after `{format_cmd(f'restart {node.name}')}`"
            )
            yield Finding("trouble", node.name, node.trouble, remedy, explains=(f"exit of {node.node_id}",))
    for name, status in report.recent_exits.items():
        if status == -signal.SIGKILL:
            problem = "was killed by SIGKILL in the last ten minutes; the sender is unknown"
            remedy = Remedy(f"unless a user sent it, check `{format_cmd('logs')}` and the kernel log")
            yield Finding("killed", name, problem, remedy, is_note=True)
        elif name == "proxy":
            problem = f"crashed in the last ten minutes ({describe_exit_status(status)}) and lost all clients"
            affects = _clients_of([each.number for each in cluster.config.proxy_ports])
            yield Finding("proxy-crash", name, problem, proxy_bug_remedy(format_cmd), affects)


def check_processes(host: HostState, cluster: CheckContext, supervisor: Remedy | None) -> Iterator[Finding]:
    """Check the bus, the nodes and the proxy. `supervisor` is the remedy for a failed supervisor. Blocks."""
    format_cmd = cluster.format_cmd

    def examine(name: str, process: ProcessIdentity | None, if_hung: Remedy | None) -> tuple[str, Remedy]:
        if process and process.is_suspended():
            return "suspended", _resume_remedy(name, process)
        if isinstance(host.report, ClusterReport) and name in host.report.stalled_starts:
            return "its start waits for the disk", _STALLED_START_REMEDY
        remedy = (if_hung if process else None) or supervisor or _startup_failure_remedy(name, format_cmd)
        return "not serving" if process else "not running", remedy

    if cluster.bus is None:
        state, remedy = examine(
            "bus", host.bus, None if host.config.nodes else restart_cluster_remedy(host.config, format_cmd)
        )
        problem = f"not responding ({state})"
        yield Finding("silent", "bus", problem, remedy, "failovers", explains=(ISOLATION,))
    for plan in host.config.active_nodes:
        if (reply := cluster.replies.get(key := plan.node_id)) is None and cluster.view.get(key):
            process = host.nodes[key].identity if key in host.nodes else None
            state, remedy = examine(plan.name, process, _hung_node_remedy(cluster, plan))
            problem = (
                f"not responding ({cluster.errors.get(key, state) if state == 'not serving' else state})"
            )
            silent = Finding("silent", plan.name, problem, remedy, cluster.impact(key), explains=(key,))
            causes = {"not serving": (delay_of(key),), "not running": (f"exit of {key}",)}
            yield attrs.evolve(silent, symptom_of=causes.get(state, ()))
        elif reply and reply.problems.commands:
            remedy = _failed_commands_remedy(cluster, plan.name, reply.link)
            yield Finding("trouble", plan.name, reply.problems.commands, remedy, cluster.impact(key))
    for key in _unlinked_nodes(host, cluster):
        problem = "has lost its bus, so its cluster map is outdated and it can route to the wrong primary"
        remedy = restart_node_remedy(name := cluster.names[key], format_cmd)
        yield Finding("bus-link", name, problem, remedy, cluster.impact(key), explains=(key,))
    if ports := host.unserved_proxy_ports:
        action = f"fix any error that `{format_cmd('logs proxy')}` shows, then restart the proxy"
        state, remedy = examine(
            "proxy", host.proxy, Remedy(action, format_cmd("restart proxy"), needs_supervisor=True)
        )
        problem = f"{state}, so {_clients_of(ports)} get no replies"
        yield Finding("proxy", "proxy", problem, remedy, _clients_of(ports))


def _clients_of(ports: Iterable[int]) -> str:
    return f"clients of port {join_with_and([*map(str, ports)])}"


def _unlinked_nodes(host: HostState, cluster: CheckContext) -> list[str]:
    """Return the ids of the responsive local nodes that stay disconnected from a running bus."""
    ids = [plan.node_id for plan, reply in cluster.local_replies if not reply.is_loading]
    for _ in poll(RECONNECT_TIMEOUT_S, RECONNECT_TIMEOUT_S / 20):
        if not (ids := [each for each in ids if host.bus_status and each in host.bus_status.unlinked]):
            break
        host = HostState(host.directory, host.config)
    return ids


def _resume_remedy(name: str, process: ProcessIdentity) -> Remedy:
    return Remedy(f"resume {name}", f"kill -CONT {process.pid}")


def _hung_node_remedy(cluster: CheckContext, plan: NodePlan) -> Remedy:
    """Return the remedy for a running but unresponsive node. `restart` refuses a node in a script."""
    config, format_cmd, reply = cluster.config, cluster.format_cmd, cluster.errors.get(plan.node_id, "")
    if "BUSY" not in reply:
        action = (
            f"wait if {plan.name} is loading data, running a slow command or paused by CLIENT PAUSE ALL; "
            "otherwise restart it"
        )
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


def _failed_commands_remedy(cluster: CheckContext, name: str, link: str | None) -> Remedy:
    logs = cluster.format_cmd(f"logs {name}")
    install = Remedy(f"check `{logs}`, install the primary's release on this host if it is newer")
    # A rolling restart would wait for this replica to be in sync.
    if link not in (None, "up"):
        return restart_cluster_remedy(cluster.config, cluster.format_cmd).preceded_by(install)
    return Remedy("restart its processes", cluster.format_cmd("restart --rolling")).preceded_by(install)
