"""Buses of several hosts over real sockets: they reach consensus and reject outsiders."""

import json
import random
import time
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path

import attrs
import pytest
import trio
from support.waiting import WAIT_TIMEOUT_S
from unit.cluster.plans import CLUSTER_ID, planned_cluster_map

from pycluster.bus.peers.handshake import PeerError, PeerIdentity
from pycluster.bus.peers.links import PeerLinks
from pycluster.bus.peers.stream import call
from pycluster.bus.peers.tls import HostTls
from pycluster.bus.process import serve
from pycluster.bus.spec import BusSpec
from pycluster.cluster.consensus.persistent_state import initial_state
from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord
from pycluster.cluster.messages.constants import OTHER_CLUSTER_ERROR, WRONG_SECRET
from pycluster.cluster.messages.failures import LinkFault, classify_link_error
from pycluster.cluster.messages.join import JoinReply, JoinRequest
from pycluster.cluster.messages.local import decode, encode
from pycluster.cluster.messages.membership import MembershipReply, RemoveHostRequest
from pycluster.cluster.messages.versions import Versions, VersionsQuestion
from pycluster.cluster.plan import PlannedNode
from pycluster.runtime.lifecycle.release import PREVIOUS_RELEASE, VERSION
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.shared_state.join_files import end_probation, read_probation, write_probation, write_seed
from pycluster.shared_state.lease_page import read_page
from pycluster.shared_state.state_file import StateFile, load
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.changes.joining import JoiningHost, JoinTarget
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.monitoring.connections.bus_watchdog import query_bus

SECRET = "of all hosts"
NO_TLS = HostTls({})
HOSTS = tuple(digit * 40 for digit in "abc")


@pytest.fixture
def specs(tmp_path: Path, no_fsync: None) -> tuple[BusSpec, ...]:
    """Three voting hosts. Only the address of the first is in the initial cluster map."""
    port = find_free_port_range(len(HOSTS))
    records = [HostRecord(host_id=host_id) for host_id in HOSTS]
    records[0] = attrs.evolve(records[0], bus_host="127.0.0.1", bus_port=port)
    cluster_map = attrs.evolve(
        planned_cluster_map(), hosts=tuple(records), voters=HOSTS, previous_voters=HOSTS
    )
    specs = []
    for index, host_id in enumerate(HOSTS):
        directory = tmp_path / str(index)
        directory.mkdir()
        StateFile(directory / STATE_FILE_NAME).save(initial_state(cluster_map, host_id))
        specs.append(spec_of(directory, port + index))
    return tuple(specs)


def spec_of(directory: Path, port: int, secret: str = SECRET) -> BusSpec:
    return BusSpec(
        cluster_id=CLUSTER_ID,
        directory=directory,
        bus_port=port,
        bus_bind="127.0.0.1",
        bus_host="127.0.0.1",
        secret=secret,
    )


@asynccontextmanager
async def running_bus(spec: BusSpec) -> AsyncIterator[None]:
    async with trio.open_nursery() as nursery:
        await nursery.start(partial(serve, spec))
        yield
        nursery.cancel_scope.cancel()


def cluster_map_in(spec: BusSpec) -> ClusterMap:
    """Return the committed cluster map from a host's state file."""
    return load(spec.directory / STATE_FILE_NAME)[1].committed_map


async def until(condition: Callable[[], bool]) -> None:
    with trio.fail_after(WAIT_TIMEOUT_S):
        while not condition():  # noqa: ASYNC110 - the files of other processes raise no event
            await trio.sleep(0.02)


def have_converged(specs: tuple[BusSpec, ...]) -> bool:
    """Whether these hosts have the same cluster map, and it has an address for every host."""
    cluster_maps = [cluster_map_in(spec) for spec in specs]
    ports = {host.bus_port for host in cluster_maps[0].hosts}
    return all(each == cluster_maps[0] for each in cluster_maps) and 0 not in ports


