"""A whole zone fails in acknowledged mode. Writes resume and no acknowledged write is lost."""

import itertools
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from hosts.checklist import PASSWORD
from hosts.clients import BackgroundClient, cluster_client
from hosts.machines import PORT, Host, wait_for_voters
from support.tiers import LOAD_PAUSE_S
from support.waiting import wait_until

from pycluster.chaos.namespaces import Lan
from pycluster.client import Cluster, ClusterError, ReadFrom

KEY = "numbers"


class SetWriter(BackgroundClient):
    """Adds new numbers to a set, so that a later write cannot hide a lost one."""

    def __init__(self, host: Host) -> None:
        super().__init__(host.setup.client_machine)
        self._host = host
        self.acknowledged: list[int] = []

    def wait_for_writes(self) -> None:
        count = len(self.acknowledged)
        wait_until(lambda: len(self.acknowledged) > count + 20, "more acknowledged writes")

    def _work(self) -> None:
        with Cluster(self._host.machine.address, PORT, **self._host.cluster_options) as client:
            for number in itertools.takewhile(lambda _: not self._should_stop, itertools.count()):
                try:
                    client.sadd(KEY, number)
                except ClusterError:
                    continue  # The write may or may not have been applied.
                self.acknowledged.append(number)
                time.sleep(LOAD_PAUSE_S)


@pytest.fixture
def fourth(lan: Lan, hosts: tuple[Host, ...], tmp_path: Path) -> Iterator[Host]:
    """A fourth host."""
    machine = lan.machines[3]
    yield Host(machine, tmp_path / "host-3", hosts[0].setup)
    machine.kill_all()


@pytest.mark.extended("the simulator covers the loss of a zone")
def test_no_acknowledged_write_is_lost_with_the_primary_zone(
    hosts: tuple[Host, ...], fourth: Host, tmp_path: Path
) -> None:
    first, second, third = hosts
    first.up("--zone", "a", "--nodes", "1", "--replicas", "0", "--consistency", "acknowledged")
    (config := tmp_path / "zone.conf").write_text("zone a\n")
    second.join(first, "--config", str(config))
    third.join(first, "--zone", "b")
    fourth.join(first)
    assert "availability-zone" not in fourth.cli.config.settings
    fourth.cli.succeed("up", "--zone", "c")
    wait_for_voters(first, 3)
    tolerance = "can lose any one of the zones a, b, c"
    wait_until(lambda: tolerance in third.cli.run("status").stdout, "the voters to spread")
    assert fourth.node().info()["availability_zone"] == "c"
    wait_until(lambda: _zones_read_from(first, "c") == {"c"}, "local reads")
    with SetWriter(fourth).running() as writer:
        writer.wait_for_writes()
        first.machine.kill_all()
        second.machine.kill_all()
        writer.wait_for_writes()

    def stored() -> set[int]:
        with cluster_client(fourth) as client:
            return set(map(int, client.smembers(KEY)))

    assert stored() >= set(writer.acknowledged)
    wait_until(lambda: "cannot lose zone b" in third.cli.run("doctor").stdout, "the fence of zone a")


def _zones_read_from(seed: Host, zone: str) -> set[str]:
    script = "return string.match(redis.call('INFO', 'server'), 'availability_zone:(%w*)')"
    with cluster_client(
        seed, username="default", password=PASSWORD, read_from=ReadFrom.ANY, zone=zone, decode_responses=True
    ) as client:
        return {client.execute("EVAL_RO", script, 1, KEY) for _ in range(20)}
