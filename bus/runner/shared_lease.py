"""Publishes the host's lease to its nodes, along with the error message for clients once it expires."""

import logging
from datetime import UTC, datetime
from pathlib import Path

from pycluster.cluster.controller.deposed import DeposedPrimaries
from pycluster.cluster.host import Host
from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.messages.constants import RECOVERY_ADVICE_START
from pycluster.shared_state.lease_location import restore_page
from pycluster.shared_state.lease_page import PAGE_FILE_NAME, LeasePage

log = logging.getLogger(__name__)

REGAINED_LEASE_DELAY_MS = 100
"""How long to withhold a lease that was regained after expiry. The delay lets nodes first learn of changes
that were committed without this host.
"""


class SharedLease:
    """Keeps the shared-memory lease page in sync with the state machine."""

    def __init__(self, page: LeasePage, *, node_timeout_ms: int) -> None:
        self._node_timeout_ms = node_timeout_ms
        self._expired_at_ms: int | None = None
        self._page = page
        self._until_ms: int | None = 0
        self._regained_ms: int | None = None
        """The time at which a regained lease was first seen. Applies while that lease is withheld from the
        nodes.
        """
        self._deposed = DeposedPrimaries()
        self._message_inputs: tuple[ClusterMap, bool, str] | None = None
        self.withheld_reason = ""
        """If not empty, the nodes get no lease, and clients receive this message."""

    def is_published_in(self, directory: Path) -> bool:
        """Return whether nodes that open the lease file in `directory` get this lease."""
        return self._page.is_at(directory / PAGE_FILE_NAME)

    def restore_page(self) -> bool:
        """Recreate the page if it was deleted from shared memory. If so, return True: the nodes must map it.

        Raises:
            OSError: the page cannot be created.
        """
        if (restored := restore_page(self._page)) is not None:
            self._page = restored
        return restored is not None

    def update(self, host: Host, *, now_ms: int, unix_ms: int) -> None:
        """Write any changes to the page. Must be called before sending messages that depend on them."""
        until_ms = 0 if self.withheld_reason else host.lease_until_ms
        self._report_expiry(now_ms)
        has_deposed = self._deposed.has_any(host) and bool(until_ms)
        if until_ms != self._until_ms and not has_deposed and self._may_publish(until_ms, now_ms):
            self._until_ms = until_ms
            self._page.write(until_ms)
            self._report_renewal(now_ms)
        is_expired = until_ms is not None and now_ms >= until_ms
        message_inputs = (host.cluster_map, is_expired, self.withheld_reason)
        if (
            self._message_inputs is None
            or message_inputs[0] is not self._message_inputs[0]
            or message_inputs[1:] != self._message_inputs[1:]
        ):
            self._message_inputs = message_inputs
            is_member = host.host_id in host.cluster_map.hosts_by_id
            self._page.set_wait(self._node_timeout_ms if is_member else 0)
            # Of two hosts, only one votes. Its loss would otherwise stop the reads on both.
            others = len(host.cluster_map.hosts_by_id) - 1
            self._page.set_coverage(reads=not is_member or others > 1, messages=not is_member or others > 0)
            self._page.set_error_message(
                self.withheld_reason
                or lease_expired_message(host.cluster_map, host.host_id, unix_ms if is_expired else None)
            )

    def _report_expiry(self, now_ms: int) -> None:
        if self._expired_at_ms is None and self._until_ms and now_ms >= self._until_ms:
            self._expired_at_ms = self._until_ms
            self._page.record_expiry()
            log.warning("the write lease has expired; writes wait up to %d ms", self._node_timeout_ms)

    def _report_renewal(self, now_ms: int) -> None:
        if self._expired_at_ms is not None and now_ms < self._page.expires_at_ms:
            log.info("the write lease was renewed %d ms after its expiry", now_ms - self._expired_at_ms)
            self._expired_at_ms = None

    def _may_publish(self, until_ms: int | None, now_ms: int) -> bool:
        """Return whether the lease may be published. After an expiry, other nodes may have been promoted in
        the meantime.
        """
        if until_ms is None or until_ms <= now_ms or now_ms < self._page.expires_at_ms:
            self._regained_ms = None
            return True
        if self._regained_ms is None:
            self._regained_ms = now_ms
        return now_ms >= self._regained_ms + REGAINED_LEASE_DELAY_MS


def lease_expired_message(cluster_map: ClusterMap, host_id: HostId, since_unix_ms: int | None) -> str:
    """Return the error message for writes after the host's lease has expired, including how to recover.

    Args:
        cluster_map: The cluster map, which lists the voters.
        host_id: This host's id.
        since_unix_ms: When the expiry was detected, or None if it has not been detected yet.
    """
    if host_id not in cluster_map.hosts_by_id:
        return "This host is no longer part of the cluster. To rejoin, delete its directory first"
    since = ""
    if since_unix_ms is not None:
        since = f" since {datetime.fromtimestamp(since_unix_ms // 1_000, UTC):%H:%M:%S} UTC"
    others = [cluster_map.hosts_by_id[voter] for voter in cluster_map.voters if voter != host_id]
    names = ", ".join(host.display_name for host in others)
    if len(cluster_map.voters) == 1:
        cause = f"this host cannot reach host {names}, the only voter"
    else:
        count = len(cluster_map.voters)
        cause = f"this host reaches fewer than {count // 2 + 1} of the {count} voting hosts"
        cause += f" (the others are {names})" if host_id in cluster_map.voters else f" ({names})"
    if len(others) == 1:
        recovery = f"`pycluster recover --lost {others[0].host_id:.8}`"
    else:
        recovery = "`pycluster recover` with one `--lost HOST` for each lost host"
    return (
        f"The cluster is down{since}: {cause}. Writes resume once the quorum is reachable. If the hosts have "
        "new addresses, start this one with --join and the new HOST:BUSPORT of another. "
        f"{RECOVERY_ADVICE_START}, run {recovery}"
    )
