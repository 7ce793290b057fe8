"""The `--placement` and `--replicas` options of `up`."""

from pathlib import Path

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.placement import Placement
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.wording import pluralize


@attrs.frozen
class PlacementOptions:
    """The requested placement. `mode` is `auto`, `manual`, or None to keep the current one."""

    mode: str | None = None
    replicas: int | None = None

    @property
    def is_auto(self) -> bool:
        return self.mode == "auto"

    def check(self, config: ClusterConfig, current: Placement | None) -> None:
        """Raise `InputError` if the options do not suit an existing cluster."""
        if not self.is_auto:
            return
        if self.replicas is None:
            if current is None or not current.is_auto:
                raise InputError("--placement auto needs --replicas N, the number of replicas of each shard")
        elif self.replicas < (required := config.ack_replicas):
            raise InputError(f"writes must be acknowledged by {required} of the replicas; raise --replicas")

    def differs_from(self, placement: Placement) -> bool:
        """Whether applying the options changes the cluster's placement."""
        if self.mode is None or self.is_auto != placement.is_auto:
            return self.mode is not None
        return self.is_auto and self.replicas not in (None, placement.replicas)

    def __str__(self) -> str:
        return f"automatic, with --replicas {self.replicas}" if self.is_auto else "manual"


def describe_missing_replicas(requested: int, cluster_map: ClusterMap) -> str:
    """Describe the shard with the fewest replicas, if it has fewer than `requested`; empty otherwise."""
    shards = (shard for shard in cluster_map.shards if shard.holds_data)
    fewest = min(
        (len(cluster_map.members_by_shard[shard.shard_id]) - 1 for shard in shards), default=requested
    )
    return f"a shard has {pluralize(fewest, 'replica')}" if fewest < requested else ""


def describe_replicas_mismatch(requested: int, placement: Placement | None, path: Path) -> str:
    """Describe a `--replicas` that differs from the number of automatic placement; empty if it does not."""
    if placement is None or not placement.is_auto or requested == placement.replicas:
        return ""
    change = format_command(f"up --placement auto --replicas {requested}", path)
    return (
        f"the cluster in {path} has automatic placement with --replicas {placement.replicas}; "
        f"to change the number, run `{change}`"
    )
