"""Changes to the cluster map. Each change is computed for a specific entry, and is rejected if that entry has
since changed.

Changes are batched into one new version, so five hundred promotions take a single Paxos round.
"""

from collections.abc import Iterable
from typing import Protocol

import attrs

from pycluster.cluster.last_loss import LastLoss
from pycluster.cluster.map.cluster_map import (
    HOSTS_MAX,
    ClusterMap,
    HostId,
    HostRecord,
    Incarnation,
    MemberRecord,
    ShardRecord,
)
from pycluster.cluster.map.primary_change import PrimaryChange
from pycluster.cluster.shard_mode import ShardMode
from pycluster.cluster.view import NodeId, ShardId


class ChangeRejectedError(Exception):
    """A change cannot be applied to the current cluster map. The message gives the reason."""


class Change(Protocol):
    """One change to the cluster map."""

    def apply(self, draft: ClusterMap) -> ClusterMap:
        """Return `draft` with this change applied.

        Args:
            draft: The next map version, including the earlier changes of the same batch.

        Raises:
            ChangeRejectedError: the change conflicts with `draft`.
        """


def apply_changes(
    cluster_map: ClusterMap, changes: Iterable[Change]
) -> tuple[ClusterMap, list[tuple[Change, str]]]:
    """Apply a batch of changes. Return the next map version and the rejected changes with their reasons.

    If nothing changes, the same map object is returned. The exceptions are a `ProbeQuorum`, and the version
    after a change of voters, which ends the joint quorum with the previous voters.
    """
    draft = attrs.evolve(cluster_map, version=cluster_map.version + 1, previous_voters=cluster_map.voters)
    first, rejected = draft, []
    needs_version = cluster_map.previous_voters != cluster_map.voters
    for change in changes:
        needs_version |= isinstance(change, ProbeQuorum)
        try:
            draft = change.apply(draft)
        except ChangeRejectedError as exc:
            rejected.append((change, str(exc)))
    return (draft if needs_version or draft != first else cluster_map), rejected


@attrs.frozen
class AtomicChanges:
    """An atomic group of changes: they are applied in order, and either all succeed or none does."""

    changes: tuple[Change, ...]

    def apply(self, draft: ClusterMap) -> ClusterMap:
        for change in self.changes:
            draft = change.apply(draft)
        return draft


@attrs.frozen(kw_only=True)
class PromotePrimary:
    """Make an incarnation the primary of its shard, with `in_sync_set` as the in-sync set.

    `change` describes the promotion for the history. It is None if the incarnation is already the primary.
    """

    shard_id: ShardId
    entry_version: int
    incarnation: Incarnation
    in_sync_set: tuple[Incarnation, ...] = ()
    change: PrimaryChange | None = attrs.field(default=None, eq=False)

    @classmethod
    def of(
        cls, shard: ShardRecord, incarnation: Incarnation, in_sync_set: tuple[Incarnation, ...]
    ) -> PromotePrimary:
        """Return the promotion that applies only to this version of `shard`."""
        return cls(
            shard_id=shard.shard_id,
            entry_version=shard.entry_version,
            incarnation=incarnation,
            in_sync_set=in_sync_set,
        )

    def apply(self, draft: ClusterMap) -> ClusterMap:
        shard = _shard_at_version(draft, self.shard_id, self.entry_version)
        _check_members(draft, shard, (self.incarnation, *self.in_sync_set))
        updated = attrs.evolve(
            shard,
            config_epoch=shard.config_epoch
            if shard.primary_id == self.incarnation.node_id
            else draft.version,
            primary_id=self.incarnation.node_id,
            primary_run_id=self.incarnation.run_id,
            in_sync_set=tuple(sorted(self.in_sync_set)),
            is_new=False,
        )
        if shard.primary != self.incarnation:
            # A migration runs between two specific primaries, so it cannot survive the replacement of either.
            draft, updated = _without_imports(draft, updated)
        # Bump the entry version even if the primary is unchanged: that releases paused and fenced nodes.
        return with_shard(draft, attrs.evolve(updated, entry_version=draft.version))


@attrs.frozen(kw_only=True)
class ChangeInSyncSet:
    """Replace a shard's in-sync set."""

    shard_id: ShardId
    entry_version: int
    in_sync_set: tuple[Incarnation, ...]

    def apply(self, draft: ClusterMap) -> ClusterMap:
        shard = _shard_at_version(draft, self.shard_id, self.entry_version)
        _check_members(draft, shard, self.in_sync_set)
        return with_shard(draft, attrs.evolve(shard, in_sync_set=tuple(sorted(self.in_sync_set))))


