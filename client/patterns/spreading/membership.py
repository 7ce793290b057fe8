"""Detects servers that another ring has used, or that have restored their data.

Two rings map some keys to different servers, so a write through one ring leaves an old value in the other.
Each server therefore holds a *membership record*: the set of rings that have used it since its last flush. A
strict client that finds another ring in a record raises without registering, so the first ring keeps working.

Each server also holds its own run ID. After a restart or a failover, a different ID shows that the data is
from an earlier process, whose last writes may be missing.
"""

import logging
from collections.abc import Callable
from typing import Any, Final

from pycluster.client.address import Address
from pycluster.client.commands import info
from pycluster.client.errors import ClusterError, NoNodeReachableError, ResponseError, UsageError
from pycluster.client.key_names import describe_key
from pycluster.client.patterns.spreading.missed_writes import LEASE_MS, UNREACHABLE_ERRORS, raise_if_local
from pycluster.client.patterns.spreading.ring import Ring
from pycluster.client.protocol.resp import encode
from pycluster.runtime import clock

log = logging.getLogger(__name__)

RECORD_KEY: Final = "ring:missed:membership"
RUN_ID_KEY: Final = "ring:missed:run-id"


class Membership:
    """One strict client's access to the membership records. Thread-safe.

    Args:
        ring: The servers.
        copies: How many servers store each key.
        execute: Runs a command on a server.
    """

    def __init__(self, ring: Ring[Address], copies: int, execute: Callable[..., Any]) -> None:
        self._nodes, self._execute = sorted(ring.weights), execute
        servers = " ".join(f"{node}*{ring.weights[node]}" for node in self._nodes)
        self._member = encode(f"{servers} copies={copies}")
        self._lease_end_ms: int | None = None

    def check(self) -> None:
        """Raise UsageError if a server may hold old values. A success is cached for a lease."""
        now_ms = clock.monotonic_ms()
        if self._lease_end_ms is not None and now_ms < self._lease_end_ms:
            return
        self._reserve()
        for node in self._nodes:
            try:
                self._check_run_id(node)
            except UNREACHABLE_ERRORS as exc:
                log.debug("cannot check %s until the next lease: %s", node, exc)
        self._lease_end_ms = now_ms + LEASE_MS

    def _check_run_id(self, node: Address) -> None:
        stored = self._execute(node, "GET", RUN_ID_KEY)
        try:
            run_id = encode(info.parse(self._execute(node, "INFO", "server")).get("run_id", ""))
        except ResponseError as exc:
            if exc.code != "ERR":
                raise
            run_id = b""
        if not run_id:
            raise UsageError(
                f"{node} has no run_id in INFO, so a restart may restore old values; "
                "pass strict=False to accept them"
            )
        if stored is None:
            self._try_write(node, "SET", RUN_ID_KEY, run_id)
        elif encode(stored) != run_id:
            raise UsageError(
                f"{node} has the data of an earlier process, so values may be old; "
                f"flush it, or delete {RUN_ID_KEY} if it has lost no writes",
            )

    def _try_write(self, node: Address, *command: str | bytes) -> None:
        try:
            self._execute(node, *command)
        except (*UNREACHABLE_ERRORS, ResponseError) as exc:  # the next check tries again
            log.debug("cannot write %s on %s: %s", describe_key(command[1]), node, exc)

    def _reserve(self) -> None:
        """Register on all servers. Raises UsageError if another ring has used one of them."""
        is_registered, failed = self._read_records()
        if not is_registered:
            raise NoNodeReachableError(failed)
        if not any(is_registered.values()):
            self._register(failed)
        else:
            for node in (node for node, has_record in is_registered.items() if not has_record):
                self._try_write(node, "SADD", RECORD_KEY, self._member)

    def _register(self, failed: list[tuple[Address, Exception]]) -> None:
        """Register a new ring on all its servers. An unreachable server could belong to another ring."""
        if not failed:
            for node in self._nodes:
                self._execute(node, "SADD", RECORD_KEY, self._member)
            _is_registered, failed = self._read_records()  # another ring may have registered concurrently
        if failed:
            node, cause = failed[0]
            raise ClusterError(f"a new strict ring needs all servers, but {node} is unreachable") from cause

    def _read_records(self) -> tuple[dict[Address, bool], list[tuple[Address, Exception]]]:
        """Return whether each reachable server lists this ring, and the errors of the other servers."""
        is_registered, failed = {}, list[tuple[Address, Exception]]()
        for node in self._nodes:
            try:
                members = self._read_record(node)
            except UNREACHABLE_ERRORS as exc:
                raise_if_local(exc)
                failed.append((node, exc))
                continue
            self._refuse_other_ring(node, members)
            is_registered[node] = bool(members)
        return is_registered, failed

    def _read_record(self, node: Address) -> set[bytes]:
        return set(map(encode, self._execute(node, "SMEMBERS", RECORD_KEY)))

    def _refuse_other_ring(self, node: Address, members: set[bytes]) -> None:
        if others := members - {self._member}:
            other = min(others).decode(errors="replace")
            raise UsageError(
                f"{node} belongs to another ring ({other}), so values may be old; "
                "use that ring, or stop its clients and flush all servers",
            )
