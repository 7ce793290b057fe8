"""Memcached item metadata in RDB files and the replication stream stays compatible with Redis and Valkey."""

from pathlib import Path

import pytest
import redis
from differential.memcached_pair import MemcachedWire, engine_ports
from differential.server import oracle_binary
from support.programs import require_program
from support.real_server import server
from support.waiting import wait_until

VALUES = {b"plain": b"text", b"flagged": b"1", b"numbered": b"x" * 40_000, b"expiring": b"5"}


def store_all(port: int) -> dict[bytes, bytes]:
    """Store the values with flags, and return each one's ``mg`` reply followed by its CAS token."""
    wire = MemcachedWire(port)
    for index, (key, value) in enumerate(VALUES.items()):
        exptime = 1_000 if key == b"expiring" else 0
        wire.exchange(b"set %s %d %d %d\r\n%s\r\n" % (key, index, exptime, len(value), value))
    wire.exchange(b"mg expiring N9 R2000\r\n")
    expected = {key: wire.exchange(b"mg %s v f c\r\n" % key) + wire.cas_token for key in VALUES}
    wire.close()
    return expected


@pytest.fixture(params=["valkey", "redis"])
def program(request: pytest.FixtureRequest) -> str:
    """The executable of each reference server."""
    return str(oracle_binary()) if request.param == "valkey" else require_program("redis-server")


def test_rdb_file_keeps_flags_and_cas_tokens_and_loads_in_other_servers(program: str, tmp_path: Path) -> None:
    with engine_ports(dir=str(tmp_path)) as (port, redis_port):
        expected = store_all(port)
        redis.Redis(port=redis_port).save()
    with server(program, tmp_path) as client:
        assert {key: client.get(key) for key in VALUES} == VALUES
        assert client.ttl("expiring") > 0
    with engine_ports(tmp_path / "dump.rdb") as (port, redis_port):
        loaded = redis.Redis(port=redis_port)
        wait_until(lambda: not loaded.info("persistence")["loading"], "the RDB file to load")
        wire = MemcachedWire(port)
        assert {key: wire.exchange(b"mg %s v f c\r\n" % key) + wire.cas_token for key in VALUES} == expected
        wire.close()


def test_redis_or_valkey_replica_receives_memcached_values(program: str, tmp_path: Path) -> None:
    with engine_ports(dir=str(tmp_path)) as (port, redis_port), server(program, tmp_path) as client:
        client.replicaof("127.0.0.1", redis_port)
        wait_until(
            lambda: client.info("replication")["master_link_status"] == "up",
            "the replication link to come up",
        )
        store_all(port)
        wait_until(lambda: client.dbsize() == len(VALUES), "the values to be replicated")
        assert {key: client.get(key) for key in VALUES} == VALUES
