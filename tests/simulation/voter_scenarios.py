"""Consensus scenarios: hosts that vote, lose state, miss commits or join."""

import attrs
from simulation.cluster_maps import identifier
from simulation.runs import check_healed
from simulation.scenario_helpers import (
    CLUSTER_MAP_MESSAGES,
    all_replicas_in_sync,
    coordinator_of,
    is_served,
    isolate,
    newest_cluster_map,
    on_coordinator,
    primary_of,
    require,
    start_cluster,
    wait,
)
from simulation.world import NODE_TIMEOUT_MS, World

from pycluster.cluster.consensus.leases import GRANT_DURATION_MS, LEASE_DURATION_MS
from pycluster.cluster.map.changes import AddHost, AtomicChanges, Change, ChangeVoter
from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.cluster.map.member_changes import AddMember
from pycluster.cluster.messages.peers import Accept, AcceptDelta


def missed_version(seed: int) -> None:
    """A host misses one version of the cluster map and then receives the delta for the next."""
    world = start_cluster(seed)
    host = next(each for each in world.hosts.values() if not each.is_coordinator)
    first, second = (primary_of(world, shard.shard_id).incarnation for shard in world.cluster_map.shards[:2])
    known = newest_cluster_map(world).version
    world.dropped_messages = {(host.host_id, kind) for kind in CLUSTER_MAP_MESSAGES}
    world.kill(first)
    wait(world, lambda: newest_cluster_map(world).version > known, NODE_TIMEOUT_MS, "a primary was killed")
    world.dropped_messages.clear()
    world.kill(second)
    world.advance(1_000)
    require(
        host.core is not None and host.core.cluster_map == newest_cluster_map(world),
        "L1: a host did not catch up with the newest cluster map",
    )
    check_healed(world)


def voters_change_twice(seed: int) -> None:
    """Raft's single-server membership bug of 2015: two changes in a row produce disjoint majorities."""
    world = start_cluster(seed, hosts=5, replicas=1)
    change_times: list[float] = []
    host = coordinator_of(world)
    assert host.core is not None
    voters, to_remove = (
        host.core.cluster_map.voters,
        [each for each in world.hosts if each != host.host_id][:2],
    )
    while len(change_times) < 2 and world.timeline.now < 20_000:
        if to_remove:
            host.core.propose(ChangeVoter(host_id=to_remove.pop(0), is_voter=False), now_ms=host.now_ms)
            host.run_core()
        world.advance(5)
        current_voters = host.core.cluster_map.voters
        if current_voters != voters:
            require(len({*current_voters} ^ {*voters}) == 1, "S1: two voters changed in one version")
            voters = current_voters
            change_times.append(world.timeline.now)
    require(len(change_times) == 2, "L1: the voter changes did not complete")
    require(
        change_times[1] - change_times[0] >= 0.95 * GRANT_DURATION_MS,
        "S2: voters changed twice within one lease",
    )


def coordinator_cannot_receive(seed: int) -> None:
    """TigerBeetle's livelock: a leader that can send but not receive prevents its own replacement."""
    world = start_cluster(seed)
    old_coordinator = coordinator_of(world)
    world.network.cuts |= {
        (other, old_coordinator.host_id) for other in world.hosts if other != old_coordinator.host_id
    }
    wait(
        world,
        lambda: any(host.is_coordinator and host is not old_coordinator for host in world.hosts.values()),
        3 * NODE_TIMEOUT_MS,
        "the coordinator stopped receiving",
    )
    wait(world, lambda: is_served(world), 4 * NODE_TIMEOUT_MS, "the coordinator stopped receiving")


def voter_restarts(seed: int) -> None:
    """A restarted voter has forgotten the leases that it granted, and could help replace a host that still
    holds one.
    """
    world = start_cluster(seed, shards=6, node_timeout_ms=400)
    coordinator = coordinator_of(world)
    host, voter = (each for each in world.hosts.values() if each is not coordinator)
    world.network.cuts |= {(host.host_id, coordinator.host_id), (coordinator.host_id, host.host_id)}
    world.advance(400)
    voter.core = None
    voter.start()
    # By then the other hosts have replied to the voter.
    world.advance(30)
    isolate(world, host)
    world.advance(3_000)
    world.network.cuts.clear()
    check_healed(world)


def uncommitted_version_is_replaced(seed: int) -> None:
    """Figure 8 of the Raft paper: a version that only one voter has accepted may still be replaced by
    another.
    """
    world = start_cluster(seed)
    first = coordinator_of(world)
    others = [host for host in world.hosts.values() if host is not first]
    world.dropped_messages = {(host.host_id, kind) for host in others for kind in (Accept, AcceptDelta)}
    world.kill(primary_of(world, world.cluster_map.shards[0].shard_id).incarnation)
    world.advance(300)
    first.core = None
    first.start()
    # If `first` wins the election, it cannot recommit its map, and so must not become the coordinator.
    end_ms = world.timeline.now + 4_000
    while world.coordinator() is None and world.timeline.now < end_ms:
        world.advance(5)
    require(not first.is_coordinator, "S1: a coordinator acts on a map that no quorum has accepted")
    world.advance(5)
    first.core = None
    world.dropped_messages.clear()
    world.kill(primary_of(world, world.cluster_map.shards[1].shard_id).incarnation)
    world.advance(3_000)
    first.start()
    check_healed(world)


