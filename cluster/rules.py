"""The settings that govern the controller's failover and replica decisions."""

import attrs

from pycluster.cluster.map.cluster_map import ShardRecord


@attrs.frozen(kw_only=True)
class FailoverRules:
    """A host's durability and failover settings.

    Attributes:
        ack_replicas: The number of replicas that must acknowledge a write; 0 in eventual mode.
        fsync_always: Every write is fsynced before its reply, so a primary's files can be ahead of its
            replicas.
        node_timeout_ms: How long a process may be unresponsive before it is considered failed.
        min_replicas_kept: The number of replicas that a shard must keep when it donates a replica to an
            orphaned shard.
        accepts_loss: An operator has forced a failover: promote an available node even if others have more
            data.
        is_replicated: The rules are for a shard in replicated mode.
        zone: The host's availability zone, which the coordinator records in the cluster map.
    """

    ack_replicas: int = 0
    fsync_always: bool = False
    node_timeout_ms: int
    min_replicas_kept: int = 1
    accepts_loss: bool = False
    is_replicated: bool = False
    zone: str = ""

    def for_shard(self, shard: ShardRecord) -> FailoverRules:
        """Return these rules with the overrides of a shard's mode."""
        return attrs.evolve(
            self,
            ack_replicas=shard.ack_replicas(self.ack_replicas),
            fsync_always=self.fsync_always if shard.mode.fsync_always is None else shard.mode.fsync_always,
            is_replicated=shard.is_replicated,
        )

    @property
    def confirming_count(self) -> int:
        """The number of in-sync replicas that have each answered write, unless the set is too small."""
        return 1 if self.is_replicated else self.ack_replicas
