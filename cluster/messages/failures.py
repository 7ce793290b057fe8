"""Decodes the `problem` of a reply. The wire has no error codes, so the matched texts must not change."""

from enum import Enum

from pycluster.cluster.map.setting_changes import SETTINGS_CONFLICT_ERROR
from pycluster.cluster.messages import constants
from pycluster.cluster.messages.delays import STALL_ERROR


class Failure(Enum):
    """The failures of a request that need their own handling. A value is the start of the `problem`."""

    NOT_APPLIED = constants.NOT_APPLIED_ERROR
    NOT_COMMITTED = constants.NOT_COMMITTED_ERROR
    COORDINATOR_CHANGED = constants.COORDINATOR_CHANGED_ERROR
    COORDINATOR_CLOSED = constants.COORDINATOR_CLOSED_ERROR
    COORDINATOR_UNREACHABLE = constants.COORDINATOR_UNREACHABLE_ERROR
    SETTINGS_CONFLICT = SETTINGS_CONFLICT_ERROR
    NO_SUPERVISOR = "no supervisor is running for this node"
    UNKNOWN_SETTING = "unknown option --"


NO_COORDINATOR_FAILURES = (
    Failure.NOT_COMMITTED,
    Failure.COORDINATOR_CHANGED,
    Failure.COORDINATOR_CLOSED,
    Failure.COORDINATOR_UNREACHABLE,
)
"""The failures after which an idempotent request can be sent to the next coordinator."""


class LinkFault(Enum):
    """Why a bus cannot connect to a host that is up. A value is a part of the connection error."""

    WRONG_SECRET = constants.WRONG_SECRET
    OTHER_CLUSTER = constants.OTHER_CLUSTER_ERROR
    OUTDATED_HOST = constants.OUTDATED_HOST_ERROR
    CERTIFICATE = "certificate"


def classify_failure(problem: str) -> Failure | None:
    """Decode the `problem` of a request. Return None for a success or an ordinary rejection."""
    return next((each for each in Failure if problem.startswith(each.value)), None)


def unknown_setting(problem: str) -> str | None:
    """Return the name of the setting that a host does not know, or None for any other `problem`."""
    if classify_failure(problem) is not Failure.UNKNOWN_SETTING:
        return None
    return problem.removeprefix(Failure.UNKNOWN_SETTING.value).partition(";")[0]


def is_target_out_of_memory(problem: str) -> bool:
    """Return whether a slot migration has failed because its target is full. Retrying would not help."""
    return "OOM" in problem


def is_target_short_of_replicas(problem: str) -> bool:
    """Return whether a slot migration has failed because of its target's `min-replicas-to-write`."""
    return "NOREPLICAS" in problem


def is_disk_stall(write_error: str) -> bool:
    """Return whether a node would refuse writes only because they are waiting for its disk."""
    return write_error == STALL_ERROR


def without_firewall_advice(problem: str) -> str:
    """Return a report of stalled replication without its advice."""
    return problem.partition(constants.FIREWALL_ADVICE)[0]


def cause_of_expired_lease(problem: str) -> str | None:
    """Return the text before the recovery advice, or None if `problem` has no such advice."""
    cause, advice, _command = problem.partition(constants.RECOVERY_ADVICE_START)
    return cause if advice else None


def classify_link_error(problem: str) -> LinkFault | None:
    """Decode a connection error that a bus has reported. Return None if it has another cause."""
    return next((each for each in LinkFault if each.value in problem), None)
