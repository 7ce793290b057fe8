"""Makes the target of a restore or an import write the new data to disk. All functions block."""

import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, suppress

import attrs

from pycluster.client import Address, ClusterError, ResponseError
from pycluster.client.connections.connection import Connection
from pycluster.client.options import ClientOptions
from pycluster.runtime import clock
from pycluster.runtime.durability import (
    PERSIST_TIMEOUT_S,
    POLL_INTERVAL_S,
    DiskError,
    UnconfirmedError,
    persist_steps,
)
from pycluster.runtime.parsing.info import parse_info_fields
from pycluster.transfer.errors import NotPersistedError
from pycluster.transfer.freshness import REPLICA_TIMEOUT_MS, TIMEOUT_MS, is_pycluster_node, online_replicas
from pycluster.transfer.proxy_ports import is_proxy, is_single_shard_proxy

PAUSE_EXPIRED_ERROR = (
    "saving the data took longer than the write pause: try again with --replace and a longer --pause"
)


def persist_target(options: ClientOptions, primaries: Sequence[Address]) -> list[str]:
    """Wait until these primaries have their data on disk, and in a pycluster cluster their replicas too.

    Returns:
        A warning for each server that denies the necessary commands, and for each unreachable replica.

    Raises:
        NotPersistedError: a server cannot write its files.
        ClusterError: a primary does not respond.
    """
    options = attrs.evolve(options, decode_responses=True)
    warnings: list[str] = []
    with ExitStack() as connections:

        def connect(address: Address, timeout_ms: int) -> Connection:
            connection = Connection.open(address, options, deadline_ms=clock.monotonic_ms() + timeout_ms)
            return connections.enter_context(closing(connection))

        def persist_replica(address: Address, primary_info: Mapping[str, str]) -> Iterator[bool]:
            try:
                yield from _persist(connect(address, REPLICA_TIMEOUT_MS), primary_info, warnings)
            except ClusterError as exc:
                warnings.append(f"the data may not be on the disk of replica {address} yet: {exc}")

        pending: list[Iterator[bool]] = []
        for address in primaries:
            primary = connect(address, TIMEOUT_MS)
            info = parse_info_fields(_query_text(primary, ("INFO",)))
            if is_proxy(info) and not is_single_shard_proxy(info):
                warnings += _proxy_warnings(primary)
                continue
            pending.append(_persist(primary, info, warnings))
            if is_pycluster_node(info):
                pending += [persist_replica(replica, info) for _, replica in online_replicas(info, address)]
        deadline_s = time.monotonic() + PERSIST_TIMEOUT_S
        while pending := [each for each in pending if next(each, False)]:
            if time.monotonic() >= deadline_s:
                raise NotPersistedError(f"the target did not finish saving within {PERSIST_TIMEOUT_S} s")
            time.sleep(POLL_INTERVAL_S)
    return warnings


def _persist(server: Connection, primary_info: Mapping[str, str], warnings: list[str]) -> Iterator[bool]:
    """Run `persist_steps`. Yield True instead of sleeping, so that all servers write concurrently."""
    steps = persist_steps(primary_info)
    try:
        with suppress(StopIteration):
            command = next(steps)
            while True:
                if command is None:
                    yield True
                command = steps.send("" if command is None else _query_text(server, command))
    except DiskError as exc:
        raise NotPersistedError(f"{server.address} {exc}") from exc
    except UnconfirmedError as exc:
        warnings.append(f"the data may not be on the disk of {server.address} yet, because {exc}")


def _proxy_warnings(proxy: Connection) -> list[str]:
    if [_query_text(proxy, ("CONFIG", "GET", name)) for name in ("save", "appendonly")] == ["", "no"]:
        return []
    return [
        f"the data may not be on disk yet, because {proxy.address} is a proxy for all shards and cannot save "
        "them; use --dir or a node's port to wait for the disk"
    ]


def _query_text(server: Connection, command: tuple[str, ...]) -> str:
    """Return a reply in the form that `persist_steps` expects."""
    [reply] = server.call_many([command], TIMEOUT_MS)
    if isinstance(reply, ResponseError):
        return f"-{reply.message}"
    items = [*reply.values()] if isinstance(reply, dict) else reply if isinstance(reply, list) else [reply]
    return str(items[-1]) if items else "-the setting is hidden"
