"""Large clusters over minutes of virtual time: bus traffic stays low while little changes."""

import pytest
from simulation.runs import Plan, run_plan
from simulation.traffic import MeteredWorld, measure
from support.tiers import RUN_ALL

from pycluster.cluster.messages.peers import HeartbeatReply, VoterReport

pytestmark = pytest.mark.extended


def test_hundred_node_cluster_survives_faults_with_low_bus_traffic():
    steps = 20 if RUN_ALL else 6
    run = run_plan(Plan(seed=1, hosts=5, nodes=100, steps=steps, pause_ms=6_000, pace=40.0))
    world = run.world
    assert world.timeline.now > steps * 5_000
    assert world.network.messages / len(world.hosts) / world.timeline.now * 1_000 < 100


def test_large_cluster_detects_a_crash_quickly_with_low_idle_traffic():
    traffic = measure(1, hosts=25, nodes=100)
    assert traffic.max_mbit < 1
    assert max(traffic.crash_ms) < 1_000
    # The full cluster map is 30 KB, and without deltas it would be sent to each host several times.
    assert traffic.crash_mbytes < 0.1


def test_non_voters_send_empty_voter_reports():
    reports = {}

    class RecordingWorld(MeteredWorld):
        def send(self, sender, receiver, message):
            if isinstance(message, HeartbeatReply):
                reports[sender.host_id] = message.report
            super().send(sender, receiver, message)

    world = RecordingWorld(1, hosts=9, nodes=18)
    world.run_until(5_000)
    voters = set(world.invariants.newest.voters)
    assert len(reports) == 8
    assert all((report == VoterReport()) == (host not in voters) for host, report in reports.items())
