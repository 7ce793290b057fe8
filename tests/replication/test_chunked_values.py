"""A Redis or Valkey replica gets the values that are written by commands which only pycluster knows."""

import pytest
from replication.servers import Peer, StartPeer, wait_in_sync
from support.tcp_proxy import TcpProxy
from support.waiting import wait_until


def restore_in_chunks(primary: Peer, key: bytes, ttl_ms: int = 0, *, is_in_transaction: bool = False) -> None:
    with primary.process.connect() as wire:
        wire.call(b"SET", key, b"value")
        payload = wire.call(b"DUMP", key).text
        wire.call(b"DEL", key)
        wire.call(b"RESTORECHUNK", b"buffer", b"0", payload)
        restore = (b"RESTOREFROM", key, b"%d" % ttl_ms, b"buffer")
        commands = [(b"MULTI",), (b"INCR", b"count"), restore, (b"EXEC",)] if is_in_transaction else [restore]
        assert not any(reply.is_error for reply in wire.exchange(commands))
        assert wire.call(b"GET", key).text == b"value"


def full_syncs(peer: Peer) -> int:
    return int(peer.client.info("stats")["sync_full"])


@pytest.mark.gate_cases("valkey")
@pytest.mark.parametrize("kind", ["valkey", "redis"])
def test_replica_at_the_end_of_a_chain_gets_restored_keys(start: StartPeer, kind: str) -> None:
    primary, first, second, last = start(), start(), start(), start(kind)
    for replica, upstream in ((first, primary), (second, first), (last, second)):
        replica.replicate_from(upstream.port)
    for key, ttl_ms, is_in_transaction in ((b"plain", 0, False), (b"expiring", 10**9, True)):
        restore_in_chunks(primary, key, ttl_ms, is_in_transaction=is_in_transaction)
        wait_in_sync(primary, last)
    assert (full_syncs(primary), full_syncs(first), full_syncs(second)) == (1, 1, 3)


@pytest.mark.extended("test_replica_at_the_end_of_a_chain_gets_restored_keys")
def test_partial_resync_is_refused_only_across_a_restored_key(start: StartPeer, proxy: TcpProxy) -> None:
    primary, replica = start(), start("valkey")
    proxy.target_port = primary.port
    replica.replicate_from(proxy.port)
    for is_restored in (True, False):
        proxy.target_port = 0
        proxy.close_connections()
        wait_until(lambda: primary.info["connected_slaves"] == 0, "the link to close")
        if is_restored:
            restore_in_chunks(primary, b"restored")
        primary.client.incr("count")
        proxy.target_port = primary.port
        wait_in_sync(primary, replica)
        assert full_syncs(primary) == 2


@pytest.mark.extended
def test_redis_gets_a_vector_set_that_is_loaded_in_chunks(start: StartPeer) -> None:
    primary, replica = start(), start("redis 8.8")
    replica.replicate_from(primary.port)
    primary.command("VLOADCHUNK", "vectors", 0, b"\x02\x02\x02\x04\x03x\x01\x03A\x0a\x02\0\0\0\0")
    wait_until(lambda: full_syncs(primary) == 2, "a full sync")
    replica.wait_linked()
    assert replica.command("VCARD", "vectors") == primary.command("VCARD", "vectors") == 1
