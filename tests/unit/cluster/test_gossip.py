import random

import pytest

from pycluster.cluster.consensus.outbox import Outbox
from pycluster.cluster.controller.gossip import (
    ANTI_ENTROPY_INTERVAL_MS,
    QUIET_AFTER_MS,
    QUIET_INTERVAL_MS,
    Gossip,
)
from pycluster.cluster.controller.node_health import NodeHealth
from pycluster.cluster.map.cluster_map import Incarnation
from pycluster.cluster.messages.peers import GossipDigest, GossipUpdate
from pycluster.cluster.view import Health

HOSTS = [f"{number:040x}" for number in range(1, 4)]


class GossipHost:
    """A host with one node, which has the same id as the host."""

    def __init__(self, host_id, *, incarnation=1, started_ms=0):
        self.host_id, self.node_id = host_id, host_id
        self.nodes = NodeHealth([self.node_id], node_timeout_ms=1_000, now_ms=0)
        self.outbox, self.peers = Outbox(), [each for each in HOSTS if each != host_id]
        self.gossip = Gossip(host_id, incarnation * 2**32, self.outbox, random.Random(1), now_ms=started_ms)

    def start_node(self, run_id):
        self.nodes.handle_hello(Incarnation(node_id=self.node_id, run_id=run_id * 40), 1, "", 0, unix_ms=5)

    def poll(self, now_ms):
        self.gossip.handle_time(self.nodes, self.peers, now_ms=now_ms)
        return self.outbox.take_ready()

    def view_of(self, other):
        """Return the health and run id of `other`'s node as this host knows them, or None if it is
        unknown.
        """
        update = self.gossip._known.get(other.host_id)
        node = update and update.nodes.get(other.node_id)
        return node and (node.health, node.run_id)


def exchange(members, now_ms, *, is_lost=lambda message: False):
    """Deliver messages until none are pending; return how many were sent."""
    by_id, count = {member.host_id: member for member in members}, 0
    while sent := [(member.host_id, each) for member in members for each in member.poll(now_ms)]:
        for sender, envelope in sent:
            count += 1
            receiver = by_id.get(envelope.to)
            if receiver is None or is_lost(envelope.message):
                continue
            match envelope.message:
                case GossipUpdate() as update:
                    receiver.gossip.handle_update(sender, update)
                case GossipDigest() as digest:
                    receiver.gossip.handle_digest(sender, digest)
                case versions:
                    receiver.gossip.handle_version_vector(sender, versions)
        assert count < 100
    return count


def test_change_reaches_all_hosts_immediately():
    members = [GossipHost(host_id) for host_id in HOSTS]
    exchange(members, 0)
    members[0].start_node("a")
    exchange(members, 1)
    assert [each.view_of(members[0]) for each in members] == [(Health.ONLINE, "a" * 40)] * 3


def test_idle_hosts_send_only_periodic_digests():
    members = [GossipHost(host_id) for host_id in HOSTS]
    exchange(members, 0)
    assert exchange(members, ANTI_ENTROPY_INTERVAL_MS - 1) == 0
    sent = [each for member in members for each in member.poll(ANTI_ENTROPY_INTERVAL_MS)]
    assert len(sent) == 3
    assert all(isinstance(each.message, GossipDigest) for each in sent)


def test_anti_entropy_slows_down_until_the_next_change():
    members, quiet_ms = [GossipHost(host_id) for host_id in HOSTS], QUIET_AFTER_MS + QUIET_INTERVAL_MS
    for now_ms in range(0, quiet_ms, ANTI_ENTROPY_INTERVAL_MS):
        exchange(members, now_ms)
    rounds = range(quiet_ms, quiet_ms + 2 * QUIET_INTERVAL_MS, ANTI_ENTROPY_INTERVAL_MS)
    assert sum(exchange(members, now_ms) for now_ms in rounds) == 2 * len(members)
    exchange(members, rounds.stop)
    members[0].start_node("a")
    exchange(members, rounds.stop, is_lost=lambda message: isinstance(message, GossipUpdate))
    assert members[0].gossip.next_deadline_ms() == rounds.stop + ANTI_ENTROPY_INTERVAL_MS


def test_anti_entropy_repairs_a_lost_update():
    members = [GossipHost(host_id) for host_id in HOSTS]
    exchange(members, 0)
    members[0].start_node("a")
    exchange(members, 1, is_lost=lambda message: isinstance(message, GossipUpdate))
    assert members[1].view_of(members[0]) == (Health.LOADING, None)
    for round_number in range(1, 6):
        exchange(members, round_number * ANTI_ENTROPY_INTERVAL_MS)
    assert [each.view_of(members[0]) for each in members[1:]] == [(Health.ONLINE, "a" * 40)] * 2


def test_next_update_also_delivers_the_changes_of_a_lost_update():
    sender, receiver = GossipHost(HOSTS[0]), GossipHost(HOSTS[1])
    exchange([sender, receiver], 0)
    sender.start_node("a")
    sender.poll(1)
    sender.nodes.handle_exited(Incarnation(node_id=sender.node_id, run_id="a" * 40), unix_ms=6)
    exchange([sender, receiver], 2)
    assert receiver.view_of(sender) == (Health.FAIL, None)


def test_gossip_from_a_host_restored_to_an_older_incarnation_is_accepted():
    others = [GossipHost(host_id) for host_id in HOSTS[1:]]
    exchange([GossipHost(HOSTS[0], incarnation=7), *others], 0)
    restored = GossipHost(HOSTS[0], incarnation=2)
    restored.start_node("b")
    for round_number in range(1, 6):
        exchange([restored, *others], round_number * ANTI_ENTROPY_INTERVAL_MS)
    assert [each.view_of(restored) for each in others] == [(Health.ONLINE, "b" * 40)] * 2


@pytest.mark.parametrize("started_ms", [1, 400])
def test_gossip_from_a_restored_host_with_a_reused_incarnation_is_accepted(started_ms):
    before, others = GossipHost(HOSTS[0]), [GossipHost(host_id) for host_id in HOSTS[1:]]
    before.start_node("a")
    exchange([before, *others], 0)
    restored = GossipHost(HOSTS[0], started_ms=started_ms)
    restored.start_node("b")
    for round_number in range(1, 6):
        exchange([restored, *others], round_number * ANTI_ENTROPY_INTERVAL_MS)
    assert [each.view_of(restored) for each in others] == [(Health.ONLINE, "b" * 40)] * 2


def test_update_about_an_unknown_host_is_dropped():
    member = GossipHost(HOSTS[0])
    member.poll(0)
    member.gossip.handle_update(HOSTS[1], GossipUpdate(host_id="f" * 40, since_seq=0, seq=9, nodes=()))
    assert set(member.gossip._known) == {HOSTS[0]}


def test_removed_node_is_forgotten():
    members = [GossipHost(host_id) for host_id in HOSTS]
    members[0].nodes.set_members([members[0].node_id, removed := "9" * 40])
    members[0].start_node("a")
    exchange(members, 0)
    assert removed in members[1].gossip._known[HOSTS[0]].nodes
    members[1].gossip.forget_nodes({removed})
    assert [*members[1].gossip._known[HOSTS[0]].nodes] == [members[0].node_id]
