"""Stops a cluster that was founded by mistake, on a host that another cluster still counts as a member.

A host that has lost its disk has also lost the secret, so it cannot authenticate its former peers. Their
connections therefore stop writes only while the new cluster is on *probation*: until a second host joins, an
operator confirms the cluster, or the bus has run for `PROBATION_S`. Later they only cause a warning.
"""

import logging
from pathlib import Path

import trio

from pycluster.bus.peers.links import RECONNECT_DELAY_MAX_MS
from pycluster.bus.runner.runner import HostRunner
from pycluster.runtime.limited_log import LimitedLog
from pycluster.shared_state.join_files import end_probation, read_probation, write_probation

log = logging.getLogger(__name__)

PROBATION_S = 600.0
FIRST_WRITE_DELAY_S = RECONNECT_DELAY_MAX_MS / 1_000 + 0.1
"""A new cluster refuses writes until each running former peer has had time to reconnect."""
POLL_INTERVAL_S = 0.5
CLAIM_EXPIRY_S = 5.0
"""How long another cluster's connection attempt is reported. Hosts retry at least once a second."""
STARTING_MESSAGE = "The cluster is starting"
JOIN_REFUSAL = "the host at --join has founded a second cluster; run `pycluster doctor` there"


def second_cluster_message(claimant: str) -> str:
    """Return the error for clients and operators of a new cluster that `claimant` has connected to."""
    return (
        f"This host has founded a second cluster and refuses writes: {claimant} expects one of its hosts at "
        "this address. If this host has lost its disk, follow the advice of `pycluster doctor` on a host of "
        "that cluster. If the new cluster is intended, run `pycluster up --separate-cluster`"
    )


class Probation:
    """Tracks the connections from other clusters, and withholds the lease of a new cluster after one."""

    def __init__(self, directory: Path, runner: HostRunner) -> None:
        self._directory = directory
        self._runner = runner
        self._recorded = read_probation(directory)
        """The other cluster whose connection has stopped writes. Empty if there is none, and None once this
        cluster is established.
        """
        self._is_starting = self._recorded is not None and runner.host.incarnation == 1
        self._last_claim = "", 0.0
        self._limited_log = LimitedLog(log, interval_ms=60_000)
        self._update_lease()

    @property
    def problem(self) -> str:
        """Why this cluster refuses writes and joins; empty if it does not."""
        return second_cluster_message(self._recorded) if self._recorded else ""

    @property
    def claimant(self) -> str:
        """The other cluster that is currently connecting to this host; empty if there is none."""
        claimant, at_s = self._last_claim
        return claimant if trio.current_time() < at_s + CLAIM_EXPIRY_S else ""

    def handle_claim(self, cluster_id: str, source: str) -> None:
        """Handle an unauthenticated connection from the bus of another cluster at the IP address `source`."""
        claimant = f"cluster {cluster_id:.8} (connecting from {source})"
        self._last_claim = claimant, trio.current_time()
        try:
            if self._recorded == "" and not self._is_established():
                self._recorded = claimant
                self._publish()
                # Blocking is harmless here: it happens once, in a cluster that has just stopped serving.
                write_probation(self._directory, claimant)
        except OSError as exc:
            log.error("cannot record the connection from %s: %s", claimant, exc)
        self._limited_log.warning(
            "%s", self.problem or f"{claimant} expects one of its hosts at this address"
        )

    async def run(self) -> None:
        """Return once the cluster is established. The bus port must be listening."""
        if self._recorded is None:
            return
        end_s = trio.current_time() + PROBATION_S
        await trio.sleep(FIRST_WRITE_DELAY_S)
        self._is_starting = False
        self._publish()
        while True:
            try:
                if self._is_established() or (not self._recorded and trio.current_time() >= end_s):
                    await trio.to_thread.run_sync(end_probation, self._directory)
                    break
            except OSError as exc:
                self._limited_log.warning("cannot end the new cluster's probation: %s", exc)
            await trio.sleep(POLL_INTERVAL_S)
        self._recorded = None
        self._publish()

    def _is_established(self) -> bool:
        return len(self._runner.host.cluster_map.hosts) > 1 or read_probation(self._directory) is None

    def _publish(self) -> None:
        with self._runner.handling_events():
            self._update_lease()

    def _update_lease(self) -> None:
        assert self._runner.lease is not None, "a host with a bus port has a lease page"
        self._runner.lease.withheld_reason = self.problem or (STARTING_MESSAGE if self._is_starting else "")