async def test_buses_reach_consensus_and_tolerate_the_loss_of_one_host(specs: tuple[BusSpec, ...]) -> None:
    async with running_bus(specs[1]), running_bus(specs[2]):
        async with running_bus(specs[0]):
            await until(lambda: have_converged(specs))
        await until(lambda: cluster_map_in(specs[1]).hosts_by_id[HOSTS[0]].is_fenced)
        async with running_bus(specs[0]):
            await until(
                lambda: have_converged(specs) and not cluster_map_in(specs[0]).hosts_by_id[HOSTS[0]].is_fenced
            )


async def test_repeated_join_adds_the_host_once(tmp_path: Path, no_fsync: None) -> None:
    spec, before = spec_of(tmp_path, find_free_port_range(1)), planned_cluster_map()
    StateFile(tmp_path / STATE_FILE_NAME).save(initial_state(before, before.voters[0]))
    config = {"secret": SECRET, "bus_secret": SECRET, "settings": {}}
    await trio.Path(tmp_path / "cluster.json").write_text(json.dumps(config))
    joiner = PeerIdentity(
        host_id="f" * 40, bus_host="127.0.0.1", bus_port=spec.bus_port, version=PREVIOUS_RELEASE
    )
    replies: list[JoinReply] = []

    async def join(node_id: str) -> None:
        request = JoinRequest(nodes=(PlannedNode(node_id=node_id, name="7000", host="127.0.0.2", port=7000),))
        async with await call("127.0.0.1", spec.bus_port, joiner, SECRET, NO_TLS) as stream:
            await stream.send(encode(request))
            reply = decode(await stream.receive() or {})
            assert isinstance(reply, JoinReply)
            replies.append(reply)

    async with running_bus(spec):
        async with trio.open_nursery() as concurrent:
            for _ in range(3):
                concurrent.start_soon(join, "e" * 40)
        await join("e" * 40)
        await join("d" * 40)
    *repeated, other_nodes = replies
    for reply in repeated:
        assert reply.cluster_map is not None, reply.problem
        assert len(reply.cluster_map.hosts) == len(before.hosts) + 1
        assert len(reply.cluster_map.members) == len(before.members) + 1
    assert "already part of the cluster" in other_nodes.problem


async def test_bus_reports_the_versions_of_the_other_hosts(specs: tuple[BusSpec, ...]) -> None:
    async with running_bus(specs[0]), running_bus(specs[1]):
        versions = Versions(hosts={}, is_led=False)
        with trio.fail_after(WAIT_TIMEOUT_S):
            while not (versions.hosts and versions.is_led):
                versions = await query_bus(
                    specs[0].directory / "bus.sock", VersionsQuestion(), Versions, timeout_s=20
                )
        assert versions.hosts == {HOSTS[1]: VERSION}


async def test_lost_host_can_be_removed_permanently(specs: tuple[BusSpec, ...]) -> None:
    async def remove_host() -> str:
        socket = specs[1].directory / "bus.sock"
        return (
            await query_bus(socket, RemoveHostRequest(host_id=HOSTS[2]), MembershipReply, timeout_s=30)
        ).problem

    async with running_bus(specs[0]), running_bus(specs[1]):
        async with running_bus(specs[2]):
            await until(lambda: have_converged(specs))
            assert "is not lost" in await remove_host()
        await until(lambda: cluster_map_in(specs[1]).hosts_by_id[HOSTS[2]].is_fenced)
        assert await remove_host() == ""
        await until(lambda: {host.host_id for host in cluster_map_in(specs[1]).hosts} == {*HOSTS[:2]})
        assert await remove_host() == ""
        async with running_bus(specs[2]):
            # The removed host learns of its removal.
            await until(lambda: HOSTS[2] not in cluster_map_in(specs[2]).hosts_by_id)


