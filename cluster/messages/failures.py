"""Decodes the `problem` of a reply. The wire has no error codes, so the matched texts must not change."""

from enum import Enum

from pycluster.cluster.messages import constants


class Failure(Enum):
    """The failures of a request that need their own handling. A value is the start of the `problem`."""

    NOT_APPLIED = constants.NOT_APPLIED_ERROR
    NOT_COMMITTED = constants.NOT_COMMITTED_ERROR
    COORDINATOR_CHANGED = constants.COORDINATOR_CHANGED_ERROR
    COORDINATOR_CLOSED = constants.COORDINATOR_CLOSED_ERROR
    COORDINATOR_UNREACHABLE = constants.COORDINATOR_UNREACHABLE_ERROR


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


def classify_link_error(problem: str) -> LinkFault | None:
    """Decode a connection error that a bus has reported. Return None if it has another cause."""
    return next((each for each in LinkFault if each.value in problem), None)
