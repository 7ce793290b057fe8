"""The messages between the buses of different hosts: Paxos, leases, host reports and gossip."""

import zlib
from collections.abc import Mapping
from functools import cached_property

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap, HostId, Incarnation, RunId, is_zone
from pycluster.cluster.map.delta import MapDelta
from pycluster.cluster.messages.backfills import Backfill
from pycluster.cluster.messages.delays import NO_DELAYS, Delays
from pycluster.cluster.messages.incarnations import FinalPosition, IncarnationReport
from pycluster.cluster.messages.local import (
    NodeMemory,
    message_class,
)
from pycluster.cluster.view import (
    COUNTER_MAX,
    AnnouncedAddress,
    Health,
    LinkState,
    NodeId,
    is_counter,
    is_hex_id,
)
from pycluster.cluster.wire import LATER, wire_names


@attrs.frozen(kw_only=True, order=True)
class Ballot:
    """A Paxos ballot number, which identifies one coordinator's term. The host id breaks ties."""

    number: int = attrs.field(validator=is_counter)
    host_id: HostId = attrs.field(validator=is_hex_id)

    @cached_property
    def fingerprint(self) -> int:
        """A CRC-32 fingerprint of the ballot. Collisions are possible but rare."""
        return zlib.crc32(f"{self.number} {self.host_id}".encode())


# Paxos


@message_class
@attrs.frozen(kw_only=True)
class PreVote:
    """Pre-vote: before it starts phase 1, a voter checks whether the other voters have also lost the
    coordinator.
    """

    wire_name = "Canvass"

    round: int = attrs.field(validator=is_counter)


@message_class
@wire_names(is_granted="is_silent")
@attrs.frozen(kw_only=True)
class PreVoteReply:
    """The reply to `PreVote`. `is_granted` grants the pre-vote: this voter has no recent heartbeat either."""

    wire_name = "CanvassAnswer"

    round: int = attrs.field(validator=is_counter)
    is_granted: bool


@message_class
@attrs.frozen(kw_only=True)
class Prepare:
    """Paxos phase 1a: requests a promise to reject lower ballots, and the acceptor's last accepted map."""

    wire_name = "Prepare"

    ballot: Ballot


@message_class
@attrs.frozen(kw_only=True)
class Promise:
    """Paxos phase 1b: promises `ballot`, and returns the last accepted map with the ballot that it was
    accepted in.
    """

    wire_name = "Promise"

    ballot: Ballot
    accepted_ballot: Ballot
    accepted: ClusterMap


@message_class
@wire_names(cluster_map="charter")
@attrs.frozen(kw_only=True)
class Accept:
    """Paxos phase 2a: requests that an acceptor accept a version of the cluster map."""

    wire_name = "Accept"

    ballot: Ballot
    cluster_map: ClusterMap


@message_class
@wire_names(delta="amendment")
@attrs.frozen(kw_only=True)
class AcceptDelta:
    """An `Accept` that carries only a delta, for an acceptor that has accepted the previous version."""

    wire_name = "AcceptAmended"

    ballot: Ballot
    delta: MapDelta


@wire_names(unreachable="silent", lease_expired="over")
@attrs.frozen(kw_only=True)
class VoterReport:
    """A voter's view of the liveness of all hosts, measured on its own clock.

    Attributes:
        unreachable: Hosts that have not requested a lease for the node timeout.
        lease_expired: Fenced hosts whose last lease has expired.
        version: The version of the accepted cluster map on which the report is based.
    """

    unreachable: tuple[HostId, ...] = ()
    lease_expired: tuple[HostId, ...] = ()
    version: int = attrs.field(default=0, validator=is_counter)


@message_class
@attrs.frozen(kw_only=True)
class Accepted:
    """Paxos phase 2b: the acceptor has persisted this version. Its voter report is piggybacked."""

    wire_name = "Accepted"

    ballot: Ballot
    version: int = attrs.field(validator=is_counter)
    report: VoterReport


@message_class
@attrs.frozen(kw_only=True)
class Nack:
    """Nack: rejects a message of the superseded `ballot`, and returns the ballot that the sender has
    promised.
    """

    wire_name = "Outvoted"

    ballot: Ballot
    promised: Ballot


@message_class
@attrs.frozen(kw_only=True)
class Heartbeat:
    """The coordinator's heartbeat. `version` is the latest committed map version."""

    wire_name = "Beat"

    ballot: Ballot
    version: int = attrs.field(validator=is_counter)


