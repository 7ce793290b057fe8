"""Clients whose connections a proxy or a relay forwards to a primary on another host."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
from hosts.machines import Host
from support.waiting import wait_until

from pycluster.chaos.namespaces import Lan

REDIS_PORT, PLAIN_PORT = 6379, 6381
MISSED_PROBE_S = 2.0
EPHEMERAL_PORTS = 200
PORT_RANGE = Path("/proc/sys/net/ipv4/ip_local_port_range")


@pytest.fixture
def pair(hosts: tuple[Host, ...]) -> tuple[Host, Host]:
    """The host with the primaries, and a host that forwards to them."""
    first, second, _ = hosts
    first.up(
        *("--nodes", "1", "--replicas", "0", "--cluster-node-timeout", "20000"),
        *("--redis-port", str(REDIS_PORT), "--plain-port", str(PLAIN_PORT), "--placement", "manual"),
    )
    second.join(first)
    return first, second


@pytest.mark.extended
def test_workers_of_a_silent_host_consume_no_job_until_it_responds(lan: Lan, pair: tuple[Host, Host]) -> None:
    first, second = pair
    ports = (REDIS_PORT, PLAIN_PORT)
    with ExitStack() as stack, ThreadPoolExecutor(len(ports)) as pool:
        producers = [stack.enter_context(first.client(port, is_admin=True)) for port in ports]
        pops = [pool.submit(stack.enter_context(second.client(port)).brpop, "jobs") for port in ports]
        wait_until(lambda: all(each.info()["blocked_clients"] for each in producers), "the workers to block")

        with lan.partition([first.machine], [second.machine]):
            time.sleep(MISSED_PROBE_S)
            for each in producers:
                each.lpush("jobs", "first", "second")
                assert each.rpop("jobs") == b"first"

        assert [each.result() for each in pops] == [(b"jobs", b"second")] * len(ports)


@pytest.mark.extended
def test_short_connections_do_not_exhaust_the_ephemeral_ports(pair: tuple[Host, Host]) -> None:
    _, second = pair
    original = second.machine.run(PORT_RANGE.read_text)
    second.machine.run(lambda: PORT_RANGE.write_text(f"40000 {40000 + EPHEMERAL_PORTS}"))
    try:
        for port in (REDIS_PORT, PLAIN_PORT):
            with second.client(port) as client:
                for count in range(1, 2 * EPHEMERAL_PORTS):
                    assert client.incr("visits") == count
                    client.connection_pool.disconnect()
    finally:
        second.machine.run(lambda: PORT_RANGE.write_text(original))
