"""Consensus scenarios: hosts that vote, lose state, miss commits or join."""

import attrs
from simulation.charters import identifier
from simulation.runs import check_healed
from simulation.staging import (
    NEWS_OF_CLUSTER_MAPS,
    all_replicas_in_sync,
    coordinator_of,
    cut_off,
    demand,
    have_coordinator,
    is_served,
    newest_cluster_map,
    primary_of,
    started,
    wait,
)
from simulation.world import NODE_TIMEOUT_MS, World

from pycluster.cluster.consensus.leases import GRANT_MS, LEASE_MS
from pycluster.cluster.map.changes import AddHost, AtomicChanges, Change, ChangeVoter
from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.cluster.map.member_changes import AddMember
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.cluster.messages.peers import Accept, AcceptDelta


def missed_version(seed: int) -> None:
    """A host misses one version of the cluster map and then receives the delta for the next."""
    world = started(seed)
    host = next(each for each in world.hosts.values() if not each.leads)
    first, second = (primary_of(world, shard.shard_id).incarnation for shard in world.cluster_map.shards[:2])
    known = newest_cluster_map(world).version
    world.lost = {(host.host_id, kind) for kind in NEWS_OF_CLUSTER_MAPS}
    world.kill(first)
    wait(world, lambda: newest_cluster_map(world).version > known, NODE_TIMEOUT_MS, "a primary was killed")
    world.lost.clear()
    world.kill(second)
    world.pass_time(1_000)
    demand(
        host.core is not None and host.core.cluster_map == newest_cluster_map(world),
        "L1: a host did not catch up with the newest cluster map",
    )
    check_healed(world)


def voters_change_twice(seed: int) -> None:
    """Raft's single-server membership bug of 2015: two changes in a row produce disjoint majorities."""
    world = started(seed, hosts=5, replicas=1)
    changed: list[float] = []
    host = coordinator_of(world)
    assert host.core is not None
    voters, wanted = host.core.cluster_map.voters, [each for each in world.hosts if each != host.host_id][:2]
    while len(changed) < 2 and world.timeline.now < 20_000:
        if wanted:
            host.core.propose(ChangeVoter(host_id=wanted.pop(0), is_voter=False), now_ms=host.now_ms)
            host.act()
        world.pass_time(5)
        now = host.core.cluster_map.voters
        if now != voters:
            demand(len({*now} ^ {*voters}) == 1, "S1: two voters changed in one version")
            voters = now
            changed.append(world.timeline.now)
    demand(len(changed) == 2, "L1: the voter changes did not complete")
    demand(changed[1] - changed[0] >= 0.95 * GRANT_MS, "S2: voters changed twice within one lease")


def deaf_host(seed: int) -> None:
    """TigerBeetle's livelock: a leader that can send but not receive prevents its own replacement."""
    world = started(seed)
    deaf = coordinator_of(world)
    world.network.cuts |= {(other, deaf.host_id) for other in world.hosts if other != deaf.host_id}
    wait(
        world,
        lambda: any(host.leads and host is not deaf for host in world.hosts.values()),
        3 * NODE_TIMEOUT_MS,
        "the coordinator stopped receiving",
    )
    wait(world, lambda: is_served(world), 4 * NODE_TIMEOUT_MS, "the coordinator stopped receiving")


def voter_restarts(seed: int) -> None:
    """A restarted voter has forgotten the leases that it granted, and could help replace a host that still
    holds one.
    """
    world = started(seed, shards=6, node_timeout_ms=400)
    coordinator = coordinator_of(world)
    host, voter = (each for each in world.hosts.values() if each is not coordinator)
    world.network.cuts |= {(host.host_id, coordinator.host_id), (coordinator.host_id, host.host_id)}
    world.pass_time(400)
    voter.core = None
    voter.start()
    # By then the other hosts have replied to the voter.
    world.pass_time(30)
    cut_off(world, host)
    world.pass_time(3_000)
    world.network.cuts.clear()
    check_healed(world)


