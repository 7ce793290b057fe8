"""The state of a host and its cluster, as the planner receives it."""

from collections.abc import Collection, Mapping
from pathlib import Path

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap, MemberRecord
from pycluster.cluster.map.placement import Placement
from pycluster.supervisor.changes.joining import JoiningHost
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.facts import Facts, committed_facts, received_facts
from pycluster.supervisor.configuration.last_start import LastStart
from pycluster.supervisor.configuration.supplies import Supplies
from pycluster.supervisor.directory.duties import Duty, duties_in, ended_duties
from pycluster.supervisor.duties.backup_schedule import Schedule
from pycluster.supervisor.duties.follower_settings import FollowerSettings
from pycluster.supervisor.errors import SupervisorError


@attrs.frozen(kw_only=True)
class Observation:
    """The result of `observe`.

    Attributes:
        config: None for a new host. On a running host, it has the cluster-wide entries of `cluster_map`.
        is_running: Whether a supervisor is running. Otherwise this process becomes the supervisor.
        joiner: The reply of the cluster that a new host joins.
        cluster_map: None for a new cluster, or if the state file is unreadable.
        nodes_count: A new host's `--nodes`, with `auto` resolved.
        default_user: The default user's line in the stored options or their ACL file.
        unreadable: The error of each kind of duty whose file is corrupt.
        host_settings: The settings that stay local to this host, such as those that differ between hosts.
        remote_policies: The eviction policies of `remote_primaries`, as far as they are known.
    """

    path: Path
    supplies: Supplies
    config: ClusterConfig | None = None
    is_running: bool = False
    joiner: JoiningHost | None = None
    cluster_map: ClusterMap | None = None
    host_id: str = ""
    nodes_count: int | None = None
    default_user: str | None = None
    last_start: LastStart = attrs.field(factory=LastStart)
    schedule: Schedule = attrs.field(factory=Schedule)
    follower: FollowerSettings | None = None
    unreadable: Mapping[str, SupervisorError] = attrs.field(factory=dict)
    host_settings: Collection[str] = ()
    remote_policies: Mapping[int, str] = attrs.field(factory=dict)

    @property
    def has_other_hosts(self) -> bool:
        return self.cluster_map is not None and bool(self.cluster_map.hosts_by_id.keys() - {self.host_id})

    @property
    def placement(self) -> Placement | None:
        return self.cluster_map.placement if self.cluster_map else None

    @property
    def facts(self) -> Facts:
        """The cluster's description."""
        if self.config is not None:
            return received_facts(self.config)
        return committed_facts(self.cluster_map.settings) if self.cluster_map else {}

    @property
    def remote_primaries(self) -> dict[int, MemberRecord]:
        """The primaries of the ports that an existing host does not serve yet."""
        if self.config is None or self.cluster_map is None or not self.has_other_hosts:
            return {}
        return {
            shard.plain_port: self.cluster_map.addressed_member(shard.primary_id)
            for shard in self.cluster_map.shards
            if shard.plain_port not in (0, *self.config.plain_ports)
        }

    def duties(self, kind: str) -> list[Duty]:
        """Return the duties of one kind that the cluster's hosts perform."""
        hosts = self.cluster_map.hosts_by_id if self.cluster_map else {}
        return [each for each in duties_in(self.facts) if each.kind == kind and each.host_id in hosts]

    def dismissals(self, kind: str) -> dict[str, str]:
        """Return the facts that remove the duties of one kind from hosts that have left the cluster."""
        ended = ended_duties(self.cluster_map) if self.cluster_map else []
        return {each.fact: "" for each in ended if each.kind == kind}
