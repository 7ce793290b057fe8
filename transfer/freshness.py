"""Verifies that a node is the current primary of its shard, so that no tool copies stale data.

A deposed primary still reports ``role:master``, so the evidence has to involve other hosts:

- A pycluster node needs its host's lease. ``SENTINEL CKQUORUM`` checks the lease on every node, in both
  consistency modes.
- A Redis Cluster or Valkey primary needs ``cluster_state:ok``, and a majority of the primaries must list it
  as the owner of its slots.
- No replica may have been promoted from the primary's history, and no other primary may claim its slots. This
  covers a switchover or slot migration that the old primary has not learned about yet.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from typing import Any, Self

import attrs

from pycluster.client import Address, ClusterError, ResponseError
from pycluster.client.connections.connection import Connection
from pycluster.client.options import ClientOptions
from pycluster.runtime import clock
from pycluster.runtime.bind import is_loopback
from pycluster.runtime.parsing.info import parse_info_fields
from pycluster.runtime.polling import poll, retry_on
from pycluster.transfer.errors import StaleDataError
from pycluster.transfer.proxy_ports import is_proxy
from pycluster.transfer.replies import is_unknown_command, reply_to_dict
from pycluster.transfer.slot_ownership import SlotOwnership, format_slot_bitmap

TIMEOUT_MS = 10_000
REPLICA_TIMEOUT_MS = 1_000
"""A shorter timeout, because replicas often report addresses that only their primary can reach."""
WAIT_TIMEOUT_MS = 3_000
"""How long to wait for a lease to be renewed or a write to be acknowledged."""
POLL_INTERVAL_S = 0.02
RETRY_DELAY_S = 0.2
CHAIN_LENGTH_MAX = 8


@attrs.frozen
class Position:
    """A replication position: the replication id, and an offset in that history."""

    replication_id: str
    offset: int

    @classmethod
    def from_info(cls, info_map: Mapping[str, str]) -> Self:
        """Read the position of a primary or replica from its `INFO replication` fields."""
        return cls(info_map.get("master_replid", ""), int(info_map.get("master_repl_offset", 0)))

    def includes(self, other: Position) -> bool:
        """True if data at this position contains every write up to `other`."""
        return self.replication_id == other.replication_id and self.offset >= other.offset


class FreshnessVerifier:
    """Checks primaries over short-lived connections. All methods block.

    The views of other nodes are cached, so each attempt needs a new verifier. Methods raise `StaleDataError`
    if the evidence is missing, and `ClusterError` if the node under test does not respond.
    """

    def __init__(self, options: ClientOptions) -> None:
        self._options = attrs.evolve(options, decode_responses=True, connect_timeout_s=TIMEOUT_MS / 1_000)
        self._views: dict[Address, SlotOwnership] = {}
        self._unreachable: set[Address] = set()

    def check_quorum(self, address: Address) -> None:
        """Check that a node is not on the minority side of a partition, as far as the node itself knows."""
        with self._connect(address) as node:
            _check_quorum(node, node.info())

    def primary_of(self, address: Address) -> Address:
        """Return the primary at the top of a node's replication chain, which may be the node itself."""
        replica = None
        for _ in range(CHAIN_LENGTH_MAX):
            try:
                with self._connect(address) as node:
                    info_map = node.info()
            except ClusterError as exc:
                if replica is None:
                    raise
                raise StaleDataError(
                    replica, f"it is a replica, and its primary cannot be queried: {exc}"
                ) from exc
            if info_map.get("role") == "master":
                return address
            primary = resolve_reported_address(
                address, info_map.get("master_host", ""), int(info_map.get("master_port", 0))
            )
            if info_map.get("master_link_status") != "up":
                raise StaleDataError(address, f"it is a replica, and its link to {primary} is down")
            replica, address = address, primary
        raise StaleDataError(address, f"it has more than {CHAIN_LENGTH_MAX} replicas upstream")

    def replicas_of(self, address: Address) -> list[Address]:
        """Return the `usable_replicas` of a node."""
        with self._connect(address) as node:
            return usable_replicas(node, node.info())

    def check_primary(self, address: Address) -> Position:
        """Check that a node is the current primary. Return a position that includes all earlier writes."""
        with self._connect(address) as node:
            _check_quorum(node, node.info())
            # Read the role after the lease: a deposed primary steps down before its host gets a new lease.
            info_map = node.info()
            if info_map.get("role") != "master":
                raise StaleDataError(address, "it is no longer a primary")
            position = Position.from_info(info_map)
            if is_proxy(info_map):
                # A proxy follows the cluster map, and the leases show that the map is current.
                return position
            replicas = [] if is_pycluster_node(info_map) else usable_replicas(node, info_map)
            if info_map.get("cluster_enabled") == "1":
                view = SlotOwnership.parse(node.call("CLUSTER", "NODES"), address)
                self._check_slots(address, view, needs_majority=not is_pycluster_node(info_map))
                replicas += _cluster_replicas(view, address)
            elif is_pycluster_node(info_map):
                replicas += _plain_port_replicas(node)
        self._check_not_promoted(address, position, replicas)
        return position

    def check_copied_position(self, primary: Address, copied: Position) -> None:
        """Check that data copied at a position is in the history of the current primary.

        In acknowledged mode, also wait until enough replicas have it, so that no failover can undo it.
        """
        if not self.check_primary(primary).includes(copied):
            raise StaleDataError(primary, "its replication history changed during the copy")
        with self._connect(primary) as node:
            if (
                copied.offset
                and is_pycluster_node(node.info())
                and _get_setting(node, "consistency") == "acknowledged"
            ):
                _wait_for_replica_acks(node, copied, int(_get_setting(node, "ack-replicas")))

    def _check_slots(self, address: Address, view: SlotOwnership, *, needs_majority: bool) -> None:
        """Compare a primary's claim to its slots with the views of the other primaries."""
        if not view.slots:
            return
        votes = 1
        for peer in view.primaries:
            if peer.address is None or (peer_view := self._query_slot_ownership(peer.address)) is None:
                continue
            if peer_view.node_id != view.node_id and (disputed := peer_view.slots & view.slots):
                raise StaleDataError(address, f"{peer} also claims slots {format_slot_bitmap(disputed)}")
            votes += peer in view.peer_slots and any(
                owner.node_id == view.node_id and slots & view.slots
                for owner, slots in peer_view.peer_slots.items()
            )
        voters = 1 + len(view.peer_slots)
        if needs_majority and 2 * votes <= voters:
            raise StaleDataError(
                address, f"only {votes} of {voters} primaries confirm that it owns its slots"
            )

    def _query_slot_ownership(self, peer: Address) -> SlotOwnership | None:
        """Return another primary's `CLUSTER NODES`, or None if that primary does not respond."""
        if peer not in self._views and peer not in self._unreachable:
            try:
                with self._connect(peer) as node:
                    self._views[peer] = SlotOwnership.parse(node.call("CLUSTER", "NODES"), peer)
            except ClusterError:
                self._unreachable.add(peer)
        return self._views.get(peer)

    def _check_not_promoted(self, primary: Address, position: Position, replicas: Iterable[Address]) -> None:
        for replica in set(replicas) - self._unreachable:
            try:
                with self._connect(replica, REPLICA_TIMEOUT_MS) as node:
                    info_map = node.info()
            except ClusterError:
                self._unreachable.add(replica)
                continue
            if info_map.get("master_replid2") == position.replication_id != info_map.get("master_replid"):
                raise StaleDataError(primary, f"its replica {replica} has gone through a failover")

    @contextmanager
    def _connect(self, address: Address, timeout_ms: int = TIMEOUT_MS) -> Iterator[QueriedNode]:
        # One connection for all queries: behind a plain port, a second connection could reach a different
        # node.
        with closing(self._open(address, timeout_ms)) as connection:
            yield QueriedNode(address, lambda args: connection.call_many([args], timeout_ms)[0])

    def _open(self, address: Address, timeout_ms: int) -> Connection:
        return Connection.open(address, self._options, deadline_ms=clock.monotonic_ms() + timeout_ms)


