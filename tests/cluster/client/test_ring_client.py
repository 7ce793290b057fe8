"""`RingClient` shards keys over independent servers and survives the loss of one."""

from collections.abc import Iterator
from contextlib import AbstractContextManager, nullcontext
from unittest.mock import patch

import pytest
from client_servers.valkey import StandaloneValkey, send_command

from pycluster.client import Address
from pycluster.client.errors import (
    FREE_CONNECTION,
    ClusterError,
    ConnectionFailedError,
    DeadlineExceededError,
    NoNodeReachableError,
    UsageError,
)
from pycluster.client.patterns import RingClient

KEYS = [f"key:{number}" for number in range(60)]


def test_keys_are_sharded_and_remapped_when_a_server_dies() -> None:
    with StandaloneValkey() as first, StandaloneValkey() as second:
        servers = [first, second]
        nodes = [server.address for server in servers]
        with RingClient(nodes, strict=False) as ring, RingClient(nodes, copies=2, strict=False) as copying:
            for key in KEYS:
                ring.set(key, key, ex=60)
            sizes = [
                ring.client(next(k for k in KEYS if ring.ring.node(k) == node)).dbsize() for node in nodes
            ]
            assert sum(sizes) == len(KEYS)
            assert min(sizes) > 10
            assert [ring.get(key) for key in KEYS] == [key.encode() for key in KEYS]
            assert ring.execute("STRLEN", "key:1") == 5
            copying.set("twice", 2)

            second.server.stop()
            values = [ring.get(key) for key in KEYS]
            assert sum(value is not None for value in values) == sizes[0]
            lost = KEYS[values.index(None)]
            ring.set(lost, "again")
            assert ring.get(lost) == b"again"
            with pytest.raises(ClusterError):
                ring.delete(lost)  # the old value may reappear, but the new one is deleted
            assert ring.get(lost) is None
            assert copying.get("twice") == b"2"
            with pytest.raises(ClusterError):
                copying.delete("twice")  # the copy on the dead server may reappear

            first.server.stop()
            with pytest.raises(NoNodeReachableError):
                ring.get("key:1")


def test_local_timeout_is_neither_a_miss_nor_a_failed_server() -> None:
    with (
        StandaloneValkey() as first,
        StandaloneValkey() as second,
        RingClient([first.address, second.address], strict=False) as ring,
    ):
        ring.set("k", "v")
        node = ring.ring.node("k")
        timeout = DeadlineExceededError(FREE_CONNECTION, node, maybe_executed=False)
        with patch.object(ring._clients[node], "execute", side_effect=timeout), pytest.raises(TimeoutError):
            ring.get("k")
        assert ring.get("k") == b"v"


def test_no_client_reads_a_stale_value_after_a_server_returns() -> None:
    with StandaloneValkey() as first, StandaloneValkey() as second:
        nodes = [first.address, second.address]
        with RingClient(nodes, strict=False) as writer, RingClient(nodes, strict=False) as reader:
            changed, counted, unchanged = [key for key in KEYS if writer.ring.node(key) == second.address][:3]

            def outage() -> AbstractContextManager[object]:
                """Make the second server unreachable for the writer only."""
                failure = ConnectionFailedError(second.address, "partitioned")
                writer._down_until_ms.clear()
                return patch.object(writer._clients[second.address], "execute", side_effect=failure)

            for key in (changed, counted, unchanged):
                writer.set(key, 5)
            assert reader.get(changed) == b"5"
            with outage():
                writer.set(changed, "fallback")
                assert (writer.get(changed), writer.execute("INCR", counted)) == (b"fallback", 1)
                assert writer.execute("STRLEN", unchanged) == 0
            assert [reader.get(key) for key in (changed, counted, unchanged)] == [None, None, b"5"]
            reader.set(changed, "new")
            with outage():
                assert writer.get(changed) is None
            assert send_command(first.address, "DBSIZE") == 0


def unreachable(ring: RingClient, node: Address) -> AbstractContextManager[object]:
    """Make a server unreachable for one client."""
    return patch.object(
        ring._clients[node], "execute", side_effect=ConnectionFailedError(node, "partitioned")
    )


@pytest.fixture(scope="module")
def servers() -> Iterator[list[Address]]:
    with StandaloneValkey() as first, StandaloneValkey() as second, StandaloneValkey() as third:
        yield sorted(Address(*server.address) for server in (first, second, third))


def miss_a_write(writer: RingClient, node: Address) -> str:
    """Return a key that has an old value on `node`, because a later write has missed that server."""
    for server in writer.ring.weights:
        send_command(server, "FLUSHALL")
    key = next(key for key in KEYS if writer.ring.node(key) == node)
    writer.set(key, "old")
    with unreachable(writer, node):
        writer.set(key, "new")
    writer._down_until_ms.clear()
    return key


@pytest.mark.parametrize("is_evicted", [True, False])
def test_missed_write_survives_the_loss_of_one_set(servers: list[Address], is_evicted: bool) -> None:
    with RingClient(servers) as writer, RingClient(servers) as reader:
        key = miss_a_write(writer, servers[0])
        if is_evicted:
            send_command(servers[1], "DEL", f"ring:missed:{servers[0]}")
        with nullcontext() if is_evicted else unreachable(reader, servers[1]):
            assert reader.get(key) is None


