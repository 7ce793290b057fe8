"""The overrides that `up` adds to its options so that no plain port starts evicting. See `ports_to_keep`."""

from typing import TYPE_CHECKING

import attrs

from pycluster.cluster.charter.charter import MemberRecord
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import POLICY
from pycluster.supervisor.directory.state import has_other_hosts, load_cluster_map
from pycluster.supervisor.plan.policies import (
    describe_kept,
    describe_policies,
    ports_to_keep,
    replica_ports_needing_noeviction,
    with_kept,
)
from pycluster.supervisor.plan.up_options import UpOptions

if TYPE_CHECKING:
    from pycluster.cluster.messages.hosts import ClusterInfoReply


def primaries_elsewhere(
    directory: ClusterDirectory, before: ClusterConfig, up_options: UpOptions
) -> dict[int, MemberRecord]:
    """Return the remote primaries of the ports that the options add to this host."""
    ports = {*up_options.plain_ports, *(each.port for each in up_options.memcached_ports or ())}
    ports -= {*before.shared_ports}
    if not ports or not has_other_hosts(directory):
        return {}
    cluster_map = load_cluster_map(directory)
    return {
        shard.plain_port: cluster_map.members_by_id[shard.primary_id]
        for shard in cluster_map.shards
        if shard.plain_port in ports and shard.primary_id in cluster_map.members_by_id
    }


def keeping_jobs(
    directory: ClusterDirectory, before: ClusterConfig, after: ClusterConfig, up_options: UpOptions
) -> tuple[UpOptions, list[int]]:
    """Return the options with `noeviction` overrides added where `after` needs them, and the affected ports.

    Raises `InputError` if the policy of a port on another host cannot be determined.
    """
    needing = [
        *ports_to_keep(before, after),
        *replica_ports_needing_noeviction(after, primaries_elsewhere(directory, before, up_options)),
    ]
    kept = [port for port in needing if POLICY not in up_options.port_settings.get(port, {})]
    return attrs.evolve(up_options, port_settings=with_kept(up_options.port_settings, kept)), kept


def keeping_jobs_of_hosts(
    config: ClusterConfig, cluster: "ClusterInfoReply"
) -> tuple[ClusterConfig, list[str]]:
    """Add `noeviction` overrides to a joining host where the cluster's `--cache` implies them. Return the
    config and messages.
    """
    common = cluster.cluster_map.settings
    there = attrs.evolve(config, settings=cluster.settings, cache=cluster.cache).with_cluster_wide(common)
    kept = ports_to_keep(there, config.with_cluster_wide(common))
    config = config.with_port_settings(with_kept({}, kept))
    differing = describe_policies(there, config.with_cluster_wide(common))
    return config, [*describe_kept(kept), *(f"on this host, {line}" for line in differing)]
