"""One of three hosts is partitioned, unable to send, or rebooted. Writes resume and no acknowledged write is
lost.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from functools import partial

import pytest
from hosts.clients import Writer
from hosts.machines import PORT, Host, wait_for_replicas, wait_for_voters
from support.waiting import wait_until

from pycluster.chaos.hosts import primary_host_ids
from pycluster.chaos.namespaces import Lan

KEYS = ("one", "two")
"""One key in each half of the slot range."""
SHARDS = 2


@pytest.fixture
def cluster_hosts(hosts: tuple[Host, ...]) -> tuple[Host, ...]:
    """Two shards with a node on each host. A write is acknowledged once a second host has it."""
    first, *others = hosts
    first.up("--nodes", str(SHARDS), "--replicas", "0", "--consistency", "acknowledged")
    for host in others:
        host.join(first)
    wait_for_voters(first, 3)
    wait_for_replicas(first, 2)
    return hosts


def _cut_off(lan: Lan, host: Host) -> AbstractContextManager[None]:
    return lan.isolate(host.machine)


def _outbound_dropped(lan: Lan, host: Host) -> AbstractContextManager[None]:
    return lan.outbound_dropped(host.machine)


@contextmanager
def _rebooted(_lan: Lan, host: Host) -> Iterator[None]:
    host.power_cut()
    yield
    host.cli.succeed("up", "--detach")


@pytest.mark.parametrize(
    "fault",
    [
        _cut_off,
        pytest.param(_outbound_dropped, marks=pytest.mark.extended("the same test with _cut_off")),
        pytest.param(_rebooted, marks=pytest.mark.extended("the same test with _cut_off")),
    ],
)
def test_writes_resume_on_other_hosts_when_a_host_is_lost(
    lan: Lan, cluster_hosts: tuple[Host, ...], fault: Callable[[Lan, Host], AbstractContextManager[None]]
) -> None:
    lost, *others = cluster_hosts
    addresses = [(host.machine.address, PORT + index) for host in cluster_hosts for index in range(SHARDS)]
    with Writer(lan.machines[-1], addresses, KEYS, **lost.redis_options).running() as writer:
        writer.wait_for_all()
        with fault(lan, lost):
            wait_until(lambda: lost.host_id not in primary_host_ids(others[0].cluster_map), "the failover")
            writer.wait_for_all()
            if fault is not _rebooted:
                assert "reaches fewer than 2 of the 3 voting hosts" in lost.set(
                    KEYS[0], "lost", is_local=True
                )
            wait_until(
                lambda: others[0].cluster_map.hosts_by_id[lost.host_id].is_fenced, "the host to be fenced"
            )
        wait_for_replicas(others[0], 2)
        writer.wait_for_all()
    for host in cluster_hosts:
        wait_until(partial(_has_all, host, writer.acknowledged), "all acknowledged writes")


def _has_all(host: Host, acknowledged: Mapping[str, int]) -> bool:
    return all(int(host.get(key) or 0) >= number for key, number in acknowledged.items())
