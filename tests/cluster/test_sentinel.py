"""Sentinel clients can use a plain port as their sentinel, and keep working after a primary dies."""

import os
import signal
from collections.abc import Iterator
from functools import partial
from urllib.parse import urlsplit

import pytest
import redis
from django_redis.cache import RedisCache  # type: ignore[import-untyped]
from redis.backoff import ConstantBackoff
from redis.retry import Retry
from redis.sentinel import Sentinel
from support.django_settings import configure_django
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.supervisor.testing.local_cluster import LocalCluster

RETRIES_MAX = 600
"""Retries are 0.1 s apart."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    """Two nodes for the slots, and two for a plain port with the master names `main` and `sessions`."""
    names = {"sentinel-master-names": "main sessions"}
    with LocalCluster(nodes=2, replicas=1, plain_port=0, settings=names) as running:
        yield running


@pytest.fixture(scope="module")
def port(cluster: LocalCluster) -> int:
    """The plain port."""
    return urlsplit(cluster.plain_url).port or 0


def kill_primary(port: int) -> None:
    """Kill the port's primary once its replica has caught up."""
    with redis.Redis(port=port) as client:
        wait_until(lambda: client.info("replication")["connected_slaves"] == 1, "the replica's connection")
        # WAIT covers this connection's last write, and therefore all earlier writes.
        client.set("last", 1)
        assert client.wait(1, 10_000) == 1
        os.kill(client.info("server")["process_id"], signal.SIGKILL)


def test_cluster_nodes_reject_sentinel_as_an_unknown_command(cluster: LocalCluster) -> None:
    with redis.Redis(port=cluster.address[1]) as client:
        for subcommand in ("MASTERS", "GET-MASTER-ADDR-BY-NAME main", "CKQUORUM main"):
            with pytest.raises(redis.ResponseError, match="unknown command 'SENTINEL'"):
                client.execute_command("SENTINEL", *subcommand.split())


def test_documented_acl_rules_for_sentinel_clients_are_enforced(port: int) -> None:
    rules = """-@all +auth +client|getname +client|id +client|setname +command +hello +ping +role
        +sentinel|get-master-addr-by-name +sentinel|master +sentinel|myid +sentinel|replicas
        +sentinel|sentinels +sentinel|get-primary-addr-by-name +sentinel|primary"""
    with redis.Redis(port=port, decode_responses=True) as admin:
        admin.execute_command("ACL", "SETUSER", "finder", "on", ">secret", *rules.split())
        with redis.Redis(port=port, username="finder", password="secret", decode_responses=True) as client:
            call_sentinel = partial(client.execute_command, "SENTINEL")
            assert call_sentinel("MYID") == admin.info("server")["node_id"]
            assert call_sentinel("GET-PRIMARY-ADDR-BY-NAME", "main") == ["127.0.0.1", str(port)]
            for allowed in ("GET-MASTER-ADDR-BY-NAME", "MASTER", "PRIMARY", "REPLICAS", "SENTINELS"):
                call_sentinel(allowed, "main")
            for refused in ("MASTERS", "PRIMARIES", "CKQUORUM main"):
                with pytest.raises(redis.exceptions.NoPermissionError):
                    call_sentinel(*refused.split())


def test_resubscribed_client_receives_switch_master(port: int) -> None:
    retry = Retry(ConstantBackoff(0.1), RETRIES_MAX)
    with redis.Redis(port=port, retry=retry) as client, client.pubsub() as pubsub:
        pubsub.subscribe("+switch-master")
        assert pubsub.get_message(timeout=WAIT_TIMEOUT_S)["type"] == "subscribe"
        kill_primary(port)
        messages = [pubsub.get_message(timeout=WAIT_TIMEOUT_S) for _ in range(3)]
    address = f"127.0.0.1 {port}"
    assert [each["data"] for each in messages if each["type"] == "message"] == [
        f"{name} {address} {address}".encode() for name in ("main", "sessions")
    ]


def test_redis_py_discovers_the_primary_before_and_after_failover(port: int) -> None:
    retry = Retry(ConstantBackoff(0.1), RETRIES_MAX)
    with Sentinel([("localhost", port)], retry=retry) as sentinel:
        assert sentinel.discover_master("main") == ("127.0.0.1", port)
        with sentinel.master_for("sessions") as primary:
            for number in range(2):
                assert primary.incr("count") == number + 1
                kill_primary(port)
            assert primary.get("count") == b"2"
        wait_until(lambda: len(sentinel.discover_slaves("main")) == 1, "discovery of the replica")
        with sentinel.slave_for("main") as replica:
            assert replica.info("replication")["role"] == "slave"
            wait_until(lambda: replica.info("replication")["master_link_status"] == "up", "the first sync")
            wait_until(lambda: replica.get("count") == b"2", "replication of the counter")


@pytest.mark.extended("test_redis_py_discovers_the_primary_before_and_after_failover")
def test_django_redis_survives_a_failover(port: int) -> None:
    configure_django()
    options = {
        "CLIENT_CLASS": "django_redis.client.SentinelClient",
        "CONNECTION_FACTORY": "django_redis.pool.SentinelConnectionFactory",
        "SENTINELS": [("localhost", port)],
        "CONNECTION_POOL_KWARGS": {"retry": Retry(ConstantBackoff(0.1), RETRIES_MAX)},
    }
    cache = RedisCache("redis://main/1", {"OPTIONS": options})
    cache.set("user", {"name": "Ada"})
    kill_primary(port)
    assert cache.get("user") == {"name": "Ada"}
    cache.close()
