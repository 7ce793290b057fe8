"""Values whose meaning the sender and the receiver of a message must agree on."""

SEQ_NUMBERS_PER_INCARNATION = 2**32
"""The range of sequence numbers that each start of the bus reserves for its reports and views. The next start
continues above this range, so the numbers themselves need not be persisted.
"""
NOT_APPLIED_ERROR = "the change is committed, but this host has not applied it yet"
"""The start of a reply's `problem` if the request has succeeded in the cluster, but not on this host."""
NOT_COMMITTED_ERROR = "the cluster could not decide"
"""The start of a reply's `problem` if a change was not committed in time."""
COORDINATOR_UNREACHABLE_ERROR = "cannot reach the coordinator"
"""The start of a reply's `problem` if the connection that forwards the request has failed."""
COORDINATOR_CHANGED_ERROR = "the coordinator changed before the request completed"
COORDINATOR_CLOSED_ERROR = "the coordinator closed the connection"
OTHER_CLUSTER_ERROR = "a second cluster is running at that address"
"""A bus's refusal of a host of another cluster. Hosts match the exact text, so it must not change."""
WRONG_SECRET = "authentication failed, because the cluster secrets differ"
OUTDATED_HOST_ERROR = "the releases of the two hosts cannot run in one cluster"
FIREWALL_ADVICE = "; check that firewalls and routes allow connections to"
"""Starts the advice in a report of stalled replication, which `doctor` replaces with its own."""
RECOVERY_ADVICE_START = "If a host is permanently lost"
"""Starts the last sentence of `lease_expired_message`, which `status` and `doctor` make more specific."""
