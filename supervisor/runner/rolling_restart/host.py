"""Restarts all processes of a host on this version, one at a time, while clients stay served."""

from collections.abc import Callable
from functools import partial

from pycluster.runtime.lifecycle.release import VERSION
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.diagnostics.versions import check_host_versions, check_upgrade, known_versions
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import own_host_id
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.rolling_restart_lock import replacing_supervisor, rolling_restart_lock
from pycluster.supervisor.monitoring.backfills import wait_for_backfills
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.monitoring.report.redundancy import unreplicated_primaries
from pycluster.supervisor.monitoring.report.report import NodeReport
from pycluster.supervisor.runner.rolling_restart.nodes import restart_one_by_one, wait_until_healthy
from pycluster.supervisor.runner.rolling_restart.replacement import (
    collect_cluster_state,
    replace_supervisor,
    replace_witness,
)
from pycluster.supervisor.wording import join_truncated

Report = Callable[[str], None]


def rolling_restart_host(
    directory: ClusterDirectory, config: ClusterConfig, report_done: Report, report_note: Report
) -> None:
    """Restart this host's supervisor, bus, nodes, proxy and follower, or its witness. Stops at a failure.

    Args:
        directory: The cluster directory on this host.
        config: The cluster config.
        report_done: Receives a message for each completed restart.
        report_note: Receives warnings, and messages about what is being waited for.

    Raises:
        NotRunningError: no supervisor or witness is running.
        SupervisorError: a process does not come back or cannot read this host's files, a node has
            stopped rebuilding its search indexes, or another rolling restart is in progress.
    """
    get_state = partial(collect_cluster_state, directory, config)

    def restart_node(node: NodeReport) -> None:
        # The supervisor would wait too, but cannot show the progress.
        wait_for_backfills(directory, lambda each: each.awaited_by == node.node_id, report_note)
        control.request(
            directory.control_socket, {"t": "Restart", "node": node.node_id, "needs_quorum": True}
        )

    def restart_bus() -> None:
        control.request(directory.control_socket, {"t": "RestartBus"})
        report_done("bus restarted")

    with rolling_restart_lock(directory) as lock:
        check_upgrade(directory, config)
        check_host_versions(known_versions(HostState(directory, config)))
        state = wait_until_healthy(get_state, report_note)
        if config.nodes or adoption.running_supervisor(directory) is not None:
            if unreplicated := unreplicated_primaries(state):
                report_note(
                    f"{join_truncated(unreplicated)}: no replica exists, so the data is unavailable "
                    "during the restart"
                )
            with replacing_supervisor(lock):
                replace_supervisor(directory)
            report_done("supervisor restarted")
            # No lease is renewed while the bus is down, so the nodes' restarts first move the primaries
            # away. A sole voter keeps them instead: it needs no lease, and grants those of the other hosts.
            is_sole_voter = state.cluster_map.voters == (own_host_id(directory),)
            if is_sole_voter:
                restart_bus()
            for each in restart_one_by_one(get_state, restart_node, report_note):
                report_done(f"{each.name} restarted")
            if not is_sole_voter:
                restart_bus()
                wait_until_healthy(get_state, report_note)
            if config.proxy_ports:
                # The proxy comes last, because it hides the nodes' switchovers from its clients.
                control.request(directory.control_socket, {"t": "RestartProxy"})
                report_done("proxy restarted")
            if directory.follower_settings_file.exists():
                # The cache serves without a follower, so its failure does not stop the restart.
                reply = control.request(directory.control_socket, {"t": "ReloadFollower", "restarts": True})
                if reply["has_failed"]:
                    report_note(f"warning: {reply['message']}")
                else:
                    report_done(f"follower restarted: {reply['message']}")
            # The host is ready for a failover only once its nodes have rebuilt their indexes.
            local_ids = {plan.node_id for plan in config.nodes}
            wait_for_backfills(
                directory, lambda each: each.node_id in local_ids and each.backfill.is_rebuild, report_note
            )
        else:
            replace_witness(directory)
            report_done("witness restarted")
    report_done(f"this host runs pycluster {VERSION}")
