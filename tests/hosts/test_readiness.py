"""`/ready` directs a load balancer to the hosts whose ports work, and never rejects all of them."""

import pytest
from hosts.diagnosis import METRICS_PORT
from hosts.machines import Host, wait_for_placement, wait_for_voters
from support.waiting import wait_until

from pycluster.chaos.namespaces import Lan

READY, CUT_OFF = "200 ready", "503 cannot reach the primary"


def readiness(host: Host) -> str:
    try:
        return "{} {}".format(*host.fetch(METRICS_PORT, "/ready", is_local=True))
    except ConnectionRefusedError:
        return "starting"


@pytest.mark.extended
@pytest.mark.timeout(300)
def test_hosts_that_cannot_reach_each_others_primaries_are_unready(lan: Lan, hosts: tuple[Host, ...]) -> None:
    def expect(*replies: str) -> None:
        wait_until(
            lambda: all(map(str.startswith, map(readiness, hosts), replies, strict=False)),
            f"the replies {replies}",
        )

    first, second, third = hosts
    options = ("--nodes", "1", "--metrics-port", str(METRICS_PORT))
    first.up(*options, "--placement", "auto", "--replicas", "0", "--cache-port", "6380")
    for host in (second, third):
        host.join(first, *options)
    wait_for_voters(first, 3)
    wait_for_placement(*hosts)
    assert sum(bool(shard.slots) for shard in first.cluster_map.shards) == 3
    expect(READY, READY, READY)
    with lan.partition([second.machine], [third.machine]):
        expect(READY, CUT_OFF, CUT_OFF)
        wait_until(lambda: second.fetch(METRICS_PORT, "/ready")[0] == 503, "the reply to a load balancer")
        # The third host's shard has no replica, so no host can serve it now.
        third.machine.kill_all()
        expect(READY, READY)