@pytest.mark.parametrize("requester", [0, 1])
async def test_change_is_confirmed_only_after_the_requesting_host_has_saved_it(specs, monkeypatch, requester):
    save = StateFile.save

    def save_slowly(file, state):
        if HOSTS[2] not in state.committed_map.hosts_by_id and state.host_id == HOSTS[requester]:
            time.sleep(0.2)  # a slow disk
        save(file, state)

    monkeypatch.setattr(StateFile, "save", save_slowly)
    async with running_bus(specs[0]), running_bus(specs[1]):
        async with running_bus(specs[2]):
            await until(lambda: have_converged(specs))
        await until(lambda: cluster_map_in(specs[requester]).hosts_by_id[HOSTS[2]].is_fenced)
        socket = specs[requester].directory / "bus.sock"
        reply = await query_bus(socket, RemoveHostRequest(host_id=HOSTS[2]), MembershipReply, timeout_s=30)
        assert reply.problem == ""
        assert HOSTS[2] not in cluster_map_in(specs[requester]).hosts_by_id


async def test_host_keeps_its_identity_when_its_address_changes(specs: tuple[BusSpec, ...]) -> None:
    async with running_bus(specs[0]), running_bus(specs[1]):
        async with running_bus(specs[2]):
            await until(lambda: have_converged(specs))
        moved = attrs.evolve(specs[2], bus_port=find_free_port_range(1))
        async with running_bus(moved):
            await until(lambda: cluster_map_in(specs[0]).hosts_by_id[HOSTS[2]].bus_port == moved.bus_port)


@pytest.mark.parametrize(
    ("me", "secret", "error"),
    [
        (PeerIdentity(host_id="d" * 40, cluster_id=CLUSTER_ID), "another", WRONG_SECRET),
        (
            PeerIdentity(host_id="d" * 40, cluster_id="e" * 40),
            SECRET,
            "this is cluster cccccccc, not eeeeeeee",
        ),
        (PeerIdentity(host_id=HOSTS[0], cluster_id=CLUSTER_ID), SECRET, "the same host id"),
        (
            PeerIdentity(host_id="d" * 40, bus_port=1),
            SECRET,
            f"host dddddddd runs a release before {PREVIOUS_RELEASE}",
        ),
        (
            PeerIdentity(host_id=HOSTS[1], cluster_id=CLUSTER_ID, bus_port=1, version="0.5.0"),
            SECRET,
            f"runs a release before {PREVIOUS_RELEASE}. Stop the older hosts",
        ),
    ],
)
async def test_rejected_peer_receives_the_reason(
    specs: tuple[BusSpec, ...], me: PeerIdentity, secret: str, error: str
) -> None:
    async with running_bus(specs[0]):
        with pytest.raises(PeerError, match=error):
            await call("127.0.0.1", specs[0].bus_port, me, secret, NO_TLS)


