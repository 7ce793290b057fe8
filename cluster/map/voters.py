"""Chooses the voters: one, three or five hosts, depending on the size of the cluster.

The voters are spread evenly over the zones, so that a quorum survives the loss of any one zone if the hosts
allow it.
"""

from collections import Counter

import attrs

from pycluster.cluster.map.changes import ChangeVoter, LeaveJointQuorum
from pycluster.cluster.map.cluster_map import VOTERS_MAX, ClusterMap, HostId

CHECK_INTERVAL_MS = 1_200
JOINT_QUORUM_RETRY_MS = 250
"""The time within which a map version is normally committed. `LeaveJointQuorum` is proposed again after this
time.
"""
RESPONSIVE_WINDOW_MS = 1_000
"""Only a host that has responded within this time can be made a voter."""
VOTER_REPLACE_TIMEOUT_MS = 60_000
"""A voter that has not responded for this long is replaced, if another host is available."""
ZONES_MIN = 3
"""The number of zones needed for a quorum that survives the loss of any one of them."""


def desired_voter_count(hosts_count: int) -> int:
    """Return the number of voters for a cluster of `hosts_count` hosts.

    The number is always odd: two or four voters tolerate no more failures than one or three.
    """
    return min(hosts_count - (hosts_count + 1) % 2, VOTERS_MAX)


def zone_aware_voter_count(cluster_map: ClusterMap) -> int:
    """Return the number of voters for a cluster: three instead of five if only three can be placed so that
    no zone has a majority.
    """
    count = desired_voter_count(len(cluster_map.hosts))
    zones = Counter(host.zone for host in cluster_map.hosts)
    placeable = sum(min(hosts_count, count // 2) for hosts_count in zones.values())
    return ZONES_MIN if len(zones) >= ZONES_MIN and placeable < count else count


@attrs.define
class VoterSelector:
    """Chooses the voters on the coordinator, from the hosts that respond to it."""

    _last_contact_ms: dict[HostId, int] = attrs.field(factory=dict)
    _stale: set[HostId] = attrs.field(factory=set)
    _next_check_ms: int = 0
    _next_leave_joint_ms: int = 0

    def record_contact(self, host_id: HostId, *, now_ms: int) -> None:
        """Record that a host has responded."""
        self._last_contact_ms[host_id] = now_ms

    def record_staleness(self, host_id: HostId, *, is_stale: bool) -> None:
        """Record whether a host has stopped voting because its state file is stale."""
        if is_stale:
            self._stale.add(host_id)
        else:
            self._stale.discard(host_id)

    def unresponsive_hosts(self, cluster_map: ClusterMap, *, now_ms: int) -> set[HostId]:
        """Return the hosts that have not responded recently. They may follow another coordinator, or none."""
        return {
            host.host_id
            for host in cluster_map.hosts
            if now_ms - self._last_contact_ms.get(host.host_id, now_ms - RESPONSIVE_WINDOW_MS - 1)
            > RESPONSIVE_WINDOW_MS
        }

    def decide(
        self, cluster_map: ClusterMap, host_id: HostId, *, now_ms: int
    ) -> ChangeVoter | LeaveJointQuorum | None:
        """Return the next single change towards the desired set of voters, if any.

        Args:
            cluster_map: The committed cluster map.
            host_id: The coordinator, which remains a voter.
            now_ms: The monotonic time.
        """
        voters = cluster_map.voters
        if cluster_map.previous_voters != voters and now_ms >= self._next_leave_joint_ms:
            # Leave the joint quorum at once: until then, a commit may need the vote of a removed or failing
            # host.
            self._next_leave_joint_ms = now_ms + JOINT_QUORUM_RETRY_MS
            return LeaveJointQuorum()
        if now_ms < self._next_check_ms:
            return None
        self._next_check_ms = now_ms + CHECK_INTERVAL_MS
        # For a host that has not responded in this coordinator's term, count the silence from the first
        # check.
        silent_ms = {
            host.host_id: now_ms
            - self._last_contact_ms.setdefault(host.host_id, now_ms - RESPONSIVE_WINDOW_MS - 1)
            for host in cluster_map.hosts
        }
        silent_ms[host_id] = 0
        # A stale voter votes again once it has been removed, and a later check has added it again.
        self._stale.intersection_update(voters)
        working = {voter for voter in voters if silent_ms[voter] <= RESPONSIVE_WINDOW_MS} - self._stale
        if self._stale and cluster_map.has_quorum(working):
            return ChangeVoter(host_id=min(self._stale), is_voter=False)
        candidates = [
            host.host_id
            for host in cluster_map.hosts
            if host.host_id not in voters
            and not host.is_fenced
            and silent_ms[host.host_id] <= RESPONSIVE_WINDOW_MS
        ]
        zones = {host.host_id: host.zone for host in cluster_map.hosts}
        voters_per_zone = Counter(zones[voter] for voter in voters)
        candidates.sort(key=lambda candidate: voters_per_zone[zones[candidate]])
        # Remove the voter that has been unreachable the longest, or else one from the zone with the most
        # voters. The coordinator is removed last.
        leaving = max(
            voters,
            key=lambda voter: (
                voter != host_id,
                max(silent_ms[voter], RESPONSIVE_WINDOW_MS),
                voters_per_zone[zones[voter]],
                silent_ms[voter],
                voter,
            ),
        )
        missing = zone_aware_voter_count(cluster_map) - len(voters)
        if missing < 0 or (missing == 0 and candidates and silent_ms[leaving] >= VOTER_REPLACE_TIMEOUT_MS):
            return ChangeVoter(host_id=leaving, is_voter=False)
        # Growing from one voter to three passes through two voters, so start only if the third host is
        # available.
        if missing > 0 and len(candidates) >= missing:
            return ChangeVoter(host_id=candidates[0], is_voter=True)
        # A change of voters restarts the failure detector's timeouts, so it must not precede a fence.
        is_calm = len(working) == len(voters) and all(
            host.is_fenced or silent_ms[host.host_id] <= RESPONSIVE_WINDOW_MS for host in cluster_map.hosts
        )
        if missing or not candidates or not is_calm:
            return None
        if voters_per_zone[zones[leaving]] <= voters_per_zone[zones[candidates[0]]] + 1:
            return None
        # Move a voter to another zone; the next check restores the count. Add first if the limit allows it,
        # because two voters tolerate no failure.
        if len(voters) < VOTERS_MAX:
            return ChangeVoter(host_id=candidates[0], is_voter=True)
        return ChangeVoter(host_id=leaving, is_voter=False)
