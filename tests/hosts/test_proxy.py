"""A proxy port on three hosts: every host serves all keys, also after the loss of a primary's host."""

from contextlib import ExitStack

import redis
from hosts.machines import Host, wait_for_replicas, wait_for_voters
from redis.backoff import NoBackoff
from redis.retry import Retry

from pycluster.chaos.namespaces import Lan

PROXY_PORT = 6379
KEYS = [f"key:{number}" for number in range(20)]


def test_every_host_serves_all_keys_and_hides_the_loss_of_a_host(lan: Lan, hosts: tuple[Host, ...]) -> None:
    lost, *others = hosts
    layout = ("--nodes", "2", "--replicas", "0", "--consistency", "acknowledged")
    lost.up(
        *layout, "--proxy-port", f"{PROXY_PORT},timeout=60", "--proxy-workers", "2", "--protected-mode", "no"
    )
    for host in others:
        host.join(lost)
        assert (host.cli.config.proxy_ports, host.cli.config.proxy_workers) == (
            lost.cli.config.proxy_ports,
            2,
        )
    wait_for_voters(lost, 3)
    wait_for_replicas(lost, 2)
    with lan.machines[3].in_namespace(), ExitStack() as stack:
        clients = [
            stack.enter_context(
                redis.Redis(host.machine.address, PROXY_PORT, socket_timeout=90, retry=Retry(NoBackoff(), 0))
            )
            for host in hosts
        ]
        for count, client in enumerate(clients, start=1):
            assert [client.incr(key) for key in KEYS] == [count] * len(KEYS)
        with lan.isolate(lost.machine):
            for count, client in enumerate(clients[1:], start=len(clients) + 1):
                assert [client.incr(key) for key in KEYS] == [count] * len(KEYS)