@message_class
@attrs.frozen(kw_only=True)
class HeartbeatReply:
    """The reply to `Heartbeat`, with the sender's voter report.

    `is_stale` means that the sender does not vote, because its state file was restored from a backup.
    """

    wire_name = "BeatAnswer"

    ballot: Ballot
    report: VoterReport
    is_stale: bool = attrs.field(default=False, metadata={LATER: True})


@message_class
@attrs.frozen(kw_only=True)
class PromiseQuery:
    """Sent by a restarted voter: requests the highest ballot that the receiver has seen in that voter's
    promises.
    """

    wire_name = "Recall"


@message_class
@attrs.frozen(kw_only=True)
class PromiseQueryReply:
    """The reply to `PromiseQuery`: the highest ballot seen in the requester's promises, or None."""

    wire_name = "Recalled"

    promised: Ballot | None = None


# Leases


@message_class
@wire_names(got_recent_reply="is_answered", ballot_fingerprint="ballot")
@attrs.frozen(kw_only=True)
class LeaseRequest:
    """A host's request to a voter to grant or renew its lease.

    Attributes:
        version: The map version that the host has applied.
        got_recent_reply: The host has recently received a reply from this voter.
        ballot_fingerprint: The fingerprint of the ballot of the host's current coordinator; 0 if not
            reported.
    """

    wire_name = "LeaseRequest"

    round: int = attrs.field(validator=is_counter)
    version: int = attrs.field(validator=is_counter)
    got_recent_reply: bool = attrs.field(default=True, metadata={LATER: True})
    ballot_fingerprint: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})


@message_class
@attrs.frozen(kw_only=True)
class LeaseReply:
    """The reply to `LeaseRequest`.

    `voters_version` identifies the latest set of voters that the sender knows. A host that sent its request
    to an older set must request the lease again.
    """

    wire_name = "LeaseAnswer"

    round: int = attrs.field(validator=is_counter)
    is_granted: bool
    voters_version: int = attrs.field(validator=is_counter)


# Host reports, map distribution and gossip


@message_class
@wire_names(
    seq="number",
    incarnations="runs",
    exited="ended",
    ack_replicas="copies",
    fsync_always="files_first",
    final_positions="ends",
)
@attrs.frozen(kw_only=True)
class HostReport:
    """A host's report to the coordinator on all its incarnations. It is resent until it is acknowledged.

    Attributes:
        exited: Exited incarnations that are named in the cluster map.
        copies, fsync_always: The host's durability settings, as in :class:`~pycluster.cluster.rules.Rules`.
        final_positions: The final stream positions of the exited incarnations, where known.
        zone: The host's zone; empty if it has no label.
        memory: The memory of its nodes, by node id. None unless placement is automatic.
        limits: The `maxmemory` of its running nodes, by node id.
        knows_shard_modes: Always true. Without it, a coordinator of release 0.10.0 clears every shard's mode.
    """

    wire_name = "HostReport"

    seq: int = attrs.field(validator=is_counter)
    incarnations: tuple[IncarnationReport, ...]
    exited: tuple[Incarnation, ...]
    ack_replicas: int | None = attrs.field(default=None, metadata={LATER: True})
    fsync_always: bool | None = attrs.field(default=None, metadata={LATER: True})
    final_positions: tuple[FinalPosition, ...] = attrs.field(default=(), metadata={LATER: True})
    zone: str | None = attrs.field(
        default=None, validator=attrs.validators.optional(is_zone), metadata={LATER: True}
    )
    memory: Mapping[str, NodeMemory] | None = attrs.field(default=None, hash=False, metadata={LATER: True})
    limits: Mapping[str, int] | None = attrs.field(default=None, hash=False, metadata={LATER: True})
    knows_shard_modes: bool = attrs.field(default=False, metadata={LATER: True})

    def __attrs_post_init__(self) -> None:
        if not all(0 <= limit <= COUNTER_MAX for limit in (self.limits or {}).values()):
            raise ValueError("a reported memory limit is out of range")


@message_class
@wire_names(seq="number")
@attrs.frozen(kw_only=True)
class HostReportAck:
    """Acknowledges a `HostReport` with the highest sequence number seen from the reporting host. That host
    continues its numbering above this number.
    """

    wire_name = "HostReportHeard"

    seq: int = attrs.field(validator=is_counter)


@message_class
@wire_names(cluster_map="charter")
@attrs.frozen(kw_only=True)
class CommittedMap:
    """A complete committed cluster map."""

    wire_name = "CharterNews"

    cluster_map: ClusterMap