def verify[T](options: ClientOptions, check: Callable[[FreshnessVerifier], T]) -> T:
    """Retry `check` for up to `WAIT_TIMEOUT_MS` until it passes. Otherwise, re-raise its last
    `StaleDataError`.
    """
    return retry_on(
        (StaleDataError,), lambda: check(FreshnessVerifier(options)), WAIT_TIMEOUT_MS / 1_000, RETRY_DELAY_S
    )


def verify_primaries(options: ClientOptions, primaries: Sequence[Address]) -> None:
    """Check that all of these nodes are current primaries; raises `StaleDataError`, `ClusterError`."""
    verify(options, lambda verifier: [verifier.check_primary(primary) for primary in primaries])


def usable_replicas(node: QueriedNode, info_map: Mapping[str, str]) -> list[Address]:
    """Return the replicas that a tool may connect to, the most advanced first. Raises like `node.call`.

    Any server can replicate from a pycluster node and announce any address. It must not receive the tool's
    credentials, so the addresses come from the cluster map, and `INFO` only selects among them.
    """
    online = [address for _offset, address in sorted(_online_replicas(info_map, node.address), reverse=True)]
    if not (online and is_pycluster_node(info_map)):
        return online
    if info_map.get("cluster_enabled") == "1":
        view = SlotOwnership.parse(node.call("CLUSTER", "NODES"), node.address)
        members = _cluster_replicas(view, node.address)
    else:
        members = _plain_port_replicas(node)
    ports = [each.port for each in online]
    if not {*ports} <= {each.port for each in members}:
        # The unknown port may belong to any member, because a replica can announce another port than its own.
        return members
    return sorted((each for each in members if each.port in ports), key=lambda each: ports.index(each.port))


