"""Between loading its files and following its primary, a replica changes nothing by its clock or limits."""

import pytest
from replication.servers import StartPeer, wait_in_sync
from replication.test_partial_resync import sync_counts
from replication.test_restarts import each_persistence
from support.tcp_proxy import TcpProxy
from support.waiting import wait_until


@each_persistence
@pytest.mark.parametrize("read_only", ["yes", "no"])
def test_restarted_replica_keeps_the_keys_that_its_primary_has_renewed(
    start: StartPeer, proxy: TcpProxy, options: dict[str, str], read_only: str
) -> None:
    primary, replica = start(import_mode="yes"), start(**options, replica_read_only=read_only)
    replica.replicate_from(primary.port)
    # An import source sees expired keys, so it can renew them however slow the machine is.
    primary.command("CLIENT", "IMPORT-SOURCE", "ON")
    primary.command("SET", "session", "value", "PX", 1)
    primary.command("SET", "counter", 41, "PX", 1)
    primary.command("HSETEX", "hash", "PX", 1, "FIELDS", 1, "field", "value")
    assert primary.client.wait(1, 0) == 1
    replica.process.stop()
    for command in ("EXPIRE session 3600", "INCR counter", "PERSIST counter", "HPERSIST hash FIELDS 1 field"):
        primary.command(*command.split())

    proxy.target_port = 0
    replica.options |= {"replicaof": f"127.0.0.1 {proxy.port}", "maxmemory_policy": "allkeys-lru"}
    replica.restart()
    replica.client.config_set("maxmemory", 1)
    wait_until(lambda: replica.client.info("stats")["instantaneous_ops_per_sec"], "a housekeeping tick")
    replica.client.config_set("maxmemory", 0)
    proxy.target_port = primary.port
    wait_in_sync(primary, replica)
    assert (replica.client.dbsize(), replica.client.get("counter")) == (3, "42")
    assert sync_counts(primary) == (1, 1)


@each_persistence
def test_request_for_a_full_sync_survives_a_restart(start: StartPeer, options: dict[str, str]) -> None:
    primary, replica = start(), start(**options)
    primary.client.set("key", "value")
    replica.replicate_from(primary.port)
    replica.command("REPLICAOF", "127.0.0.1", 0)
    replica.command("REPLCONF", "pycluster-resync", "yes")
    replica.options["replicaof"] = f"127.0.0.1 {primary.port}"
    for expected in ((2, 0), (2, 1)):
        replica.restart()
        wait_in_sync(primary, replica)
        assert sync_counts(primary) == expected
