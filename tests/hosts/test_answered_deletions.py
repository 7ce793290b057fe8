"""A deletion that any port has answered survives the loss of the primary's host."""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait

import pytest
import redis
from hosts.machines import PORT, Host, primary_host, running_witness, wait_for_replicas, wait_for_voters
from support.processes import suspended
from support.waiting import wait_until

from pycluster.chaos.namespaces import Lan

CACHE_PORT = 6380
NODE_TIMEOUT_S = 2
KEYS = [f"session:{number}" for number in range(50)]

pytestmark = pytest.mark.extended("tests/replication/test_answered_deletions.py")


@pytest.fixture
def pair(hosts: tuple[Host, ...]) -> Iterator[tuple[Host, Host]]:
    """The hosts of a cache's primary and of its only replica. The third host is a witness."""
    first, second, third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--cache", "64mb", "--cache-port", str(CACHE_PORT))
    second.join(first)
    with running_witness(third, first):
        wait_for_voters(first, 3)
        wait_for_replicas(first, 1)
        assert primary_host(hosts) is first
        with first.client(CACHE_PORT) as client:
            client.mset(dict.fromkeys(KEYS, "logged in"))
            client.delete("missing")  # waits until the replica has the sessions
        yield first, second


@pytest.mark.parametrize("port", [PORT, CACHE_PORT])
def test_primary_that_is_cut_off_answers_no_deletion(lan: Lan, pair: tuple[Host, Host], port: int) -> None:
    cut_off, survivor = pair
    with cut_off.client(port, is_local=True) as client:
        assert client.delete(KEYS[0]) == 1
        with lan.isolate(cut_off.machine):
            with pytest.raises(redis.RedisError):
                client.delete(KEYS[1])
            with survivor.client(CACHE_PORT) as reader:
                assert reader.mget(KEYS[:2]) == [None, b"logged in"]


def test_split_deletion_outlasts_the_loss_of_the_replicas_host(pair: tuple[Host, Host]) -> None:
    first, second = pair
    with first.client(CACHE_PORT) as client, second.frozen():
        assert client.delete(*KEYS) == len(KEYS)
        wait_until(lambda: not first.cluster_map.shards[0].in_sync_set, "the replica to leave the set")


def test_planned_stops_neither_fail_nor_delay_deletions(pair: tuple[Host, Host]) -> None:
    first, second = pair

    def stop_hosts() -> None:
        for host in pair:
            host.cli.succeed("restart", "--rolling")
        second.cli.succeed("down")

    longest_s, is_last = 0.0, False
    with first.client(CACHE_PORT, is_local=True) as client, ThreadPoolExecutor(1) as pool:
        stops = pool.submit(stop_hosts)
        while not is_last:
            is_last, started_s = bool(wait([stops], timeout=0.01).done), time.monotonic()
            client.set(KEYS[0], "logged in")
            assert client.delete(KEYS[0]) == 1
            longest_s = max(longest_s, time.monotonic() - started_s)
        stops.result()
    assert longest_s < NODE_TIMEOUT_S


def test_explicit_eventual_mode_does_not_wait(pair: tuple[Host, Host]) -> None:
    first, second = pair
    first.cli.succeed("config", "set", "consistency", "eventual", "--yes")
    with first.client(PORT) as client, suspended(second.cli.node_process(0)):
        assert client.delete(KEYS[0]) == 1
        assert first.cluster_map.shards[0].in_sync_set
    wait_for_replicas(first, 1)
    first.cli.succeed("config", "unset", "consistency")
    with (
        first.client(PORT, socket_timeout=NODE_TIMEOUT_S / 4) as client,
        suspended(second.cli.node_process(0)),
        pytest.raises(redis.TimeoutError),
    ):
        client.delete(KEYS[1])
