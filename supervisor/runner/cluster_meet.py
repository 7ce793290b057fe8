"""Implements CLUSTER MEET, which merges this host's empty cluster into another cluster."""

from collections.abc import Iterator

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.messages.join import NodeSlots
from pycluster.supervisor.changes.joining import JoiningHost, JoinTarget
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.monitoring.connections.probe import Target, execute
from pycluster.supervisor.runner.join_password import current_join_password

JOIN_TIMEOUT_MS = 15_000
"""Shorter than for `up --join`, because a client waits for the reply."""


@attrs.frozen
class JoinResult:
    """The other cluster has added this host to its cluster map, but the local bus has not been updated yet.

    `config` is the host's config as a member of that cluster.
    """

    cluster_map: ClusterMap
    host_id: str
    config: ClusterConfig


def meet(directory: ClusterDirectory, config: ClusterConfig, host: str, bus_port: int) -> JoinResult | None:
    """Join the cluster whose bus is at this address, with this host's nodes and their slots. Blocks.

    Returns None if the host is already a member.

    Raises:
        InputError: this host has keys, or the clusters' slots overlap. Nothing was changed.
    """
    if not config.bus_port:
        raise InputError("this cluster has no --bus-port, so other hosts could not reach it")
    uses_password = config.takes_guests
    secret = current_join_password(config) if uses_password else config.bus_secret
    joiner = JoiningHost.contact(
        JoinTarget(
            host=host, port=bus_port, secret=secret, uses_password=uses_password, settings=config.settings
        ),
        bind_host=config.host,
        announce_host=config.announce_host,
        bus_port=config.bus_port,
    )
    if joiner.cluster.cluster_map.cluster_id == config.cluster_id:
        return None
    own_map = load_cluster_map(directory)
    if len(own_map.hosts) > 1:
        raise InputError(
            "this cluster already has other hosts; run CLUSTER MEET from the other cluster instead"
        )
    for plan in config.nodes:
        (keyspace,) = execute(Target.for_local_node(config, plan), [("INFO", "keyspace")])
        if not isinstance(keyspace, str) or "keys=" in keyspace:
            raise InputError(
                f"node {plan.name} has keys, which it would lose by joining; run CLUSTER MEET from the "
                "other cluster instead"
            )
    databases = joiner.cluster.settings.get("cluster-databases", "1")
    if int(databases) != int(config.settings.get("cluster-databases", "1")):
        raise InputError(
            f"cluster-databases must be the same on all hosts, and the other cluster uses {databases}"
        )
    with_secret = attrs.evolve(config, secret=joiner.cluster.secret or config.secret)
    cluster_map, joined = joiner.join(with_secret, _owned_slots(own_map), timeout_ms=JOIN_TIMEOUT_MS)
    return JoinResult(cluster_map, joiner.identity.host_id, joined)


def _owned_slots(cluster_map: ClusterMap) -> Iterator[NodeSlots]:
    for shard in cluster_map.shards:
        if shard.slots:
            yield NodeSlots(node_id=shard.primary_id, slots=shard.slots)
