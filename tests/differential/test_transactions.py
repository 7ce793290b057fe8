"""Transactions involving several clients behave the same on pycluster and Valkey."""

import pytest
from differential.conversations import argv_of, check_conversation
from differential.pair import Pair

# Commands that another client runs while the key is watched. Each is tested with and without an existing key.
CHANGES = [
    "SET k 2",
    "DEL k",
    "UNLINK k",
    "APPEND k x",
    "INCR k",
    "SETRANGE k 0 9",
    'SETRANGE k 5 ""',
    "GETDEL k",
    "GETEX k EX 100",
    "GETEX k",
    "GET k",
    "GETSET k 1",
    "EXPIRE k 100",
    "EXPIRE k -1",
    "PERSIST k",
    "RENAME k j",
    "RENAME j k",
    "COPY k j",
    "COPY j k",
    "COPY j k REPLACE",
    "MOVE k 1",
    "MSET j 1",
    "MSET j 1 k 1",
    "MSETNX k 1 q 1",
    "SETNX k 1",
    "SET k 1 XX",
    "SET k 1 NX",
    "FLUSHDB",
    "FLUSHALL",
    "FLUSHALL ASYNC",
    "SWAPDB 0 1",
    "SWAPDB 1 2",
    "SWAPDB 0 0",
    "TOUCH k",
]


@pytest.mark.parametrize("existed", [False, True], ids=["missing", "existing"])
@pytest.mark.parametrize("change", CHANGES)
def test_watch_invalidation_matches_valkey(pair: Pair, change: str, existed: bool) -> None:
    check_conversation(
        pair,
        [
            "b: SET j 7",
            *(["b: SET k 1"] if existed else []),
            "b: SELECT 2",
            "b: SET k in_2",
            "b: SELECT 0",
            "a: WATCH k",
            f"b: {change}",
            "a: MULTI",
            "a: PING",
            "a: EXEC",
            "# EXEC has cleared the watch",
            "b: SET k 3",
            "a: MULTI",
            "a: GET k",
            "a: EXEC",
        ],
    )


CONVERSATIONS = {
    "watch of a key in another database": [
        "a: SELECT 1",
        "a: WATCH k",
        "a: SELECT 0",
        "b: SET k 1",
        "a: MULTI",
        "a: PING",
        "a: EXEC",
        "a: SELECT 1",
        "a: WATCH k",
        "a: SELECT 0",
        "b: SELECT 1",
        "b: SET k 1",
        "a: MULTI",
        "a: PING",
        "a: EXEC",
    ],
    "watched key changed by the same client": ["a: WATCH k", "a: SET k 1", "a: MULTI", "a: PING", "a: EXEC"],
    "watched key changed inside MULTI": [
        "a: WATCH k",
        "a: MULTI",
        "a: SET k 1",
        "a: EXEC",
        "a: MULTI",
        "a: EXEC",
    ],
    "unwatch": ["a: WATCH k", "b: SET k 1", "a: UNWATCH", "a: MULTI", "a: PING", "a: EXEC"],
    "unwatch inside MULTI": ["a: WATCH k", "b: SET k 1", "a: MULTI", "a: UNWATCH", "a: EXEC"],
    "discard": ["a: WATCH k", "a: MULTI", "a: SET k 1", "a: DISCARD", "b: SET k 2", "a: MULTI", "a: EXEC"],
    "queueing error and changed watched key": [
        "a: WATCH k",
        "b: SET k 1",
        "a: MULTI",
        "a: NOSUCH",
        "a: EXEC",
    ],
    "watch again after the change": ["a: WATCH k", "b: SET k 1", "a: WATCH k j", "a: MULTI", "a: EXEC"],
    "expired before it was watched": [
        "b: SET k 1 PX 1",
        "b: BLPOP nothing 0.02",
        "a: WATCH k",
        "b: GET k",
        "a: MULTI",
        "a: PING",
        "a: EXEC",
    ],
    "reset": ["a: WATCH k", "a: MULTI", "a: RESET", "b: SET k 1", "a: MULTI", "a: EXEC", "a: DISCARD"],
    "quit": ["a: MULTI", "a: SET k 1", "a: QUIT", "b: GET k"],
    "disconnect before EXEC": ["a: MULTI", "a: SET k 1", "a!", "b: GET k"],
    "commands not allowed inside MULTI": [
        "a: MULTI",
        "a: MULTI",
        "a: EXEC",
        "a: MULTI",
        "a: WATCH k",
        "a: EXEC",
        "a: MULTI",
        "a: CLIENT REPLY OFF",
        "a: EXEC",
    ],
    "wrong number of arguments": [
        "a: EXEC now",
        "a: MULTI now",
        "a: DISCARD now",
        "a: WATCH",
        "a: UNWATCH k",
        "a: MULTI",
        "a: SET k 1",
        "a: EXEC now",
        "a: EXEC",
        "a: GET k",
    ],
    "null replies inside MULTI": ["a: MULTI", "a: GET k", "a: CLIENT GETNAME", "a: GET k", "a: EXEC"],
    "runtime errors inside MULTI": [
        "a: MULTI",
        "a: SET k v",
        "a: INCR k",
        "a: SELECT 77",
        "a: SELECT 3",
        "a: GET k",
        "a: EXEC",
        "a: GET k",
    ],
    "out of memory": [
        "a: MULTI",
        "a: SET k 1",
        "b: CONFIG SET maxmemory 1",
        "a: SET j 1",
        "a: EXEC",
        "a: MULTI",
        "a: GET k",
        "a: EXEC",
        "b: CONFIG SET maxmemory 0",
        "a: MULTI",
        "a: SET k 1",
        "b: CONFIG SET maxmemory 1",
        "a: EXEC",
        "b: CONFIG SET maxmemory 0",
    ],
    "paused": [
        "a: MULTI",
        "a: SET k 1",
        "c: MULTI",
        "c: GET k",
        "b: CLIENT PAUSE 100000 WRITE",
        "c: EXEC",
        "a~ EXEC",
        "c: GET k",
        "b: CLIENT UNPAUSE",
        "a< 1",
        "c: GET k",
    ],
}


@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize("name", CONVERSATIONS)
def test_transactions_match_valkey(pair: Pair, name: str, resp: int) -> None:
    check_conversation(pair, CONVERSATIONS[name], resp=resp)


@pytest.mark.parametrize("resp", [2, 3])
def test_expiry_of_a_watched_key_matches_valkey(pair: Pair, resp: int) -> None:
    # In one pipeline, no round trip can delay WATCH until after the expiry.
    lines = ["SET k 1 PX 400", "WATCH k", "BLPOP nothing 0.45", "MULTI", "PING", "EXEC"]
    pair.check([argv_of(line) for line in lines], resp=resp)