def _online_replicas(info_map: Mapping[str, str], primary: Address) -> Iterator[tuple[int, Address]]:
    """Yield the acknowledged offset and address of each replica in a primary's `INFO replication`.

    Tools that follow the replication stream have no port, and are skipped.
    """
    for number in range(int(info_map.get("connected_slaves", 0))):
        fields = dict(pair.partition("=")[::2] for pair in info_map.get(f"slave{number}", "").split(","))
        if fields.get("state") == "online" and fields.get("ip") and int(fields.get("port", 0)):
            yield (
                int(fields.get("offset", 0)),
                resolve_reported_address(primary, fields["ip"], int(fields["port"])),
            )


@attrs.frozen
class QueriedNode:
    """A node, with the function that sends it a command and returns the reply or error."""

    address: Address
    _query: Callable[[tuple[str, ...]], Any]

    def call(self, *args: str) -> Any:
        """Return the reply to a command, or None if the node does not support SENTINEL. Other errors raise
        `StaleDataError`.
        """
        reply = self._query(args)
        if not isinstance(reply, ResponseError):
            return reply
        if args[0] == "SENTINEL" and is_unknown_command(reply.message):
            return None
        if reply.code == "NOPERM":
            raise StaleDataError(self.address, f"the check needs {' '.join(args[:2])}: {reply}") from reply
        raise StaleDataError(self.address, str(reply)) from reply

    def info(self) -> Mapping[str, str]:
        return parse_info_fields(self.call("INFO"))


def is_pycluster_node(info_map: Mapping[str, str]) -> bool:
    """True for a node of a pycluster cluster, with slots or behind a plain port."""
    return "pycluster_version" in info_map and (
        info_map.get("cluster_enabled") == "1" or "node_id" in info_map
    )


def _check_quorum(node: QueriedNode, info_map: Mapping[str, str]) -> None:
    if is_proxy(info_map) or is_pycluster_node(info_map):
        # A proxy queries every primary. Without a lease the reply is NOQUORUM, even from a node with slots,
        # which otherwise has no SENTINEL.
        node.call("SENTINEL", "CKQUORUM", "any")
    elif info_map.get("role") == "master" and info_map.get("min_slaves_good_slaves") == "0":
        raise StaleDataError(
            node.address, "it has lost all replicas, and min-replicas-to-write has fenced it"
        )
    elif info_map.get("cluster_enabled") == "1":
        state = parse_info_fields(node.call("CLUSTER", "INFO")).get("cluster_state")
        if state != "ok":
            raise StaleDataError(node.address, f"its cluster_state is {state}")


def _cluster_replicas(view: SlotOwnership, primary: Address) -> list[Address]:
    return [resolve_reported_address(primary, *peer.address) for peer in view.replicas if peer.address]


def _plain_port_replicas(node: QueriedNode) -> list[Address]:
    """Return the replicas in the cluster map. `INFO` omits a replica once it has been promoted."""
    replicas = map(reply_to_dict, node.call("SENTINEL", "REPLICAS", "any") or ())
    return [
        resolve_reported_address(node.address, each["ip"], int(each["port"]))
        for each in replicas
        if "o_down" not in each["flags"]
    ]


def _wait_for_replica_acks(node: QueriedNode, position: Position, required: int) -> None:
    """Wait until `required` replicas have acknowledged `position`."""
    # The engine defers this reply until all earlier writes are acknowledged, and requests ACKs from its
    # replicas.
    node.call("DBSIZE")
    for _ in poll(WAIT_TIMEOUT_MS / 1_000, POLL_INTERVAL_S):
        info_map = node.info()
        if info_map.get("role") != "master" or not Position.from_info(info_map).includes(position):
            raise StaleDataError(node.address, "it was replaced before the copied writes were confirmed")
        count = sum(
            offset >= position.offset for offset, _replica in _online_replicas(info_map, node.address)
        )
        # Nodes of earlier releases lack this field, and their `DBSIZE` does not wait.
        confirmed = info_map.get("confirmed_repl_offset")
        if count >= required if confirmed is None else int(confirmed) >= position.offset:
            return
    raise StaleDataError(node.address, f"its writes are confirmed by {count} of {required} replicas")


def _get_setting(node: QueriedNode, name: str) -> str:
    return str(reply_to_dict(node.call("CONFIG", "GET", name)).get(name, ""))


def resolve_reported_address(node: Address, host: str, port: int) -> Address:
    """Translate an address that `node` reports: its loopback address means the host of `node`."""
    return Address(node.host if is_loopback(host) and not is_loopback(node.host) else host, port)
