"""Implements CLUSTER MEET, which merges this host's empty cluster into another one."""

from collections.abc import Iterator

import attrs

from pycluster.cluster.charter.charter import ClusterMap
from pycluster.cluster.messages.hosts import NodeSlots
from pycluster.cluster.votes.memory import PersistentState
from pycluster.files.first_state import STATE_NAME
from pycluster.files.state_file import load
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.links.probe import Target, execute
from pycluster.supervisor.plan.joining import Guest, Invitation
from pycluster.supervisor.tree.guest_password import guest_password


@attrs.frozen
class Acceptance:
    """The other cluster has added this host to its cluster map, but the local bus has not been updated yet.

    `config` is the host's config as a member of that cluster.
    """

    cluster_map: ClusterMap
    host_id: str
    config: ClusterConfig


def meet(directory: ClusterDirectory, config: ClusterConfig, host: str, bus_port: int) -> Acceptance | None:
    """Join the cluster whose bus is at this address, with this host's nodes and their slots. Blocks.

    Returns None if the host is already a member.

    Raises:
        InputError: this host has keys, or the clusters' slots overlap. Nothing was changed.
    """
    if not config.bus_port:
        raise InputError("this cluster has no --bus-port, so other hosts could not reach it")
    is_guest = config.takes_guests
    secret = guest_password(config) if is_guest else config.bus_secret
    guest = Guest.arrive(
        Invitation(host=host, port=bus_port, secret=secret, is_guest=is_guest, settings=config.settings),
        bind_host=config.host,
        announce_host=config.announce_host,
        bus_port=config.bus_port,
    )
    if guest.cluster.cluster_map.cluster_id == config.cluster_id:
        return None
    _state_file, memory = load(directory.path / STATE_NAME)
    assert isinstance(memory, PersistentState), "a running bus has written the state in the current format"
    if len(memory.committed_map.hosts) > 1:
        raise InputError(
            "this cluster already has other hosts; run CLUSTER MEET from the other cluster instead"
        )
    for plan in config.nodes:
        (count,) = execute(Target.to(config, plan), [("DBSIZE",)])
        if count != 0:
            raise InputError(
                f"node {plan.name} has keys, which it would lose by joining; run CLUSTER MEET from the "
                "other cluster instead"
            )
    told = attrs.evolve(config, secret=guest.cluster.secret or config.secret)
    cluster_map, joined = guest.join(told, _slots_of(memory.committed_map))
    return Acceptance(cluster_map, guest.identity.host_id, joined)


def _slots_of(cluster_map: ClusterMap) -> Iterator[NodeSlots]:
    for shard in cluster_map.shards:
        if shard.slots:
            yield NodeSlots(node_id=shard.primary_id, slots=shard.slots)
