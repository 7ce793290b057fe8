"""A host that is cut off from the quorum grants no lock and serves no read, at any kind of port."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
import redis
from hosts.machines import PORT, Host, wait_for_replicas, wait_for_voters
from support.waiting import wait_until

from pycluster.chaos.namespaces import Lan
from pycluster.client import Cluster, ClusterError
from pycluster.client.patterns import Lock
from pycluster.supervisor.directory.bus_state import lease_error

REDIS_PORT, CACHE_PORT, PLAIN_PORT = 6379, 6380, 6381
PORTS = (PORT, REDIS_PORT, CACHE_PORT, PLAIN_PORT)


def is_refused(client: redis.Redis) -> bool:
    try:
        client.get("session")
    except redis.exceptions.ClusterDownError, redis.ConnectionError:
        return True
    return False


@pytest.mark.extended("test_primary_that_may_have_been_replaced_grants_nothing")
@pytest.mark.without("tls", reason="the clients connect in plaintext from the isolated host")
def test_cut_off_host_grants_no_lock_and_stops_serving_reads(lan: Lan, hosts: tuple[Host, ...]) -> None:
    first, second, third = hosts
    first.up(
        *("--nodes", "1", "--replicas", "0", "--placement", "manual"),
        *("--redis-port", str(REDIS_PORT), "--cache-port", str(CACHE_PORT), "--plain-port", str(PLAIN_PORT)),
    )
    second.join(first)
    third.join(first)
    wait_for_voters(first, 3)
    wait_for_replicas(first, 1)
    with ExitStack() as stack, first.machine.in_namespace():
        readers = [stack.enter_context(first.client(port, is_local=True)) for port in PORTS]
        clusters = [
            stack.enter_context(Cluster(first.machine.address, port, **first.cluster_options))
            for port in PORTS
        ]
        for reader, cluster in zip(readers, clusters, strict=True):
            assert reader.set("session", "ada")
            with Lock(cluster, "report") as held:
                held.check()

        def is_granted(cluster: Cluster[bytes]) -> bool:
            try:
                Lock(cluster, f"report:{id(cluster)}", wait=0).acquire()
            except ClusterError:
                return False
            return True

        with lan.isolate(first.machine), ThreadPoolExecutor(len(PORTS)) as threads:
            assert not any(threads.map(is_granted, clusters))
            assert lease_error(first.cli.directory) is not None
            wait_until(lambda: all(threads.map(is_refused, readers)), "the reads to fail")
            with first.node() as node:
                assert node.readonly()
                assert node.get("session") == "ada"
            assert "voting hosts" in first.cli.run("doctor").stdout