@message_class
@wire_names(delta="amendment")
@attrs.frozen(kw_only=True)
class CommittedDelta:
    """A committed cluster map, as a delta from an earlier version that the receiver has."""

    wire_name = "CharterAmended"

    delta: MapDelta


@message_class
@attrs.frozen(kw_only=True)
class MapRequest:
    """The reply to a `CommittedDelta` that could not be applied.

    `version` is the version that the sender has, or 0 to request the complete map.
    """

    wire_name = "CharterMissing"

    version: int = attrs.field(validator=is_counter)


@attrs.frozen(kw_only=True)
class ReplicationFault:
    """A persistent fault in a primary's replication.

    Attributes:
        stalled: Replicas that are online, but neither in sync nor loading data.
        blocks_writes: Too few replicas are in sync to acknowledge a write.
    """

    stalled: tuple[NodeId, ...] = ()
    blocks_writes: bool = False


@wire_names(seq="number", is_unresponsive="is_silent")
@attrs.frozen(kw_only=True)
class NodeGossip:
    """The gossiped state of one node.

    Attributes:
        seq: The sequence number of the host's update that last changed this state.
        is_unresponsive: The last health check found no heartbeat. This is known long before the node is
            PFAIL.
        is_loading: The node is loading its files or a full sync.
        replication_fault: Only set for a primary.
        up_to_date_replicas: The replicas that the node, as a primary, has confirmed to be up to date.
        is_empty: The node has had no copy of its shard's data for the node timeout.
        backfill: The node's incomplete search indexes.
        write_error: The reason why the node would refuse writes as a primary.
        is_aof_incomplete: The node's AOF awaits its first rewrite.
        settings_version: The version of the cluster-wide settings that the node has applied.
        delays: The node's disk and CPU delays.
    """

    node_id: NodeId = attrs.field(validator=is_hex_id)
    seq: int = attrs.field(validator=is_counter)
    run_id: RunId | None = attrs.field(validator=attrs.validators.optional(is_hex_id))
    health: Health
    link: LinkState
    changed_unix_ms: int = attrs.field(validator=is_counter)
    announced: AnnouncedAddress
    is_unresponsive: bool = attrs.field(default=False, metadata={LATER: True})
    is_loading: bool = attrs.field(default=False, metadata={LATER: True})
    replication_fault: ReplicationFault | None = attrs.field(default=None, metadata={LATER: True})
    up_to_date_replicas: tuple[RunId, ...] = attrs.field(default=(), metadata={LATER: True})
    is_empty: bool = attrs.field(default=False, metadata={LATER: True})
    backfill: Backfill | None = attrs.field(default=None, metadata={LATER: True})
    write_error: str = attrs.field(default="", metadata={LATER: True})
    is_aof_incomplete: bool = attrs.field(default=False, metadata={LATER: True})
    settings_version: int | None = attrs.field(default=None, metadata={LATER: True})
    delays: Delays = attrs.field(default=NO_DELAYS, metadata={LATER: True})


@message_class
@wire_names(since_seq="since", seq="number")
@attrs.frozen(kw_only=True)
class GossipUpdate:
    """A gossip update: the nodes of one host that changed after sequence number `since_seq`, up to `seq`."""

    wire_name = "News"

    host_id: HostId = attrs.field(validator=is_hex_id)
    since_seq: int = attrs.field(validator=is_counter)
    seq: int = attrs.field(validator=is_counter)
    nodes: tuple[NodeGossip, ...]


@wire_names(seq="number")
@attrs.frozen(kw_only=True)
class GossipVersion:
    """One entry of a version vector: the latest sequence number that the sender has seen from a host."""

    host_id: HostId = attrs.field(validator=is_hex_id)
    seq: int = attrs.field(validator=is_counter)


@message_class
@wire_names(is_reply="is_answer")
@attrs.frozen(kw_only=True)
class GossipVersionVector:
    """The sender's version vector, for anti-entropy.

    A receiver that lacks updates replies with its own vector and sets `is_reply`, which ends the exchange.
    """

    wire_name = "NewsVersions"

    versions: tuple[GossipVersion, ...]
    is_reply: bool = False


@message_class
@attrs.frozen(kw_only=True)
class GossipDigest:
    """A digest of the sender's version vector. A host whose digest differs replies with
    `GossipVersionVector`.
    """

    wire_name = "NewsDigest"

    digest: bytes
