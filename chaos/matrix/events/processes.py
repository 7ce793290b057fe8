"""Crashes, suspensions and planned restarts of processes."""

import signal
from collections.abc import Callable, Sequence

from pycluster.chaos import planned_steps
from pycluster.chaos.matrix.deployments import Deployment
from pycluster.chaos.matrix.events.base import NotCarriedOutError, Stage
from pycluster.chaos.matrix.ports import Port
from pycluster.chaos.matrix.processes import PROCESSES
from pycluster.chaos.signals import EXIT_TIMEOUT_MS, paused, stop_processes
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.polling import poll
from pycluster.supervisor.directory.opening import open_cluster

SUSPENSION_S = 3.0
"""Longer than the node timeout."""
PROXY_RESTARTS = 3


def crash(stage: Stage, *, kinds: Sequence[str]) -> None:
    """Kill processes at once. If one is the supervisor, run ``up`` as a service manager would."""
    _stop(stage, kinds, signal.SIGKILL)
    if "supervisor" in kinds:
        stage.deployment.first_host.start()


def terminate(stage: Stage, *, kinds: Sequence[str]) -> None:
    """Stop processes with SIGTERM, as an upgrade does. The supervisor starts them again."""
    _stop(stage, kinds, signal.SIGTERM)


def suspend(stage: Stage, *, kinds: Sequence[str]) -> None:
    """Suspend processes for longer than the node timeout, or until the cluster has killed them."""
    processes = _find(stage, kinds)
    with paused(*processes):
        for _ in poll(SUSPENSION_S):
            if not any(each.is_alive() for each in processes):
                return


def beside_suspended(stage: Stage, *, kind: str, act: Callable[[Stage], None]) -> None:
    """Cause another event while a process is suspended."""
    with paused(*_find(stage, [kind])):
        act(stage)


def restart_nodes(stage: Stage, *, node_ids: Callable[[Deployment], list[str]]) -> None:
    """Restart nodes gracefully, one at a time."""
    for node_id in node_ids(stage.deployment):
        if not (result := planned_steps.restart(stage.deployment.topology, node_id)).is_ok:
            raise NotCarriedOutError(str(result))


def restart_proxy(stage: Stage) -> None:
    """Restart the proxy several times, because a restart takes only a moment."""
    for _ in range(PROXY_RESTARTS):
        stage.run("restart", "proxy")


def rolling_restart(stage: Stage) -> None:
    """Restart the first host's supervisor, fork server, bus, nodes and proxy in turn."""
    stage.run("restart", "--rolling")


def try_rolling_restart(stage: Stage) -> None:
    """Start a rolling restart that may fail with an error, as long as the host recovers."""
    stage.deployment.first_host.run_command("restart", "--rolling")


def change_ports(stage: Stage) -> None:
    """Open and close ports with commands on the first host. Every host restarts its bus and some nodes."""
    deployment = stage.deployment
    spare, (_host, plain) = deployment.spare_port, deployment.address(Port.PLAIN)
    values = {
        "--cache-port": f"{spare}",
        "--memcached-port": f"{spare}={plain}/1",
        "--redis-port": f"{spare},maxmemory=16mb",
    }
    for option, value in values.items():
        for definition, is_open in ((value, True), (f"{spare}=0", False)):
            stage.run("up", "--yes", option, definition)
            for directory in deployment.directories:
                if (spare in open_cluster(directory.path)[1].ports) != is_open:
                    raise NotCarriedOutError(f"{directory.path} has not applied {option} {definition}")


def restart_host(stage: Stage) -> None:
    """Stop the first host gracefully, and start it again."""
    stage.run("down")
    stage.deployment.first_host.start()


def _stop(stage: Stage, kinds: Sequence[str], signum: signal.Signals) -> None:
    if not stop_processes(*_find(stage, kinds), signum=signum):
        raise NotCarriedOutError(f"a process is still running {EXIT_TIMEOUT_MS} ms after {signum.name}")


def _find(stage: Stage, kinds: Sequence[str]) -> list[ProcessIdentity]:
    found = [process for kind in kinds for process in PROCESSES[kind](stage.deployment)]
    if None in found:
        raise NotCarriedOutError(f"a process of the kind {' or '.join(kinds)} is not running")
    return [process for process in found if process is not None]