@attrs.frozen(kw_only=True)
class ChangeShardMode:
    """Replace a shard's mode."""

    shard_id: ShardId
    entry_version: int
    mode: ShardMode

    def apply(self, draft: ClusterMap) -> ClusterMap:
        shard = _shard_at_version(draft, self.shard_id, self.entry_version)
        updated = attrs.evolve(shard, mode=self.mode)
        if updated.is_replicated and not shard.is_replicated:
            # These replicas may lack answered writes, so they rejoin through the handshake.
            remote = draft.remote_in_sync(shard)
            local = tuple(each for each in shard.in_sync_set if each not in remote)
            updated = attrs.evolve(updated, in_sync_set=local)
        return with_shard(draft, updated)


@attrs.frozen(kw_only=True)
class RecordLoss:
    """Add `loss` to a shard's `last_loss`."""

    shard_id: ShardId
    loss: LastLoss

    def apply(self, draft: ClusterMap) -> ClusterMap:
        if (shard := draft.shards_by_id.get(self.shard_id)) is None:
            raise ChangeRejectedError(f"shard {self.shard_id} does not exist")
        return with_shard(draft, attrs.evolve(shard, last_loss=shard.last_loss.merged_with(self.loss)))


@attrs.frozen(kw_only=True)
class ChangeMemberAddress:
    """Update a member's address."""

    member: MemberRecord

    def apply(self, draft: ClusterMap) -> ClusterMap:
        known = draft.members_by_id.get(self.member.node_id)
        if known is None or (known.shard_id, known.host_id) != (self.member.shard_id, self.member.host_id):
            raise ChangeRejectedError(
                f"node {self.member.node_id} is not a member of the expected shard and host"
            )
        members = (self.member if each is known else each for each in draft.members)
        return attrs.evolve(draft, members=tuple(members))


@attrs.frozen(kw_only=True)
class MoveMember:
    """Move a replica that is not in the in-sync set to another shard."""

    node_id: NodeId
    shard_id: ShardId

    def apply(self, draft: ClusterMap) -> ClusterMap:
        source, target = draft.shard_of(self.node_id), draft.shards_by_id.get(self.shard_id)
        if source is None or target is None:
            raise ChangeRejectedError(f"node {self.node_id} or shard {self.shard_id} does not exist")
        if source is target:
            raise ChangeRejectedError(f"node {self.node_id} is already in shard {self.shard_id}")
        if self.node_id in (source.primary_id, *(incarnation.node_id for incarnation in source.in_sync_set)):
            raise ChangeRejectedError(
                f"node {self.node_id} is still the primary or an in-sync replica of shard {source.shard_id}"
            )
        members = (
            attrs.evolve(each, shard_id=self.shard_id) if each.node_id == self.node_id else each
            for each in draft.members
        )
        # Nodes compare entry versions, so the destination's entry must be newer than the entry that the node
        # knows.
        shards = (
            attrs.evolve(each, entry_version=draft.version) if each in (source, target) else each
            for each in draft.shards
        )
        return attrs.evolve(draft, members=tuple(members), shards=tuple(shards))


@attrs.frozen(kw_only=True)
class SetHostFenced:
    """Fence or unfence a host. Voters do not renew the lease of a fenced host."""

    host_id: HostId
    is_fenced: bool

    def apply(self, draft: ClusterMap) -> ClusterMap:
        host = draft.hosts_by_id.get(self.host_id)
        if host is None:
            raise ChangeRejectedError(f"host {self.host_id} is not part of the cluster")
        if host.is_fenced == self.is_fenced:
            raise ChangeRejectedError(
                f"host {self.host_id} is already {'fenced' if self.is_fenced else 'unfenced'}"
            )
        changed = attrs.evolve(host, is_fenced=self.is_fenced, fence_changed_version=draft.version)
        return attrs.evolve(draft, hosts=tuple(changed if each is host else each for each in draft.hosts))