def forgotten_promise(seed: int) -> None:
    """Figure 2 of the Raft paper: a voter is killed before its promise is durable, and then receives another
    prepare.
    """
    world = start_cluster(seed)
    first = coordinator_of(world)
    voter, second = (host for host in world.hosts.values() if host is not first)
    voter.disk_ms = 400
    isolate(world, first)
    assert voter.core is not None
    before = voter.core.persistent_state().acceptor_state.promised
    while voter.core.persistent_state().acceptor_state.promised == before:
        world.advance(1)
    voter.core = None
    world.network.cuts.clear()
    isolate(world, second)
    voter.start()
    world.kill(
        next(
            each.incarnation
            for each in world.live_processes()
            if each.is_primary and each.host_id != second.host_id
        )
    )
    world.advance(1_000)
    world.network.cuts.clear()
    world.advance(2_000)
    check_healed(world)


def voter_starts_from_old_state_file(seed: int) -> None:
    """Redis issues 13353 and 14137: a host starts from an old state file and votes based on it."""
    world = start_cluster(seed)
    first = coordinator_of(world)
    voter, third = (host for host in world.hosts.values() if host is not first)
    old = voter.disk
    isolate(world, first)
    wait(
        world, lambda: voter.is_coordinator or third.is_coordinator, 9_000, "the coordinator was partitioned"
    )
    world.advance(3 * NODE_TIMEOUT_MS)
    voter.core, voter.disk = None, old
    voter.start()
    world.advance(200)
    # The only host with current state goes down. The old coordinator has missed everything and requests a
    # lease.
    third.core = None
    world.dropped_messages = {(first.host_id, kind) for kind in CLUSTER_MAP_MESSAGES}
    world.network.cuts.clear()
    world.advance(LEASE_DURATION_MS)
    world.dropped_messages.clear()
    world.advance(3 * NODE_TIMEOUT_MS)
    third.start()
    world.advance(3 * NODE_TIMEOUT_MS)


def restored_voter_votes_again(seed: int) -> None:
    """A voter starts from an old state file. Later, the cluster must survive the loss of another voter."""
    world = start_cluster(seed)
    first = coordinator_of(world)
    others = [host for host in world.hosts.values() if host is not first]
    old_disks = {host.host_id: host.disk for host in others}
    isolate(world, first)
    wait(world, lambda: any(host.is_coordinator for host in others), 9_000, "the coordinator was partitioned")
    world.network.cuts.clear()
    check_healed(world)
    restored = next(host for host in others if not host.is_coordinator)
    restored.core, restored.disk = None, old_disks[restored.host_id]
    restored.start()
    wait(
        world,
        lambda: restored.core is not None and restored.core._consensus.is_stale,
        1_000,
        "a host was restored",
    )
    world.advance(5 * NODE_TIMEOUT_MS)
    require(len(newest_cluster_map(world).voters) == 3, "L1: the restored host is not a voter again")
    lost = coordinator_of(world)
    known = newest_cluster_map(world).version
    isolate(world, lost)
    wait(world, lambda: newest_cluster_map(world).version > known, 9_000, "another voter was partitioned")


def hosts_join(seed: int) -> None:
    """A cluster grows from one host to three, each with a node of every shard; then the first host fails."""
    world = start_cluster(seed, hosts=1, replicas=0)
    for number in (2, 3):
        _join(world, identifier("a", number))
        wait(world, lambda: all_replicas_in_sync(world), 3 * NODE_TIMEOUT_MS, "a host joined")
    first = coordinator_of(world)
    wait(
        world,
        lambda: len(newest_cluster_map(world).previous_voters) == 3,
        3 * NODE_TIMEOUT_MS,
        "all hosts joined",
    )
    first.core = None
    for process in world.live_processes(first.host_id):
        world.kill(process.incarnation, restart=False)
    wait(world, lambda: is_served(world), 3 * NODE_TIMEOUT_MS, "the first host failed")
    first.start()
    for member in world.cluster_map.members:
        world.restart(member.node_id)
    check_healed(world)


def _join(world: World, host_id: str) -> None:
    """Add a host with one replica of each shard."""
    cluster_map = newest_cluster_map(world)
    members = (
        attrs.evolve(
            cluster_map.members_by_id[shard.primary_id],
            node_id=identifier("e", 100 * int(host_id[-1]) + index),
            host_id=host_id,
        )
        for index, shard in enumerate(cluster_map.shards)
    )
    changes: list[Change] = [AddHost(host=HostRecord(host_id=host_id))]
    changes += [AddMember(member=member) for member in members]
    on_coordinator(world, lambda core, now_ms: core.propose(AtomicChanges(tuple(changes)), now_ms=now_ms))
    wait(
        world,
        lambda: host_id in newest_cluster_map(world).hosts_by_id,
        NODE_TIMEOUT_MS,
        "adding a host was proposed",
    )
    world.join(newest_cluster_map(world), host_id)
