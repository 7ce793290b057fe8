"""The settings that govern the controller's failover and replica decisions."""

import attrs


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
        zone: The host's availability zone, which the coordinator records in the cluster map.
    """

    ack_replicas: int = 0
    fsync_always: bool = False
    node_timeout_ms: int
    min_replicas_kept: int = 1
    accepts_loss: bool = False
    zone: str = ""