async def test_outdated_host_is_neither_linked_nor_joined(
    specs: tuple[BusSpec, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pycluster.bus.hosts.VERSION", "0.5.0")
    me, port = PeerIdentity(host_id=HOSTS[1], cluster_id=CLUSTER_ID), specs[0].bus_port
    links = PeerLinks(me, SECRET, NO_TLS, lambda _host_id: None, random.Random(1))
    target = JoinTarget(host="127.0.0.1", port=port, secret=SECRET)
    async with running_bus(specs[0]):
        with pytest.raises(PeerError) as refusal:
            await links.connect(HOSTS[0], ("127.0.0.1", port))
        assert classify_link_error(str(refusal.value)) is LinkFault.OUTDATED_HOST
        with pytest.raises(InputError, match=f"runs a release before {PREVIOUS_RELEASE}"):
            await trio.to_thread.run_sync(
                lambda: JoiningHost.contact(target, bind_host="127.0.0.1", announce_host="", bus_port=1)
            )


async def test_idle_or_invalid_connections_do_not_block_other_peers(
    specs: tuple[BusSpec, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pycluster.bus.peers.listener.PENDING_HANDSHAKES_MAX", 4)
    async with running_bus(specs[0]), AsyncExitStack() as connections:
        for number in range(20):
            stream = await trio.open_tcp_stream("127.0.0.1", specs[0].bus_port)
            await connections.enter_async_context(stream)
            if number % 2:
                await stream.send_all(b"PING\r\n")
                assert await stream.receive_some(1) == b""
        me = PeerIdentity(host_id=HOSTS[1], cluster_id=CLUSTER_ID)
        async with await call("127.0.0.1", specs[0].bus_port, me, SECRET, NO_TLS) as peer:
            assert peer.peer.host_id == HOSTS[0]


@pytest.mark.parametrize(
    ("ports", "seeds"),
    [((3, 4, 5), (3, 3, 3)), ((3, 4, 5), (4, 5, None)), ((1, 0, 5), (None, 1, 1)), ((1, 2, 0), (None,) * 3)],
    ids=["one seed", "chain", "swap", "rotation"],
)
async def test_hosts_that_all_have_new_addresses_find_each_other(specs, ports, seeds):
    base = find_free_port_range(6)
    records = (
        HostRecord(host_id=each, bus_host="127.0.0.1", bus_port=base + HOSTS.index(each)) for each in HOSTS
    )
    cluster_map = attrs.evolve(cluster_map_in(specs[0]), hosts=tuple(records))
    async with AsyncExitStack() as buses:
        for host_id, spec, port, seed in zip(HOSTS, specs, ports, seeds, strict=True):
            StateFile(spec.directory / STATE_FILE_NAME).save(initial_state(cluster_map, host_id))
            if seed is not None:
                write_seed(spec.directory, "127.0.0.1", base + seed)
            await buses.enter_async_context(running_bus(spec_of(spec.directory, base + port)))
        await until(
            lambda: all(
                tuple(host.bus_port - base for host in cluster_map_in(each).hosts) == ports for each in specs
            )
        )


@pytest.fixture
def founder(tmp_path: Path, no_fsync: None) -> BusSpec:
    """The only host of a new cluster."""
    cluster_map = planned_cluster_map()
    StateFile(tmp_path / STATE_FILE_NAME).save(initial_state(cluster_map, cluster_map.voters[0]))
    write_probation(tmp_path)
    return spec_of(tmp_path, find_free_port_range(1))


async def connect_from_another_cluster(spec: BusSpec, secret: str) -> None:
    me = PeerIdentity(host_id="d" * 40, cluster_id="e" * 40, bus_port=1)
    with pytest.raises(PeerError, match=OTHER_CLUSTER_ERROR):
        await call("127.0.0.1", spec.bus_port, me, secret, NO_TLS)
    versions = await query_bus(spec.directory / "bus.sock", VersionsQuestion(), Versions, timeout_s=20)
    assert "eeeeeeee" in versions.claimant


@pytest.mark.parametrize("secret", [SECRET, "another"])
async def test_new_cluster_that_another_dials_has_no_lease_until_it_is_confirmed(founder, secret):
    async with running_bus(founder):
        await connect_from_another_cluster(founder, secret)
        joiner = PeerIdentity(host_id="f" * 40)
        async with await call("127.0.0.1", founder.bus_port, joiner, SECRET, NO_TLS) as stream:
            await stream.send(encode(JoinRequest(nodes=())))
            assert "second cluster" in str(await stream.receive())
    async with running_bus(founder):
        until_ms, message = read_page(founder.directory)
        assert until_ms == 0
        assert "second cluster" in message
        end_probation(founder.directory)
        await until(lambda: read_page(founder.directory)[0] is None)


@pytest.mark.parametrize("secret", [SECRET, "another"])
async def test_established_cluster_keeps_its_lease_when_another_dials(founder, secret, monkeypatch):
    monkeypatch.setattr("pycluster.bus.peers.probation.PROBATION_S", 0)
    async with running_bus(founder):
        await until(lambda: read_probation(founder.directory) is None)
        await connect_from_another_cluster(founder, secret)
        assert read_page(founder.directory)[0] is None


async def test_cluster_with_several_hosts_is_established(specs):
    write_probation(specs[0].directory)
    async with running_bus(specs[0]):
        await connect_from_another_cluster(specs[0], SECRET)
        assert "second cluster" not in read_page(specs[0].directory)[1]
