"""WAIT and WAITAOF on pycluster and on Valkey."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest
import redis
from replication.servers import Peer, StartPeer, run, wait_in_sync
from support.waiting import WAIT_TIMEOUT_S, wait_until

kinds = pytest.mark.parametrize("kind", ["ours", "valkey"])


@contextmanager
def blocked_client(peer: Peer, *args: str | int) -> Iterator[tuple[int, Callable[[], Any]]]:
    """Write a key, then block a client in this command. Yield its ID and a function that returns the
    reply.
    """
    with redis.Redis(port=peer.port, decode_responses=True, single_connection_client=True) as client:
        client.set("written", "just now")
        client_id, replies = int(client.client_id()), list[Any]()

        def wait() -> None:
            try:
                replies.append(run(client, *args))
            except redis.ResponseError as exc:
                replies.append(str(exc))

        thread = threading.Thread(target=wait)
        thread.start()

        def get_reply() -> Any:
            thread.join(WAIT_TIMEOUT_S)
            return replies[0]

        wait_until(lambda: peer.client.info("clients")["blocked_clients"] == 1, "the client to block")
        yield client_id, get_reply


@kinds
@pytest.mark.parametrize(("args", "reply"), [(("WAIT", 1, 0), 0), (("WAITAOF", 0, 1, 0), [0, 0])])
def test_client_unblock_ends_wait_and_waitaof(
    start: StartPeer, kind: str, args: tuple[str | int, ...], reply: Any
) -> None:
    peer = start(kind)
    for how, expected in [
        ((), reply),
        (("TIMEOUT",), reply),
        (("ERROR",), "UNBLOCKED client unblocked via CLIENT UNBLOCK"),
    ]:
        with blocked_client(peer, *args) as (client_id, get_reply):
            assert peer.command("CLIENT", "UNBLOCK", client_id, *how) == 1
            assert get_reply() == expected


@kinds
def test_waitaof_fails_when_appendonly_is_turned_off(start: StartPeer, kind: str) -> None:
    peer = start(kind, appendonly="yes", appendfsync="no")
    with blocked_client(peer, "WAITAOF", 1, 0, 0) as (_, get_reply):
        peer.client.config_set("appendonly", "no")
        assert "numlocal is set but appendonly is disabled" in get_reply()


@pytest.mark.gate_cases("everysec-ours-ours", "always-ours-valkey", "always-valkey-ours")
@pytest.mark.parametrize(
    ("primary_kind", "replica_kind"), [("ours", "ours"), ("ours", "valkey"), ("valkey", "ours")]
)
@pytest.mark.parametrize("appendfsync", ["everysec", "always"])
def test_waitaof_counts_the_fsync_of_a_replica(
    start: StartPeer, primary_kind: str, replica_kind: str, appendfsync: str
) -> None:
    primary = start(primary_kind, appendonly="yes", appendfsync="always")
    replica = start(replica_kind, appendonly="yes", appendfsync=appendfsync)
    replica.replicate_from(primary.port)
    wait_in_sync(primary, replica)
    for number in range(3):
        primary.client.set("k", number)
        assert primary.command("WAITAOF", 1, 1, 20_000) == [1, 1]
