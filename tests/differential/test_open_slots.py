"""Routing and redirects for migrating and importing slots, compared with a real Valkey cluster.

Two slots are being migrated between two primaries, one in each direction. The first primary has a replica.
"""

import re
from collections.abc import Iterator, Sequence

import pytest
from client_servers.valkey import ValkeyCluster, send_command
from differential.conversations import argv_of
from differential.engines import Engines
from differential.wire import Wire
from support.waiting import wait_until

MIGRATING_TAG, IMPORTING_TAG = "b", "c"
"""Hash tags of slots 3300 and 7365. The first primary is migrating the former and importing the latter."""
SLOTS = {MIGRATING_TAG: 3_300, IMPORTING_TAG: 7_365}
NODES = ("first", "second", "replica")

PRELUDES = ("", "ASKING", "READONLY", "READONLY|ASKING")
# `+` stands for the hash tag. The key "here" is on the first primary and "there" on the second; other keys do
# not exist initially. The replica is queried first, before anything has been written. The first primary owns
# the slots of f and j.
REQUESTS = """
    GET +here
    GET +there
    GET +nowhere
    EXISTS +here +there
    MGET +here +here
    MGET +there +there
    MGET +here +there
    MGET +nowhere +neither
    WATCH +there
    SPUBLISH +there message
    CLUSTER COUNTKEYSINSLOT @
    MIGRATE 127.0.0.1 1 +nowhere 0 1000
    MIGRATE 127.0.0.1 1 "" 0 1000 KEYS +nowhere +neither
    BLPOP +nowhere 0.01
    EVAL return_redis.call("GET",KEYS[1]) 1 +here
    EVAL return_redis.call("GET",KEYS[1]) 1 +there
    EVAL return_redis.call("GET",KEYS[1]) 2 +here +there
    EVAL return_redis.call("GET","+here") 0
    EVAL return_redis.call("GET","+there") 0
    EVAL return_redis.call("MGET","+here","+there") 0
    EVAL return_redis.call("MGET","+here","+there") 1 +here
    EVAL return_redis.call("GET","{f}") 1 +here
    EVAL redis.call("EXISTS","{f}")_return_redis.call("EXISTS","{j}") 0
    MULTI|EXEC
    MULTI|PING|EXEC
    MULTI|GET +here|EXEC
    MULTI|GET +there|EXEC
    MULTI|GET +here|GET +there|EXEC
    MULTI|GET +nowhere|GET +nowhere|EXEC
    MULTI|GET +nowhere|GET +neither|EXEC
    MULTI|ASKING|GET +here|EXEC
    MULTI|GET +here|EXEC|GET +here
    MULTI|GET +here|DISCARD|GET +here
    MULTI|SPUBLISH +there message|GET +there|EXEC
    MULTI|EVAL return_redis.call("GET","+there") 0|EXEC
    MOVE +here 1
    MULTI|MOVE +here 1|EXEC
    COPY +here +nowhere DB 1
    SELECT 1|GET +here
    SELECT 1|CLUSTER COUNTKEYSINSLOT @
    MULTI|SELECT 1|GET +here|EXEC
    MULTI|SELECT 2|GET +here|EXEC
    MULTI|GET +here|SELECT 1|GET +here|EXEC
    SELECT 1|MULTI|SELECT 0|GET +here|EXEC
    MULTI|SELECT 1|COPY +here +here DB 0|EXEC
    RESTORE-ASKING +nowhere 0 nothing
    NOTHING +here|GET +here
    GET +here|GET +here
    SET +written 1
    INCR +here
    COPY +here +copied
    RENAME +here +there
    DEL +nowhere +neither
    MULTI|SET +queued 1|INCR +queued|EXEC
"""


def requests() -> Iterator[tuple[int, str]]:
    """Yield every combination of request, slot and prelude, with the index of the target node."""
    lines = [line.strip() for line in REQUESTS.strip().splitlines()]
    for index in (2, 0, 1):
        for tag, slot in SLOTS.items():
            for prelude in PRELUDES:
                for line in lines:
                    text = line.replace("+", "{" + tag + "}").replace("@", str(slot))
                    yield index, f"{prelude}|{text}" if prelude else text


def replies(ports: Sequence[int]) -> dict[str, list[bytes]]:
    """Send all requests and return the replies, with ports replaced by node names."""
    names = {str(port).encode(): name.encode() for port, name in zip(ports, NODES, strict=False)}
    results = {}
    for index, text in requests():
        with Wire(ports[index]) as wire:
            frames = wire.exchange([argv_of(command) for command in text.split("|")])
        results[f"{NODES[index]}: {text}"] = [
            re.sub(rb"(?<=127.0.0.1:)\d+", lambda found: names.get(found[0], found[0]), frame.raw)
            for frame in frames
        ]
    return results


def store(port: int, *keys: str) -> None:
    """Store keys on a node that owns or is importing their slots."""
    with Wire(port) as wire:
        for key in keys:
            results = wire.exchange([(b"ASKING",), (b"SET", key.encode(), b"1")])
            assert results[1].text == b"OK"


@pytest.fixture
def valkey_ports() -> Iterator[list[int]]:
    """Start a Valkey cluster with both migrations in progress and yield its ports."""
    cluster = ValkeyCluster(databases=2)
    try:
        first, second, _, replica = cluster.servers
        store(first.address.port, "{b}here")
        store(second.address.port, "{c}there")
        cluster.begin_migration(SLOTS[MIGRATING_TAG], first, second)
        cluster.begin_migration(SLOTS[IMPORTING_TAG], second, first)
        store(first.address.port, "{c}here")
        store(second.address.port, "{b}there")
        wait_until(lambda: send_command(replica.address, "DBSIZE") == 2, "the replica to receive two keys")
        yield [first.address.port, second.address.port, replica.address.port]
    finally:
        cluster.stop()


@pytest.fixture
def ports() -> Iterator[list[int]]:
    """Start pycluster engines with the same topology and keys, and yield their ports."""
    with Engines(3, {"cluster-databases": "2"}) as engines:
        for port, suffix in zip(engines.ports, ("here", "there", "here"), strict=True):
            store(port, "{b}" + suffix, "{c}" + suffix)
        owners = {range(5_461): 0, range(5_461, 16_384): 1}
        first = ((SLOTS[MIGRATING_TAG], 1, False), (SLOTS[IMPORTING_TAG], 1, True))
        second = ((SLOTS[MIGRATING_TAG], 0, True), (SLOTS[IMPORTING_TAG], 0, False))
        engines.set_topology(0, owners, mine=0, open_slots=first)
        engines.set_topology(1, owners, mine=1, open_slots=second)
        engines.set_topology(2, owners, mine=0, open_slots=first, replica=True)
        engines.call(lambda nodes: nodes[2].set_primary("127.0.0.1", engines.ports[0]))
        yield engines.ports


@pytest.mark.extended
def test_replies_during_slot_migration_match_valkey(ports: list[int], valkey_ports: list[int]) -> None:
    ours, theirs = replies(ports), replies(valkey_ports)
    # Valkey treats an undeclared key that is still on the source as missing.
    for node, key in (("first", "{c}there"), ("second", "{b}here"), ("replica: READONLY", "{c}there")):
        for text in ours:
            if text.startswith(node) and "ASKING" in text and f'"GET","{key}") 0' in text:
                assert b"has not declared" in ours[text][-1]
                theirs[text][-1] = ours[text][-1]
    differing = [
        f"{text}\n  Valkey    {theirs[text]}\n  pycluster {reply}"
        for text, reply in ours.items()
        if reply != theirs[text]
    ]
    assert not differing, "\n".join(differing)