@attrs.frozen(kw_only=True)
class AddHost:
    """Add a host, initially without nodes and not as a voter."""

    host: HostRecord

    def apply(self, draft: ClusterMap) -> ClusterMap:
        if self.host.host_id in draft.hosts_by_id:
            raise ChangeRejectedError(f"host {self.host.host_id} is already part of the cluster")
        if len(draft.hosts) >= HOSTS_MAX:
            raise ChangeRejectedError(f"a cluster can have at most {HOSTS_MAX} hosts")
        return attrs.evolve(draft, hosts=(*draft.hosts, self.host))


@attrs.frozen(kw_only=True)
class JoinHost:
    """Apply the `changes` that add a host and its nodes, unless an earlier attempt has added them."""

    host_id: HostId
    node_ids: frozenset[NodeId]
    changes: AtomicChanges

    def apply(self, draft: ClusterMap) -> ClusterMap:
        return draft if has_joined(draft, self.host_id, self.node_ids) else self.changes.apply(draft)


def has_joined(cluster_map: ClusterMap, host_id: HostId, node_ids: frozenset[NodeId]) -> bool:
    """Return whether the map has this host with exactly these nodes."""
    members = {member.node_id for member in cluster_map.members if member.host_id == host_id}
    return host_id in cluster_map.hosts_by_id and members == node_ids


@attrs.frozen(kw_only=True)
class ChangeVoter:
    """Add one host to the voters, or remove one."""

    host_id: HostId
    is_voter: bool

    def apply(self, draft: ClusterMap) -> ClusterMap:
        if draft.voters != draft.previous_voters:
            raise ChangeRejectedError("only one voter can be added or removed at a time")
        if (self.host_id in draft.voters) == self.is_voter:
            raise ChangeRejectedError(
                f"host {self.host_id} is {'already' if self.is_voter else 'not'} a voter"
            )
        if self.host_id not in draft.hosts_by_id:
            raise ChangeRejectedError(f"host {self.host_id} is not part of the cluster")
        voters = {*draft.voters} ^ {self.host_id}
        try:
            return attrs.evolve(draft, voters=tuple(sorted(voters)), voters_version=draft.version)
        except ValueError as exc:
            raise ChangeRejectedError(str(exc)) from exc


@attrs.frozen
class LeaveJointQuorum:
    """A no-op that forces the version after a change of voters, which ends the joint quorum."""

    def apply(self, draft: ClusterMap) -> ClusterMap:
        return draft


@attrs.frozen
class ProbeQuorum:
    """A no-op that forces a version, whose commit shows that a quorum can write to its disks."""

    def apply(self, draft: ClusterMap) -> ClusterMap:
        return draft


def _shard_at_version(draft: ClusterMap, shard_id: ShardId, entry_version: int) -> ShardRecord:
    shard = draft.shards_by_id.get(shard_id)
    if shard is None:
        raise ChangeRejectedError(f"shard {shard_id} does not exist")
    if shard.entry_version != entry_version:
        raise ChangeRejectedError(
            f"shard {shard_id} was changed concurrently, in version {shard.entry_version}"
        )
    return shard


def _check_members(draft: ClusterMap, shard: ShardRecord, incarnations: Iterable[Incarnation]) -> None:
    for incarnation in incarnations:
        member = draft.members_by_id.get(incarnation.node_id)
        if member is None or member.shard_id != shard.shard_id:
            raise ChangeRejectedError(f"node {incarnation.node_id} is not a member of shard {shard.shard_id}")


def with_shard(draft: ClusterMap, shard: ShardRecord) -> ClusterMap:
    """Return `draft` with one shard's record replaced, and its entry version bumped if the record differs.

    Raises:
        ChangeRejectedError: the record conflicts with the other shards.
    """
    known = draft.shards_by_id[shard.shard_id]
    if shard == known:
        return draft
    updated = attrs.evolve(shard, entry_version=draft.version)
    try:
        return attrs.evolve(draft, shards=tuple(updated if each is known else each for each in draft.shards))
    except ValueError as exc:
        raise ChangeRejectedError(str(exc)) from exc


def _without_imports(draft: ClusterMap, shard: ShardRecord) -> tuple[ClusterMap, ShardRecord]:
    """Abort all imports into and out of a shard."""
    for other in draft.shards:
        remaining = tuple(each for each in other.imports if each.source != shard.shard_id)
        if other.shard_id != shard.shard_id and remaining != other.imports:
            draft = with_shard(draft, attrs.evolve(other, imports=remaining))
    return draft, attrs.evolve(shard, imports=())
