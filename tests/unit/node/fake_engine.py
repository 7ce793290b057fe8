"""A fake engine that records its calls, for tests of the Python side alone."""

import os
from collections.abc import Mapping, Sequence
from fnmatch import fnmatch
from typing import TYPE_CHECKING, Any

import attrs

from pycluster.cluster.topology import Topology

# The base class of fake engines, which makes mypy check their methods against the engine's.
if TYPE_CHECKING:
    from pycluster.node._engine import Engine

    EngineStandIn = Engine
else:
    EngineStandIn = object


@attrs.define
class FakeEngine(EngineStandIn):
    """The subset of `Engine` that a `Member` uses."""

    topologies: list[Topology] = attrs.field(factory=list)
    leases: list[bytes | None] = attrs.field(factory=list)
    """The expiry bytes of each lease file passed to `set_lease_file`, or None where no file was passed."""
    shard_limit: tuple[int, str] = (0, "")
    settings: dict[str, str] = attrs.field(
        factory=lambda: {
            "cluster-announce-hostname": "",
            "cluster-announce-ip": "",
            "cluster-announce-port": "0",
            "cluster-preferred-endpoint-type": "ip",
            "cluster-replica-no-failover": "no",
            "maxmemory": "0",
            "repl-backlog-size": "10485760",
            "replica-serve-stale-data": "yes",
        }
    )

    def config_get(self, pattern: str) -> dict[str, str]:
        return {name: value for name, value in self.settings.items() if fnmatch(name, pattern)}

    def config_set(self, settings: Mapping[str, str]) -> None:
        self.settings.update(settings)

    def set_shard_limit(self, peer_bytes: int, smallest_node: str) -> None:
        self.shard_limit = peer_bytes, smallest_node

    def set_remote_route_delay(self, delay_ms: int) -> None:
        """Ignore the delay, because there are no subscriptions."""

    def set_topology(
        self,
        *,
        slot_owners: bytes,
        endpoints: Sequence[tuple[str | None, int]],
        mine: int | None,
        replica: bool,
        down_reason: str | None,
        importing: bytes | None = None,
        open_slots: Sequence[tuple[int, int, bool]] = (),
        primaries: Sequence[tuple[str, int]] = (),
    ) -> None:
        self.topologies.append(
            Topology(
                slot_owners=slot_owners,
                endpoints=tuple(endpoints),
                mine=mine,
                replica=replica,
                down_reason=down_reason,
                importing=importing,
                open_slots=tuple(open_slots),
                primaries=tuple(primaries),
            )
        )

    def info(self, *sections: str) -> dict[str, str]:
        assert sections == ("clients", "memory", "replication", "persistence")
        return {"used_memory": "1000", "connected_clients": "3"}

    def replication(self) -> dict[str, Any]:
        replica = {"address": "127.0.0.1:7003", "state": "online", "offset": 40, "lag_s": 0}
        return {"role": "primary", "offset": 42, "replicas": [replica]}

    def heartbeat_page(self) -> int:
        return 3

    def set_lease_file(self, fd: int | None) -> None:
        self.leases.append(None if fd is None else os.pread(fd, 8, 0))

    def dbsize(self) -> int:
        return 7
