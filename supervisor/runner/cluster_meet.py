"""Implements CLUSTER MEET, which merges this host's empty cluster into another cluster."""

import logging
from functools import partial

import attrs
import trio

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.messages.join import NodeSlots
from pycluster.supervisor.changes.joining import JoiningHost, JoinTarget, write_joined_state
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.monitoring.connections.probe import Target, execute
from pycluster.supervisor.runner.join_password import current_join_password
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.runner.secret_rotation import switch_secrets

log = logging.getLogger(__name__)

JOIN_TIMEOUT_MS = 15_000
"""Shorter than for `up --join`, because a client waits for the reply."""


async def meet(tree: ProcessTree, host: str, bus_port: int) -> None:
    """Join the cluster whose bus is at this address, with this host's nodes and their slots.

    Raises:
        InputError: this host has keys, or the clusters' slots overlap. Nothing was changed.
    """
    async with tree.change_lock:
        if joined := await trio.to_thread.run_sync(_join, tree.directory, tree.config, host, bus_port):
            config, cluster_map, host_id = joined
            log.info("joining cluster %.8s at %s:%d", config.cluster_id, host, bus_port)
            prepare = partial(write_joined_state, tree.directory, config, cluster_map, host_id)
            await switch_secrets(tree, config, prepare)


def _join(
    directory: ClusterDirectory, config: ClusterConfig, host: str, bus_port: int
) -> tuple[ClusterConfig, ClusterMap, str] | None:
    """Return this host's config, map and id in the other cluster; None if it already was a member. Blocks."""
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
    slots = (NodeSlots(node_id=each.primary_id, slots=each.slots) for each in own_map.shards if each.slots)
    cluster_map, joined = joiner.join(with_secret, slots, timeout_ms=JOIN_TIMEOUT_MS)
    return joined, cluster_map, joiner.identity.host_id
