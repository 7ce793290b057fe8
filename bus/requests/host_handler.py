"""Handles requests from joining hosts: describes the cluster and adds the host to the cluster map."""

import json
from collections.abc import Iterator
from pathlib import Path

import attrs
import trio

from pycluster.bus.peers.handshake import PeerIdentity
from pycluster.bus.peers.stream import PeerStream
from pycluster.bus.runner.runner import DECISION_S, HostRunner
from pycluster.cluster.charter.changes import AddHost, Change, Together
from pycluster.cluster.charter.charter import ClusterMap, HostRecord
from pycluster.cluster.charter.host_changes import ChangeHostAddress
from pycluster.cluster.charter.slot_changes import AssignSlots
from pycluster.cluster.messages.hosts import (
    ClusterAnswer,
    ClusterQuestion,
    Confidences,
    JoinAnswer,
    JoinRequest,
)
from pycluster.cluster.votes.memory import joining
from pycluster.runtime import clock
from pycluster.runtime.member_login import secrets_of

CONFIG_NAME = "cluster.json"
"""The supervisor's configuration file, which includes the node settings."""
HostRequest = ClusterQuestion | JoinRequest
CHANGES_SECRET = "the cluster secret is being rotated; retry once all of the cluster's nodes run this version"


class HostHandler:
    """Handles requests from hosts that have not joined yet.

    Args:
        runner: Drives the host's state machine.
        directory: The local cluster directory.
        bus_port: The port on which other hosts reach this one.
    """

    def __init__(self, runner: HostRunner, directory: Path, bus_port: int) -> None:
        self._runner = runner
        self._bus_port = bus_port
        self._directory = directory

    async def answer(self, stream: PeerStream, request: HostRequest) -> ClusterAnswer | JoinAnswer:
        """Return the reply to a request. If it changes the cluster map, wait until the change is
        committed.
        """
        config = json.loads(await trio.Path(self._directory / CONFIG_NAME).read_text())
        names = ("secret", "bus_secret", "settings")
        confidences = Confidences(**{name: config[name] for name in names})
        if isinstance(request, JoinRequest):
            if stream.is_guest and len(secrets_of(confidences.secret)) > 1:
                return JoinAnswer(problem=CHANGES_SECRET)
            answer = await self._join(stream.peer, request)
            if answer.cluster_map is None or not stream.is_guest:
                return answer
            told = attrs.evolve(confidences, settings={})
            return attrs.evolve(answer, hidden=await _hidden(stream, told))
        host = self._runner.host
        hides = stream.is_guest or stream.peer.reads_hidden
        return ClusterAnswer(
            cluster_map=host.cluster_map,
            coordinator=host.coordinator,
            replicas=config["replicas"],
            settings={} if hides else confidences.settings,
            secret="" if hides else confidences.secret,
            hidden=await _hidden(stream, confidences) if hides and not stream.is_guest else b"",
            cache=config.get("cache", ""),
            port_settings=config.get("port_settings", {}),
            memcached_ports=tuple(config.get("memcached_ports", ())),
            makes_certificates=config.get("makes_certificates", False),
            tls_names=tuple(config.get("tls_names", ())),
        )

    def _found(self, cluster_map: ClusterMap, request: JoinRequest) -> Iterator[Change]:
        """Yield the change that records this host's address, if the cluster map has none yet."""
        me = cluster_map.hosts_by_id[self._runner.host.host_id]
        if request.found_at and not me.bus_port:
            yield ChangeHostAddress(host_id=me.host_id, bus_host=request.found_at, bus_port=self._bus_port)

    async def _join(self, caller: PeerIdentity, request: JoinRequest) -> JoinAnswer:
        cluster_map = self._runner.host.cluster_map
        record = HostRecord(host_id=caller.host_id, bus_host=caller.bus_host, bus_port=caller.bus_port)
        admissions = joining(cluster_map, request.nodes, caller.host_id, new_id=clock.new_node_id)
        shards = {admission.member.node_id: admission.member.shard_id for admission in admissions}
        try:
            slots = [
                AssignSlots(shard_id=shards[brought.node_id], slots=brought.slots)
                for brought in request.slots
            ]
        except KeyError as exc:
            return JoinAnswer(
                problem=f"slots were given for node {exc}, which is not among the joining nodes"
            )
        change = Together((*self._found(cluster_map, request), AddHost(host=record), *admissions, *slots))
        if not await self._runner.can_decide():
            return JoinAnswer(problem=self._runner.undecided)
        with self._runner.events() as host:
            proposal = host.propose(change, now_ms=clock.boottime_ms())
        if proposal is None:
            return JoinAnswer(problem=self._runner.undecided)
        with trio.move_on_after(DECISION_S):
            await self._runner.until(lambda: proposal.is_over)
        if not proposal.is_over or proposal.problem:
            return JoinAnswer(problem=proposal.problem or self._runner.undecided)
        return JoinAnswer(cluster_map=self._runner.host.cluster_map)


async def _hidden(stream: PeerStream, confidences: Confidences) -> bytes:
    # Use a thread: the first call imports the crypto library, which would block the bus.
    return await trio.to_thread.run_sync(stream.hide, confidences.to_text())
