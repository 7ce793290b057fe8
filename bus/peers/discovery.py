"""Finds hosts whose addresses in the cluster map are outdated, as after all hosts have moved at once.

The map cannot change without a quorum, so the addresses spread outside it. A host that misses a peer connects
to its *seed*, the address given with `--join`. A host without a lease also queries a connected peer for the
addresses of that peer's working links. A wrong address is harmless, because every link checks the host id.
"""

import logging
import random
from collections.abc import Awaitable, Callable
from pathlib import Path

import attrs
import trio

from pycluster.bus.peers.addresses import AddressBook
from pycluster.bus.peers.handshake import PeerError
from pycluster.bus.peers.links import Address, PeerLinks
from pycluster.bus.peers.stream import PeerStream, reason_of
from pycluster.bus.runner.runner import HostRunner
from pycluster.cluster.consensus.outbox import Envelope
from pycluster.cluster.map.cluster_map import HostId, HostRecord
from pycluster.cluster.messages.local import message_class
from pycluster.cluster.messages.peers import MapRequest
from pycluster.runtime import clock
from pycluster.runtime.frames import FrameError
from pycluster.shared_state.join_files import read_seed

log = logging.getLogger(__name__)

INTERVAL_S = 1.0


@message_class
@attrs.frozen(kw_only=True)
class AddressRequest:
    """Requests an `AddressReply`."""

    wire_name = "AddressRequest"


@message_class
@attrs.frozen(kw_only=True)
class AddressReply:
    """The hosts to which the sender has a working link, with the addresses of those links."""

    wire_name = "AddressReply"

    hosts: tuple[HostRecord, ...]


class Discovery:
    """Discovers the new addresses of unreachable hosts while :meth:`run` is running.

    `connect` opens a connection that claims no membership, so that a wrong seed disturbs no other cluster.
    """

    def __init__(
        self,
        directory: Path,
        runner: HostRunner,
        addresses: AddressBook,
        links: PeerLinks,
        connect: Callable[[Address], Awaitable[PeerStream]],
        rng: random.Random,
    ) -> None:
        self._directory = directory
        self._runner = runner
        self._addresses = addresses
        self._links = links
        self._connect = connect
        self._rng = rng
        self._seed_hosts: dict[Address, HostId] = {}
        """The host that was found at the current seed."""
        self.seed_problem = ""
        """Why the last attempt to use the seed has failed; empty if it has not."""

    async def run(self) -> None:
        """Run until cancelled. Sends nothing while all hosts are reachable."""
        host = self._runner.host
        while True:
            if not self._misses_hosts():
                self.seed_problem = ""
                # Lease renewals are events too, so a failed link is noticed within one renewal interval.
                await self._runner.wait_until(self._misses_hosts)
            await trio.sleep(INTERVAL_S)
            if not self._misses_hosts():
                continue
            problem = await self._contact_seed()
            if problem and problem != self.seed_problem:
                log.warning("%s", problem)
            self.seed_problem = problem
            until_ms = host.lease_until_ms
            if self._links.connected and until_ms is not None and until_ms <= clock.boottime_ms():
                peer_id = self._rng.choice([*self._links.connected])
                self._links.send(Envelope(to=peer_id, message=AddressRequest()))

    def handle_message(self, sender: HostId, message: AddressRequest | AddressReply) -> None:
        """Handle a message from another host of the cluster."""
        if isinstance(message, AddressRequest):
            hosts = tuple(
                HostRecord(host_id=host_id, bus_host=host, bus_port=port)
                for host_id, (host, port) in self._links.connected.items()
            )
            self._links.send(Envelope(to=sender, message=AddressReply(hosts=hosts)))
            return
        for each in message.hosts:
            # Replace only an address that has failed. An untried address may be newer than the sender's.
            if each.host_id in self._links.problems:
                self._addresses.learn(each.host_id, (each.bus_host, each.bus_port))

    def handle_found(self, host_id: HostId, address: Address) -> None:
        """Open a link to a host of this cluster that has responded at `address`."""
        if host_id != self._runner.host.host_id and host_id not in self._links.connected:
            self._addresses.learn(host_id, address)
            # Any message announces this host's address. This one also fetches a newer map.
            request = MapRequest(version=self._runner.host.cluster_map.version)
            self._links.send(Envelope(to=host_id, message=request))

    def _misses_hosts(self) -> bool:
        return bool(self._links.problems or self._runner.host.cluster_map.fenced_hosts)

    async def _contact_seed(self) -> str:
        """Identify the host at the seed, unless it is connected. Return the error, or an empty string."""
        host = self._runner.host
        try:
            seed = await trio.to_thread.run_sync(read_seed, self._directory)
        except OSError as exc:
            return f"cannot read the address of --join: {exc}"
        if seed is None or self._seed_hosts.get(seed) in (host.host_id, *self._links.connected):
            return ""
        try:
            async with await self._connect(seed) as stream:
                if stream.peer.cluster_id != host.cluster_map.cluster_id:
                    raise PeerError("that host belongs to another cluster")
        except (PeerError, FrameError, OSError, trio.BrokenResourceError) as exc:
            return f"--join {seed[0]}:{seed[1]} has failed and is retried: {reason_of(exc)}"
        self._seed_hosts = {seed: stream.peer.host_id}
        self.handle_found(stream.peer.host_id, seed)
        return ""
