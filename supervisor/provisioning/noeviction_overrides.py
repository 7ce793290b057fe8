"""The overrides that `up` adds to its options so that no plain port starts evicting. See
`ports_needing_noeviction`.
"""

from typing import TYPE_CHECKING

import attrs

from pycluster.cluster.map.cluster_map import MemberRecord
from pycluster.supervisor.directory.bus_state import has_other_hosts, load_cluster_map
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.provisioning.eviction_policies import (
    describe_noeviction_overrides,
    describe_policies,
    ports_needing_noeviction,
    replica_ports_needing_noeviction,
    with_noeviction,
)
from pycluster.supervisor.provisioning.up_options import UpOptions
from pycluster.supervisor.settings.memory import POLICY_SETTING

if TYPE_CHECKING:
    from pycluster.cluster.messages.join import ClusterInfoReply


def remote_primaries(
    directory: ClusterDirectory, before: ClusterConfig, up_options: UpOptions
) -> dict[int, MemberRecord]:
    """Return the remote primaries of the ports that the options add to this host."""
    ports = {*up_options.opened_shard_ports, *(each.port for each in up_options.memcached_ports or ())}
    ports -= {*before.shared_ports, *before.plain_ports}
    if not ports or not has_other_hosts(directory):
        return {}
    cluster_map = load_cluster_map(directory)
    return {
        shard.plain_port: cluster_map.members_by_id[shard.primary_id]
        for shard in cluster_map.shards
        if shard.plain_port in ports and shard.primary_id in cluster_map.members_by_id
    }


def preserve_noeviction(
    directory: ClusterDirectory, before: ClusterConfig, after: ClusterConfig, up_options: UpOptions
) -> tuple[UpOptions, list[int]]:
    """Return the options with `noeviction` overrides added where `after` needs them, and the affected ports.

    Raises `InputError` if the policy of a port on another host cannot be determined.
    """
    needing = [
        *ports_needing_noeviction(before, after),
        *replica_ports_needing_noeviction(after, remote_primaries(directory, before, up_options)),
    ]
    protected_ports = [
        port for port in needing if POLICY_SETTING not in up_options.port_settings.get(port, {})
    ]
    return attrs.evolve(
        up_options, port_settings=with_noeviction(up_options.port_settings, protected_ports)
    ), protected_ports


def preserve_noeviction_on_join(
    config: ClusterConfig, cluster: "ClusterInfoReply"
) -> tuple[ClusterConfig, list[str]]:
    """Add `noeviction` overrides to a joining host where the cluster's `--cache` implies them. Return the
    config and messages.
    """
    common = cluster.cluster_map.settings
    remote_config = attrs.evolve(
        config, settings=cluster.settings, cache=cluster.cache
    ).with_cluster_wide_settings(common)
    protected_ports = ports_needing_noeviction(remote_config, config.with_cluster_wide_settings(common))
    config = config.with_port_settings(with_noeviction({}, protected_ports))
    differing = describe_policies(remote_config, config.with_cluster_wide_settings(common))
    return config, [
        *describe_noeviction_overrides(protected_ports),
        *(f"on this host, {line}" for line in differing),
    ]
