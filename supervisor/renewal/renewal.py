"""Restarts all processes of a host on this version, one at a time, while clients stay served."""

from collections.abc import Callable

from pycluster.runtime.release import VERSION
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.renewal_turn import rolling_restart_lock
from pycluster.supervisor.links import control
from pycluster.supervisor.look.versions import check_successor
from pycluster.supervisor.renewal.replacement import look_around, replace_supervisor, replace_witness
from pycluster.supervisor.renewal.rolling import restart_one_by_one, wait_until_whole
from pycluster.supervisor.report.wholeness import lone_primaries
from pycluster.supervisor.wording import few

Say = Callable[[str], None]


def renew_host(directory: ClusterDirectory, config: ClusterConfig, done: Say, note: Say) -> None:
    """Restart this host's supervisor, bus and nodes, or its witness. Stops at the first failure.

    Args:
        directory: The cluster directory on this host.
        config: The cluster config.
        done: Receives a message for each completed restart.
        note: Receives warnings, and messages about what is being waited for.

    Raises:
        NotRunningError: no supervisor or witness is running.
        SupervisorError: a process does not come back or cannot read this host's files, or another rolling
            restart is in progress.
    """
    with rolling_restart_lock(directory) as turn:
        check_successor(directory, config)
        seen = wait_until_whole(lambda: look_around(directory, config), note)
        if config.nodes or adoption.living_supervisor(directory) is not None:
            if alone := lone_primaries(seen):
                note(f"{few(alone)}: no replica exists, so the data is unavailable during the restart")
            with turn.replacing_supervisor():
                replace_supervisor(directory)
            done("supervisor restarted")
            control.request(directory.control_socket, {"t": "RestartBus"})
            done("bus restarted")
            for each in restart_one_by_one(
                lambda: look_around(directory, config),
                lambda each: restart_node(directory, each.node_id),
                note,
            ):
                done(f"{each.name} restarted")
        else:
            replace_witness(directory)
            done("witness restarted")
    done(f"this host runs pycluster {VERSION}")


def restart_node(directory: ClusterDirectory, node_id: str) -> None:
    """Restart a node gracefully and wait until it serves. Raises like `control.request`."""
    control.request(directory.control_socket, {"t": "Restart", "node": node_id})