def found_version_is_lost(seed: int) -> None:
    """Figure 8 of the Raft paper: a version that only one voter has accepted may still be replaced by
    another.
    """
    world = started(seed)
    first = coordinator_of(world)
    others = [host for host in world.hosts.values() if host is not first]
    world.lost = {(host.host_id, kind) for host in others for kind in (Accept, AcceptDelta)}
    world.kill(primary_of(world, world.cluster_map.shards[0].shard_id).incarnation)
    world.pass_time(300)
    first.core = None
    first.start()
    wait(world, lambda: world.coordinator() is not None, 9_000, "the coordinator restarted")
    world.pass_time(5)
    first.core = None
    world.lost.clear()
    world.kill(primary_of(world, world.cluster_map.shards[1].shard_id).incarnation)
    world.pass_time(3_000)
    first.start()
    check_healed(world)


def forgotten_promise(seed: int) -> None:
    """Figure 2 of the Raft paper: a voter is killed before its promise is durable, and then receives another
    prepare.
    """
    world = started(seed)
    first = coordinator_of(world)
    voter, second = (host for host in world.hosts.values() if host is not first)
    voter.disk_ms = 400
    cut_off(world, first)
    assert voter.core is not None
    before = voter.core.persistent_state().acceptor_state.promised
    while voter.core.persistent_state().acceptor_state.promised == before:
        world.pass_time(1)
    voter.core = None
    world.network.cuts.clear()
    cut_off(world, second)
    voter.start()
    world.kill(
        next(each.incarnation for each in world.living() if each.leads and each.host_id != second.host_id)
    )
    world.pass_time(1_000)
    world.network.cuts.clear()
    world.pass_time(2_000)
    check_healed(world)


def yesterdays_memory(seed: int) -> None:
    """Redis issues 13353 and 14137: a host starts from an old state file and votes based on it."""
    world = started(seed)
    first = coordinator_of(world)
    voter, third = (host for host in world.hosts.values() if host is not first)
    old = voter.disk
    cut_off(world, first)
    wait(world, lambda: voter.leads or third.leads, 9_000, "the coordinator was partitioned")
    world.pass_time(3 * NODE_TIMEOUT_MS)
    voter.core, voter.disk = None, old
    voter.start()
    world.pass_time(200)
    # The only host with current state goes down. The old coordinator has missed everything and requests a
    # lease.
    third.core = None
    world.lost = {(first.host_id, kind) for kind in NEWS_OF_CLUSTER_MAPS}
    world.network.cuts.clear()
    world.pass_time(LEASE_MS)
    world.lost.clear()
    world.pass_time(3 * NODE_TIMEOUT_MS)
    third.start()
    world.pass_time(3 * NODE_TIMEOUT_MS)


def older_host_stays(seed: int) -> None:
    """A host of a release without cluster-wide settings forms a quorum with a host that missed the newest
    setting.
    """
    world = started(seed)
    first = coordinator_of(world)
    older, third = (host for host in world.hosts.values() if host is not first)
    world.older.add(older.host_id)
    world.lost = {(third.host_id, kind) for kind in NEWS_OF_CLUSTER_MAPS}
    change = ChangeSettings(since=0, given={"hz": "20"})
    assert first.core is not None
    proposal = first.core.propose(change, now_ms=first.now_ms)
    first.act()
    world.pass_time(500)
    if proposal is not None and proposal.is_committed:
        world.invariants.handle_setting("hz", newest_cluster_map(world).settings.version)
    first.core = None
    world.lost.clear()
    wait(world, lambda: world.coordinator() is not None, 9_000, "the coordinator was killed")
    # The new coordinator fences the first host, which commits another version.
    world.pass_time(3 * NODE_TIMEOUT_MS)


def hosts_join(seed: int) -> None:
    """A cluster grows from one host to three, each with a node of every shard; then the first host fails."""
    world = started(seed, hosts=1, replicas=0)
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
    for process in world.living(first.host_id):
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
    have_coordinator(world, lambda core, now_ms: core.propose(AtomicChanges(tuple(changes)), now_ms=now_ms))
    wait(
        world,
        lambda: host_id in newest_cluster_map(world).hosts_by_id,
        NODE_TIMEOUT_MS,
        "adding a host was proposed",
    )
    world.join(newest_cluster_map(world), host_id)
