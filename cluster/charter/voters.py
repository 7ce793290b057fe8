"""Chooses the voters: one, three or five hosts, depending on the size of the cluster."""

import attrs

from pycluster.cluster.charter.changes import ChangeVoter, SettleVoters
from pycluster.cluster.charter.charter import VOTERS_MAX, ClusterMap, HostId

LOOK_MS = 1_200
SETTLE_MS = 250
"""The time within which a map version is normally committed. `SettleVoters` is proposed again after it."""
PRESENT_MS = 1_000
"""Only a host that has responded within this time can be made a voter."""
ABSENT_MS = 60_000
"""A voter that has not responded for this long is replaced, if another host is available."""


def wanted_count(hosts_count: int) -> int:
    """Return the number of voters for a cluster of `hosts_count` hosts.

    The number is always odd: two or four voters tolerate no more failures than one or three.
    """
    return min(hosts_count - (hosts_count + 1) % 2, VOTERS_MAX)


@attrs.define
class VoterKeeper:
    """Chooses the voters on the coordinator, from the hosts that respond to it."""

    _heard_ms: dict[HostId, int] = attrs.field(factory=dict)
    _look_ms: int = 0
    _settle_ms: int = 0

    def handle_answer(self, host_id: HostId, *, now_ms: int) -> None:
        """Record that a host has responded."""
        self._heard_ms[host_id] = now_ms

    def unheard(self, cluster_map: ClusterMap, *, now_ms: int) -> set[HostId]:
        """Return the hosts that have not responded recently. They may follow another coordinator, or none."""
        return {
            host.host_id
            for host in cluster_map.hosts
            if now_ms - self._heard_ms.get(host.host_id, now_ms - PRESENT_MS - 1) > PRESENT_MS
        }

    def decide(
        self, cluster_map: ClusterMap, host_id: HostId, *, now_ms: int
    ) -> ChangeVoter | SettleVoters | None:
        """Return the next single change towards the desired set of voters, if any.

        Args:
            cluster_map: The committed cluster map.
            host_id: The coordinator, which remains a voter.
            now_ms: The monotonic time.
        """
        voters = cluster_map.voters
        if cluster_map.voters_before != voters and now_ms >= self._settle_ms:
            # Leave the joint quorum at once: until then, a commit may need the vote of a removed or failing
            # host.
            self._settle_ms = now_ms + SETTLE_MS
            return SettleVoters()
        if now_ms < self._look_ms:
            return None
        self._look_ms = now_ms + LOOK_MS
        # For a host that has not responded in this coordinator's term, count the silence from the first
        # check.
        silent_ms = {
            host.host_id: now_ms - self._heard_ms.setdefault(host.host_id, now_ms - PRESENT_MS - 1)
            for host in cluster_map.hosts
        }
        silent_ms[host_id] = 0
        candidates = [
            host.host_id
            for host in cluster_map.hosts
            if host.host_id not in voters and not host.is_out and silent_ms[host.host_id] <= PRESENT_MS
        ]
        # Remove the voter that has been unreachable the longest, and the coordinator last.
        leaving = max(voters, key=lambda voter: (voter != host_id, silent_ms[voter], voter))
        missing = wanted_count(len(cluster_map.hosts)) - len(voters)
        if missing < 0 or (missing == 0 and candidates and silent_ms[leaving] >= ABSENT_MS):
            return ChangeVoter(host_id=leaving, votes=False)
        # Growing from one voter to three passes through two, so start only if the third host is available.
        if missing > 0 and len(candidates) >= missing:
            return ChangeVoter(host_id=candidates[0], votes=True)
        return None
