"""Operator actions that run concurrently with the faults."""

import random
from functools import partial

import attrs
from simulation.cluster_maps import identifier
from simulation.exports import written_slots_in
from simulation.world import World

from pycluster.cluster.consensus.proposer import Proposal
from pycluster.cluster.map.changes import ChangeVoter
from pycluster.cluster.map.member_changes import AddMember
from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.cluster.slots import compress_to_ranges
from pycluster.cluster.view import ShardId


class OperatorActions:
    """One method per kind of action. Each returns a description for the log."""

    def __init__(self, world: World) -> None:
        self.world = world
        self._joined = 0

    def switch_over(self, rng: random.Random) -> str:
        """Request a switchover of a random shard."""
        host = self.world.coordinator()
        shard = rng.choice(self.world.cluster_map.shards)
        if host is None or host.core is None:
            return "skip switch_over: no coordinator"
        host.core.begin_switchover(shard.shard_id, None, now_ms=host.now_ms)
        host.run_core()
        return f"switch over shard {shard.shard_id[-2:]}"

    def join_node(self, rng: random.Random) -> str:
        """Add a replica to a random shard and start it."""
        host, shard = self.world.coordinator(), rng.choice(self.world.cluster_map.shards)
        if (
            host is None
            or host.core is None
            or len(self.world.members) >= 2 * len(self.world.cluster_map.members)
        ):
            return "skip join_node: no coordinator, or too many nodes"
        template = rng.choice(self.world.cluster_map.members)
        self._joined += 1
        node_id = identifier("d", self._joined)
        member = attrs.evolve(template, node_id=node_id, shard_id=shard.shard_id, name=node_id[-2:])
        host.core.propose(AddMember(member=member), now_ms=host.now_ms)
        host.run_core()
        self.world.timeline.after(100, partial(self.world.restart, node_id))
        return f"add a node to shard {shard.shard_id[-2:]}"

    def leave_node(self, rng: random.Random) -> str:
        """Remove a replica from the cluster and stop its process."""
        return self._move_or_remove_replica(rng, None)

    def move_node(self, rng: random.Random) -> str:
        """Move a replica to another shard."""
        shards = [shard.shard_id for shard in self.world.cluster_map.shards if not shard.plain_port]
        return self._move_or_remove_replica(rng, rng.choice(shards) if shards else None)

    def move_slots(self, rng: random.Random) -> str:
        """Migrate random slots between two shards."""
        host = self.world.coordinator()
        if host is None or host.core is None:
            return "skip move_slots: no coordinator"
        shards = [shard for shard in host.core.cluster_map.shards if not shard.plain_port]
        source, target = rng.sample(shards, 2)
        owned = sorted(written_slots_in(source.slots))
        slots = rng.sample(owned, rng.randrange(len(owned) + 1))
        transfer = Transfer(source=source.shard_id, target=target.shard_id, slots=compress_to_ranges(slots))
        host.core.begin_migration(transfer, now_ms=host.now_ms)
        host.run_core()
        return f"move {len(slots)} slots from shard {source.shard_id[-2:]} to {target.shard_id[-2:]}"

    def change_voters(self, rng: random.Random) -> str:
        """Propose two voter changes back to back."""
        coordinator = self.world.coordinator()
        if coordinator is None or coordinator.core is None:
            return "skip change_voters: no coordinator"
        toggled = []
        for _ in range(2):
            core = coordinator.core
            voters = core.cluster_map.voters
            host_id = rng.choice(sorted(self.world.hosts))
            if host_id in voters and not self._keeps_majority({*voters} - {host_id}):
                continue
            core.propose(
                ChangeVoter(host_id=host_id, is_voter=host_id not in voters), now_ms=coordinator.now_ms
            )
            coordinator.run_core()
            toggled.append(host_id[-2:])
            self.world.advance(rng.uniform(0, 50))
        return f"toggle voters: {' '.join(toggled)}"

    def _keeps_majority(self, voters: set[str]) -> bool:
        """Whether at least two `voters` remain, and most of them can vote. A host that is down may boot from
        a restored disk, and then cannot vote.
        """
        cores = [self.world.hosts[voter].core for voter in voters]
        unable = sum(core is None or not core._consensus._stale_state_check.may_vote for core in cores)
        return len(voters) >= 2 and 2 * unable < len(voters)

    def change_settings(self, rng: random.Random) -> str:
        """Change a cluster-wide setting."""
        host = self.world.coordinator()
        if host is None or host.core is None:
            return "skip change_settings: no coordinator"
        name, value = rng.choice(("hz", "maxmemory", "timeout")), str(rng.randrange(1_000))
        change = ChangeSettings(since=host.core.cluster_map.settings.version, given={name: value})
        proposal = host.core.propose(change, now_ms=host.now_ms)
        host.run_core()
        if proposal is not None:
            self._await_setting(proposal, name, value)
        return f"set {name} to {value}"

    def _await_setting(self, proposal: Proposal, name: str, value: str) -> None:
        """Poll a proposed settings change, and record it in the invariants once it is confirmed."""
        if not proposal.is_done:
            self.world.timeline.after(5, partial(self._await_setting, proposal, name, value))
        elif not proposal.problem:
            entries = self.world.invariants.newest.settings.entries
            versions = [each.version for each in entries if (each.name, each.value) == (name, value)]
            self.world.invariants.handle_setting(name, max(versions, default=0))

    def _move_or_remove_replica(self, rng: random.Random, shard_id: ShardId | None) -> str:
        """Move a spare replica to the shard `shard_id`, or remove it from the cluster if that is None."""
        host = self.world.coordinator()
        if host is None or host.core is None:
            return "skip moving or removing a replica: no coordinator"
        cluster_map = host.core.cluster_map
        replicas = [
            member.node_id
            for shard in cluster_map.shards
            for member in cluster_map.members_by_shard[shard.shard_id]
            if member.node_id != shard.primary_id
            and len(cluster_map.members_by_shard[shard.shard_id]) > 2 + self.world.ack_replicas
            and (shard_id is None or (shard_id != shard.shard_id and not shard.plain_port))
        ]
        if not replicas:
            return "skip moving or removing a replica: no shard has a spare one"
        node_id = rng.choice(replicas)
        host.core.begin_replica_move(node_id, shard_id, now_ms=host.now_ms)
        host.run_core()

        def kill_if_removed() -> None:
            for process in self.world.live_processes():
                if process.incarnation.node_id == node_id and node_id not in self.world.members:
                    self.world.kill(process.incarnation, restart=False)

        self.world.timeline.after(6_000, kill_if_removed)
        return f"let {node_id[-2:]} {'leave' if shard_id is None else f'move to shard {shard_id[-2:]}'}"
