"""Checks that the voters can commit before a planned step pauses a primary.

Only a commit ends such a pause, so a pause that starts while a quorum's disks stall lasts as long as the
stall. An idle disk reveals its stall only when it is written to, so the check is a commit of an unchanged
map.
"""

import attrs

from pycluster.cluster.map.changes import Change, ProbeQuorum

RECENT_COMMIT_MS = 250
"""A commit within this time makes a probe unnecessary."""
SLOW_QUORUM_ERROR = "the voters cannot save the cluster map; check their disks with `status`"


@attrs.define
class QuorumProbe:
    """Tracks the time of the last commit, and proposes at most one probe per map version."""

    _version: int = 0
    _now_ms: int = 0
    _committed_ms: int = 0
    _is_wanted: bool = False
    _is_proposed: bool = False

    def observe(self, version: int, *, now_ms: int) -> bool:
        """Record the committed version. Return whether a commit has just ended the wait for a probe."""
        self._now_ms = now_ms
        if version == self._version:
            return False
        was_wanted, self._is_wanted, self._is_proposed = self._is_wanted, False, False
        self._version, self._committed_ms = version, now_ms
        return was_wanted

    def confirm(self) -> bool:
        """Return whether a quorum has committed recently. If not, request a probe."""
        is_recent = self._now_ms - self._committed_ms < RECENT_COMMIT_MS
        self._is_wanted |= not is_recent
        return is_recent

    def take_changes(self) -> list[Change]:
        """Return the probe to propose, if one is due."""
        is_due, self._is_proposed = self._is_wanted and not self._is_proposed, self._is_wanted
        return [ProbeQuorum()] if is_due else []
