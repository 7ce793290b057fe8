"""Reserves the servers of a strict ring, so that no ring with another placement of keys uses them.

Two rings map some keys to different servers, so a write through one ring leaves an old value in the other.
Each server therefore holds a *membership record*: the set of rings that have used it since its last flush. A
client that finds another ring in a record raises without registering, so the first ring keeps working.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any, Final

from pycluster.client.address import Address
from pycluster.client.errors import ClusterError, NoNodeReachableError, ResponseError, UsageError
from pycluster.client.patterns.spreading.missed_writes import LEASE_MS, UNREACHABLE_ERRORS
from pycluster.client.patterns.spreading.ring import Ring
from pycluster.client.protocol.resp import encode
from pycluster.runtime import clock

log = logging.getLogger(__name__)

RECORD_KEY: Final = "ring:missed:membership"


class Membership:
    """One client's access to the membership records. Thread-safe.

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
        """Raise UsageError if another ring has used one of the servers. The result is cached for a lease."""
        now_ms = clock.monotonic_ms()
        if self._lease_end_ms is not None and now_ms < self._lease_end_ms:
            return
        is_registered, failed = self._read_records()
        if not is_registered:
            raise NoNodeReachableError(failed)
        if not any(is_registered.values()):
            self._register(failed)
        else:
            for node in (node for node, has_record in is_registered.items() if not has_record):
                try:
                    self._execute(node, "SADD", RECORD_KEY, self._member)
                except (*UNREACHABLE_ERRORS, ResponseError) as exc:  # the next check tries again
                    log.debug("cannot restore the membership record of %s: %s", node, exc)
        self._lease_end_ms = now_ms + LEASE_MS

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
                members = set(map(encode, self._execute(node, "SMEMBERS", RECORD_KEY)))
            except UNREACHABLE_ERRORS as exc:
                failed.append((node, exc))
                continue
            if others := members - {self._member}:
                other = min(others).decode(errors="replace")
                raise UsageError(
                    f"{node} belongs to another ring ({other}), so values may be old; "
                    "use that ring, or stop its clients and flush all servers"
                )
            is_registered[node] = bool(members)
        return is_registered, failed
