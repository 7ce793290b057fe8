"""Adapts the differential tests' commands and conversations to a proxy port."""

import itertools
from collections.abc import Sequence

import attrs
from differential.compare import load_rules
from differential.conversations import argv_of
from differential.pair import Pair
from differential.server import Server
from differential.wire import Argv, Wire
from proxy.clusters import ProxiedCluster
from support.waiting import wait_until

from pycluster.client import key_slot

SPLIT_COMMANDS = frozenset({b"MGET", b"MSET", b"DEL", b"UNLINK", b"EXISTS", b"TOUCH"})
HASH_TAG = b"{tag}"


@attrs.frozen
class ProxyPair(Pair):
    """A proxy port and a standalone Valkey."""

    def reset(self) -> None:
        """Delete all keys, scripts and functions on both servers, once no earlier client is blocked."""
        for server in self.servers:
            wait_for_blocked_count(server, b"", 0)
            with server.connect() as wire:
                replies = wire.exchange([(b"FLUSHALL",), (b"SCRIPT", b"FLUSH"), (b"FUNCTION", b"FLUSH")])
                assert [reply.raw for reply in replies] == [b"+OK\r\n"] * 3


def proxy_pair(cluster: ProxiedCluster, port: int, valkey: Server) -> Pair:
    """Return the pair that compares one of the cluster's proxy ports with Valkey."""
    return ProxyPair(cluster.server(port), valkey, load_rules())


def wait_for_blocked_count(server: Server, _client_id: bytes, count: int) -> None:
    """Wait until INFO reports `count` blocked clients. The nodes do not know the proxy's client IDs."""
    line = b"\r\nblocked_clients:%d\r\n" % count
    with server.connect() as wire:
        wait_until(lambda: line in wire.call(b"INFO", b"clients").text, f"{count} blocked clients")


def commands(*lines: str) -> list[Argv]:
    """Parse command lines, with the syntax of `argv_of`."""
    return [argv_of(line) for line in lines]


def keys_of(valkey: Server, sequence: Sequence[Argv]) -> list[list[bytes]]:
    """Return the keys of each command according to Valkey, which is independent of the proxy's routing."""
    with Wire(valkey.port) as wire:
        replies = wire.exchange([(b"COMMAND", b"GETKEYS", *argv) for argv in sequence])
    return [[item.text for item in reply] for reply in replies]


def with_hash_tags(valkey: Server, sequence: Sequence[Argv]) -> list[Argv]:
    """Prefix every key with the same hash tag, so that all commands use one slot."""
    return [
        (argv[0], *(HASH_TAG + arg if arg in keys else arg for arg in argv[1:]))
        for argv, keys in zip(sequence, keys_of(valkey, sequence), strict=True)
    ]


def without_cross_slot_commands(valkey: Server, sequence: Sequence[Argv]) -> list[Argv]:
    """Omit the atomic commands whose keys are in several slots."""
    is_supported = (
        argv[0].upper() in SPLIT_COMMANDS or len(set(map(key_slot, keys))) <= 1
        for argv, keys in zip(sequence, keys_of(valkey, sequence), strict=True)
    )
    return list(itertools.compress(sequence, is_supported))


def conversation_with_hash_tags(valkey: Server, lines: Sequence[str]) -> list[str]:
    """Like `with_hash_tags`, for the lines of a conversation."""
    tagged = []
    for line in lines:
        if line[1] in ":~":
            (keys,) = keys_of(valkey, commands(line[2:]))
            args = (HASH_TAG.decode() + arg if argv_of(arg)[0] in keys else arg for arg in line[2:].split())
            line = " ".join([line[:2], *args])
        tagged.append(line)
    return tagged
