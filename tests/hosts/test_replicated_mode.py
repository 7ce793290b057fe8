"""By default, a Redis port answers a write once a replica on another host has it."""

import itertools
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from typing import Any

import pytest
import redis
from hosts.machines import Host, primary_host, running_witness, wait_for_replicas, wait_for_voters
from support.processes import suspended
from support.waiting import wait_until

from pycluster.chaos.namespaces import Lan
from pycluster.client import Cluster
from pycluster.client.patterns import Lock
from pycluster.cluster.map.cluster_map import ShardRecord
from pycluster.cluster.shard_mode import Consistency

REDIS_PORT = 6379


def shard_of(host: Host) -> ShardRecord:
    return next(each for each in host.cluster_map.shards if each.plain_port == REDIS_PORT)


@pytest.fixture
def pair(hosts: tuple[Host, ...]) -> Iterator[tuple[Host, Host]]:
    """The hosts of a Redis port's primary and of its only replica. The third host is a witness."""
    first, second, third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--redis-port", f"{REDIS_PORT},timeout=60")
    second.join(first)
    with running_witness(third, first):
        wait_for_voters(first, 3)
        wait_for_replicas(first, 1)
        wait_until(lambda: confirming_count(first) == 1, "replicated mode")
        assert primary_host(hosts, REDIS_PORT) is first
        yield first, second


def confirming_count(host: Host) -> Any:
    with host.client(REDIS_PORT, is_admin=True) as client:
        return client.info("replication").get("confirming_replicas")


@contextmanager
def queueing(client: Any, answered: list[int]) -> Iterator[None]:
    """Push numbered jobs in the background, and raise the first error at the end."""
    should_stop = threading.Event()

    def push() -> None:
        for number in itertools.count():
            client.rpush("jobs", number)
            answered.append(number)
            if should_stop.wait(0.002):
                return

    with ThreadPoolExecutor(1) as pool:
        pushing = pool.submit(push)
        try:
            wait_until(lambda: bool(answered) or pushing.done(), "the first job")
            yield
        finally:
            should_stop.set()
        pushing.result()


def test_partition_loses_no_answered_job(lan: Lan, pair: tuple[Host, Host]) -> None:
    cut_off, survivor = pair
    answered: list[int] = []
    with cut_off.client(REDIS_PORT, is_local=True, socket_timeout=2) as producer:
        producer.rpush("jobs", -1)
        with lan.isolate(cut_off.machine):
            with suppress(redis.RedisError):
                for number in range(1_000):
                    producer.rpush("jobs", number)
                    answered.append(number)
            with survivor.client(REDIS_PORT) as consumer:
                assert (answered, consumer.lrange("jobs", 0, -1)) == ([], [b"-1"])
                assert consumer.rpush("jobs", "without a replica") == 2


@pytest.mark.extended("test_redis_port_may_await_a_replica_that_it_hides")
def test_lock_that_may_be_skipped_in_an_outage_waits_for_a_lost_replica(pair: tuple[Host, Host]) -> None:
    first, second = pair
    with (
        first.setup.client_machine.in_namespace(),
        Cluster(first.machine.address, REDIS_PORT, timeout_s=60, **first.cluster_options) as client,
        second.frozen(),
        Lock(client, "report", ttl=60, outage="allow") as held,
    ):
        assert held.token


@pytest.mark.extended
def test_clients_see_the_mode_and_cannot_set_it(pair: tuple[Host, Host]) -> None:
    first, second = pair
    with first.client(REDIS_PORT, is_admin=True) as client:
        assert client.config_get("consistency") == {"consistency": "replicated"}
        with pytest.raises(redis.ResponseError, match="in replicated mode; run `pycluster up --consistency"):
            client.config_set("consistency", "eventual")
    assert f"port {REDIS_PORT}: replicated mode" in second.cli.succeed("status")


@pytest.mark.extended
def test_up_returns_once_a_new_port_has_a_replica_on_another_host(hosts: tuple[Host, ...]) -> None:
    first, second, _ = hosts
    first.up("--nodes", "1", "--placement", "auto", "--replicas", "1")
    second.join(first)
    first.cli.succeed("up", "--redis-port", str(REDIS_PORT))
    assert shard_of(first).is_replicated
    assert first.cluster_map.remote_in_sync(shard_of(first))


@pytest.mark.extended
def test_silent_replica_delays_writes_but_no_read(pair: tuple[Host, Host]) -> None:
    first, second = pair
    [replica] = [index for index, plan in enumerate(second.cli.config.nodes) if plan.plain_port]
    with first.client(REDIS_PORT) as writer, first.client(REDIS_PORT) as reader:
        writer.set("key", "old")
        with suspended(second.cli.node_process(replica)), ThreadPoolExecutor(1) as pool:
            written = pool.submit(writer.set, "key", "new")
            wait_until(lambda: reader.get("key") == b"new", "the write to run")
            assert not written.done()
            assert written.result()
    wait_until(lambda: confirming_count(first) == 1, "the replica to rejoin")


@pytest.mark.extended
def test_rolling_restart_fails_no_write(pair: tuple[Host, Host]) -> None:
    first, second = pair
    answered: list[int] = []
    # A proxy's restart would close a TLS connection.
    with first.client(REDIS_PORT, is_local=True) as client:
        with queueing(client, answered):
            for host in (first, second):
                host.cli.succeed("restart", "--rolling")
        assert [int(job) for job in client.lrange("jobs", 0, -1)] == answered


@pytest.mark.extended
def test_explicit_consistency_of_a_port_replaces_the_default(pair: tuple[Host, Host]) -> None:
    first, _ = pair
    first.cli.succeed("up", "--redis-port", f"{REDIS_PORT},consistency=acknowledged")
    wait_until(lambda: shard_of(first).mode.consistency is Consistency.ACKNOWLEDGED, "the port's mode")
    assert [each.mode.consistency for each in first.cluster_map.shards if each.slots] == [None]
    first.cli.succeed("up", "--redis-port", f"{REDIS_PORT},consistency=eventual", "--yes")
    wait_until(lambda: shard_of(first).mode.consistency is None, "eventual mode")
    assert confirming_count(first) is None
