"""Lagging and fenced hosts must not add load, or a brief CPU shortage would sustain itself."""

from collections import Counter
from functools import partial
from unittest.mock import patch

import pytest
from simulation.world import World

from pycluster.cluster.consensus.proposer import Coordinator
from pycluster.cluster.host import Host
from pycluster.cluster.map.changes import SetHostFenced
from pycluster.cluster.map.host_changes import ChangeHostAddress
from pycluster.cluster.messages.peers import CommittedDelta, CommittedMap, Heartbeat, LeaseRequest

LAG_MS = 1_500


class LaggingWorld(World):
    """Five voters and `non_voters` other hosts. The `lagging` hosts process each message `LAG_MS` late."""

    def __init__(self, non_voters: int) -> None:
        self.lagging: set[str] = set()
        self.received: Counter[tuple[str, type]] = Counter()
        super().__init__(1, hosts=5 + non_voters, shards=1, pace=1e6)
        self.non_voters = list(self.hosts)[:non_voters]
        self.run_until(3_000)

    def send(self, sender, receiver, message):
        self.received[receiver, type(message)] += 1
        deliver = partial(super().send, sender, receiver, message)
        self.timeline.after(LAG_MS if receiver in self.lagging else 0, deliver)

    def fenced(self):
        return {host.host_id for host in self.invariants.newest.hosts if host.is_fenced}

    def commit_versions(self, count):
        """Commit a version every 100 ms, as automatic placement does."""
        for port in range(1, count + 1):
            host = self.coordinator()
            assert host is not None
            assert host.core is not None
            change = ChangeHostAddress(host_id=host.host_id, bus_host="127.0.0.1", bus_port=port)
            host.core.propose(change, now_ms=host.now_ms)
            host.run_core()
            self.advance(100)


def test_lagging_host_receives_no_more_maps_or_heartbeats_than_a_healthy_host():
    world = LaggingWorld(2)
    slow, healthy = world.non_voters
    world.lagging = {slow}
    world.commit_versions(40)
    assert world.fenced() == {slow}
    world.received.clear()
    world.commit_versions(30)
    for kind in (CommittedDelta, CommittedMap, Heartbeat):
        assert world.received[slow, kind] <= world.received[healthy, kind], kind


def test_lease_requests_of_fenced_hosts_do_not_run_the_timers():
    world = LaggingWorld(1)
    world.lagging = set(world.non_voters)
    world.advance(4_000)
    (fenced,) = world.fenced()
    request = LeaseRequest(round=1, version=world.invariants.newest.version, got_recent_reply=False)
    voters = [world.hosts[voter].core for voter in world.invariants.newest.voters]
    with patch.object(Host, "handle_time") as handle_time:
        for voter in voters:
            assert voter is not None
            assert voter.wake_ms is not None
            voter.handle_message(fenced, request, now_ms=voter.wake_ms - 1)
    handle_time.assert_not_called()


@pytest.mark.extended
@pytest.mark.parametrize("disk_ms", [3, 100])
def test_hosts_that_fail_and_return_together_share_proposals_and_versions(disk_ms):
    world = LaggingWorld(10)
    for host in world.hosts.values():
        host.disk_ms = disk_ms
    with patch.object(Coordinator, "propose", autospec=True, side_effect=Coordinator.propose) as propose:
        world.lagging = set(world.non_voters)
        world.advance(4_000)
        assert world.fenced() == world.lagging
        world.lagging = set()
        world.advance(1_500)
    assert not world.fenced()
    assert sum(isinstance(call.args[1], SetHostFenced) for call in propose.call_args_list) == 2 * 10
    assert len({host.fence_changed_version for host in world.invariants.newest.hosts[:10]}) <= 3