def test_writer_deletes_its_missed_keys_if_the_only_set_is_evicted(servers: list[Address]) -> None:
    with RingClient(servers[:2], strict=False) as writer, RingClient(servers[:2], strict=False) as reader:
        key = miss_a_write(writer, servers[0])
        send_command(servers[1], "DEL", f"ring:missed:{servers[0]}")
        assert (writer.get(key), reader.get(key)) == (None, None)


def test_server_is_not_used_after_all_its_sets_are_lost(servers: list[Address]) -> None:
    with RingClient(servers) as writer, RingClient(servers) as reader, RingClient(servers) as later:
        key = miss_a_write(writer, servers[0])
        for keeper in servers[1:]:
            send_command(keeper, "DEL", f"ring:missed:{servers[0]}")
        assert (reader.get(key), send_command(servers[0], "GET", key)) == (None, b"old")
        send_command(servers[0], "FLUSHALL")
        later.set(key, "latest")
        assert send_command(servers[0], "GET", key) == b"latest"


def test_sets_are_sealed_again_after_each_loss(servers: list[Address]) -> None:
    with RingClient(servers) as writer:
        key = miss_a_write(writer, servers[0])
        writer.set(key, "latest")
    for keeper in servers[1:]:
        send_command(keeper, "FLUSHALL")
        with RingClient(servers) as reader:
            assert reader.get(key) == b"latest"


def test_new_client_does_not_use_a_server_whose_sets_are_unreachable(servers: list[Address]) -> None:
    with RingClient(servers) as writer, RingClient(servers) as reader:
        key = miss_a_write(writer, servers[0])
        with unreachable(reader, servers[1]), unreachable(reader, servers[2]):
            for call in (reader.get, reader.client):
                with pytest.raises(NoNodeReachableError):
                    call(key)


def test_fallback_write_raises_unless_all_sets_record_it(servers: list[Address]) -> None:
    with (
        StandaloneValkey() as fourth,
        RingClient([*servers, fourth.address], strict=False) as writer,
        unreachable(writer, servers[1]),
        pytest.raises(ClusterError, match="cannot record"),
    ):
        miss_a_write(writer, servers[0])


def test_writer_keeps_values_written_after_another_client_caught_up(servers: list[Address]) -> None:
    with RingClient(servers) as writer, RingClient(servers) as other:
        key = miss_a_write(writer, servers[0])
        other.set(key, "latest")
        assert writer.get(key) == b"latest"


def test_server_with_missed_writes_is_not_used_while_its_sets_are_unreachable(servers: list[Address]) -> None:
    with RingClient(servers[:2], strict=False) as writer:
        key = miss_a_write(writer, servers[0])
        with unreachable(writer, servers[1]), pytest.raises(NoNodeReachableError):
            writer.get(key)


@pytest.mark.parametrize("is_deleted", [False, True])
def test_fallback_server_that_missed_the_cleanup_returns_no_old_value(
    servers: list[Address], is_deleted: bool
) -> None:
    with RingClient(servers) as writer, RingClient(servers) as other, RingClient(servers) as reader:
        key = miss_a_write(writer, servers[0])
        with unreachable(other, writer.ring.nodes(key, 2)[1]):
            other.set(key, "latest")
            if is_deleted:
                assert other.delete(key)
        with unreachable(reader, servers[0]):
            assert reader.get(key) is None


def test_ring_of_two_raises_while_it_cannot_read_a_set(servers: list[Address]) -> None:
    with RingClient(servers[:2]) as reader:
        for server in servers:
            send_command(server, "FLUSHALL")
        assert reader.get("absent") is None
        reader._missed._lease_end_ms.clear()
        with unreachable(reader, servers[1]), pytest.raises(NoNodeReachableError):
            reader.get("absent")


def test_ring_of_one_needs_no_other_server(servers: list[Address]) -> None:
    send_command(servers[0], "FLUSHALL")
    with RingClient(servers[:1]) as ring:
        assert ring.get("absent") is None


@pytest.mark.parametrize("change", ["added", "removed", "weight", "copies"])
def test_strict_client_refuses_the_servers_of_another_ring(servers: list[Address], change: str) -> None:
    for server in servers:
        send_command(server, "FLUSHALL")
    weights: dict[tuple[str, int], int] = dict.fromkeys(
        servers[: {"added": 3, "removed": 1}.get(change, 2)], 1
    )
    weights[servers[0]] += change == "weight"
    with (
        RingClient(servers[:2], strict=True) as first,
        RingClient(weights, copies=2 if change == "copies" else 1, strict=True) as second,
    ):
        first.set("key", "old")
        for call in (second.get, second.delete, second.client, lambda key: second.set(key, "new")):
            with pytest.raises(UsageError, match="belongs to another ring"):
                call("key")
        with RingClient(servers[1::-1], strict=True) as reordered:
            assert reordered.get("key") == b"old"
        for server in servers:
            send_command(server, "FLUSHALL")
        second.set("key", "new")
        assert second.get("key") == b"new"


def test_executed_write_changes_every_copy() -> None:
    with (
        StandaloneValkey() as first,
        StandaloneValkey() as second,
        RingClient([first.address, second.address], copies=2) as ring,
    ):
        ring.set("key", "old")
        assert (ring.execute("DEL", "key"), ring.get("key")) == (1, None)


def test_ring_client_rejects_excess_copies_and_keyless_commands() -> None:
    with pytest.raises(UsageError, match=r"copies must be .*, got 2"):
        RingClient([("127.0.0.1", 1)], copies=2)
    with pytest.raises(UsageError, match="without a key"), RingClient([("127.0.0.1", 1)]) as ring:
        ring.execute("DBSIZE")
