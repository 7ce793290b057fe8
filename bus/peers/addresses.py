"""Tracks the bus addresses of the hosts, and writes changed addresses to the cluster map."""

from collections.abc import Iterator

import trio

from pycluster.bus.peers.handshake import PeerIdentity
from pycluster.bus.peers.links import Address
from pycluster.bus.runner.runner import HostRunner
from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.map.host_changes import ChangeHostAddress
from pycluster.cluster.view import WILDCARD_HOSTS
from pycluster.runtime import clock
from pycluster.runtime.bind import is_foreign_ip

ADDRESS_UPDATE_INTERVAL_S = 0.25
"""Minimum interval between proposals that write changed host addresses to the cluster map."""


class AddressBook:
    """The addresses in the cluster map, overridden by those that this host has learned since."""

    def __init__(self, identity: PeerIdentity, runner: HostRunner) -> None:
        self._identity = identity
        self._runner = runner
        self._learned: dict[HostId, tuple[Address, Address | None]] = {}
        """Maps each host to its last learned address, and to its address in the cluster map at that time."""
        self._current_map: ClusterMap | None = None
        """The last cluster map that was checked and contained every learned address."""

    def address_of(self, host_id: HostId) -> Address | None:
        """Return a host's bus address, or None if it is unknown."""
        if host_id == self._identity.host_id and self._identity.bus_host not in WILDCARD_HOSTS:
            return self._identity.bus_host, self._identity.bus_port
        known = self._address_in_map(host_id)
        learned, known_when_learned = self._learned.get(host_id, (None, None))
        return learned if learned is not None and known == known_when_learned else known

    def learn(self, host_id: HostId, address: Address) -> None:
        """Use this address for a host, until its address in the cluster map changes."""
        addresses = address, self._address_in_map(host_id)
        if self._learned.get(host_id) != addresses:
            self._learned[host_id], self._current_map = addresses, None

    def learn_own(self, dialed_host: str) -> None:
        """Adopt the address that a peer has dialed, if this host is bound to a wildcard address and its
        machine no longer has the address in the cluster map.
        """
        known = self._address_in_map(self._identity.host_id)
        if dialed_host and known is not None and self._identity.bus_host in WILDCARD_HOSTS:
            host = dialed_host if is_foreign_ip(known[0]) else known[0]
            self.learn(self._identity.host_id, (host, self._identity.bus_port))

    async def run(self) -> None:
        """While this host is the coordinator, write changed host addresses to the cluster map."""
        while True:
            await self._runner.wait_until(self._has_changes)
            with self._runner.handling_events() as host:
                for change in self._changes():
                    host.propose(change, now_ms=clock.boottime_ms())
            await trio.sleep(ADDRESS_UPDATE_INTERVAL_S)

    def _address_in_map(self, host_id: HostId) -> Address | None:
        record = self._runner.host.cluster_map.hosts_by_id.get(host_id)
        return None if record is None or not record.bus_port else (record.bus_host, record.bus_port)

    def _has_changes(self) -> bool:
        host = self._runner.host
        if not host.is_coordinator or host.cluster_map is self._current_map:
            return False
        if any(self._changes()):
            return True
        self._current_map = host.cluster_map
        return False

    def _changes(self) -> Iterator[ChangeHostAddress]:
        for record in self._runner.host.cluster_map.hosts:
            address = self.address_of(record.host_id)
            if address is not None and address != (record.bus_host, record.bus_port):
                yield ChangeHostAddress(host_id=record.host_id, bus_host=address[0], bus_port=address[1])
