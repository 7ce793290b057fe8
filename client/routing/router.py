"""Sans-I/O routing of commands to nodes, shared by the blocking and async clients."""

import random
from binascii import crc_hqx
from collections import defaultdict, deque
from collections.abc import Generator
from typing import Any, Final

import attrs

from pycluster.client.address import Address
from pycluster.client.errors import (
    ClusterError,
    NoNodeReachableError,
    ResponseError,
    SlotNotCoveredError,
    UnexpectedReplyError,
    UnsupportedCommandError,
    UsageError,
    drop_tracebacks,
    is_local_timeout,
)
from pycluster.client.options import ClientOptions, ReadFrom
from pycluster.client.protocol.blocking_commands import BLOCKING_COMMANDS, block_timeout_ms
from pycluster.client.protocol.command_table import BUILT_IN_SPECS, Access, CommandTable, command_name
from pycluster.client.protocol.fan_out import FanOut
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import Argument, encode, pack
from pycluster.client.protocol.search_routing import SEARCH_COMMANDS, route_by_name
from pycluster.client.routing.slot_cache import (
    REFRESH_EXTRA_QUERIES_MAX,
    RefreshPolicy,
    SlotCache,
    SlotRange,
    parse_cluster_slots,
    served_slot_count,
)
from pycluster.client.slots import SLOT_COUNT, key_slot

CLUSTER_SLOTS: Final = pack(("CLUSTER", "SLOTS"))
_WITHOUT_TOKEN: Final = ("PUBLISH", "SPUBLISH", "MIGRATE")
"""Commands whose effect is outside the node's data, so that no record can tell whether it happened."""


@attrs.define
class Router:
    """Routes one client's commands, using its slot table and command table.

    Attributes:
        seeds: The nodes that the caller configured.
        options: The client's settings.
        rng: Randomness for choosing among equivalent nodes and for jitter.
        scripts: The sources of loaded scripts, by digest.
        outages: The circuit breaker's state: when to probe each unavailable primary, or None for all nodes.
    """

    seeds: tuple[Address, ...]
    options: ClientOptions
    rng: random.Random
    slots: SlotCache = attrs.field(factory=SlotCache, init=False)
    commands: CommandTable = attrs.field(factory=CommandTable, init=False)
    refresh: RefreshPolicy = attrs.field(factory=RefreshPolicy, init=False)
    scripts: dict[str, Argument] = attrs.field(factory=dict, init=False)
    outages: dict[Address | None, int] = attrs.field(factory=dict, init=False)
    # Precomputed, because every command needs it.
    reads_from_replicas: bool = attrs.field(init=False)

    @reads_from_replicas.default
    def _default_reads_from_replicas(self) -> bool:
        return self.options.read_from is not ReadFrom.PRIMARY

    def slot_of(self, request: Request[Any]) -> int | None:
        """Return the hash slot of a request's key, or None if any primary can serve the request."""
        key = request.key
        if key is None:
            return None
        if type(key) is str and key.isascii():  # fast path for the usual key
            return key_slot(key.encode())
        return key_slot(encode(key, 1))

    def address_for_request(self, request: Request[Any]) -> Address | None:
        """Return the node for a request. For most keys, faster than :meth:`slot_of` plus
        :meth:`address_for_slot`.
        """
        key = request.key
        if type(key) is not str or "{" in key or self.reads_from_replicas:
            return self.address_for_slot(self.slot_of(request), request.access)
        shard = self.slots.shards[crc_hqx(key.encode("utf-8", "surrogateescape"), 0) & (SLOT_COUNT - 1)]
        return None if shard is None else shard.primary

    def address_for_slot(
        self, slot: int | None, access: Access, *, primary_only: bool = False
    ) -> Address | None:
        """Return the node for a command, or None if no known node serves its slot.

        Args:
            slot: The result of :meth:`slot_of`.
            access: Only reads go to replicas, and only if ``read_from`` allows it.
            primary_only: Set for retries, so that only the first attempt may use a replica.
        """
        if slot is None:
            primaries = self.slots.primaries()
            return self.rng.choice(primaries) if primaries else None
        if self.reads_from_replicas and access is Access.READ and not primary_only:
            return self.slots.pick_read_node(slot, self.options.read_from, self.rng)
        return self.slots.primary(slot)

    def group_by_node(self, fan_out: FanOut) -> dict[Address | None, list[int]]:
        """Group the positions of commands by the result of :meth:`address_for_slot`."""
        if not self.reads_from_replicas:
            by_primary = self.slots.group_by_primary(fan_out.commands)
            if None not in by_primary:
                return by_primary
        by_node: defaultdict[Address | None, list[int]] = defaultdict(list)
        for position, slot in enumerate(fan_out.commands.slots()):
            by_node[self.address_for_slot(slot, fan_out.access_at(position))].append(position)
        return by_node

    def node_for(self, key: Argument | None, node: tuple[str, int] | None) -> Address:
        """Return ``node`` if given, else the primary of ``key``, else any primary.

        Raises ``SlotNotCoveredError`` if the key's primary is unknown, or ``NoNodeReachableError`` if there
        is no key and no known primary.
        """
        if node is not None:
            return Address(*node)
        slot = None if key is None else key_slot(encode(key))
        address = self.address_for_slot(slot, Access.WRITE)
        if address is None:
            raise NoNodeReachableError(()) if slot is None else SlotNotCoveredError(slot)
        return address

    def request_for(
        self, args: tuple[Argument, ...], *, access: Access | None = None, binary: bool = False
    ) -> Request[Any] | None:
        """Build the request for a command, or return None if the caller must use :meth:`discover_request`
        instead.

        Raises:
            UnsupportedCommandError: The command would change the state of a pooled connection.
            UsageError: ``args`` is empty.
        """
        if not args:
            raise UsageError("a command name is required")
        spec = self.commands.find(args)
        if spec is None or spec.needs_getkeys:
            return None
        if spec.stateful:
            raise UnsupportedCommandError(command_name(args))
        request: Request[Any] = Request(args, spec.first_key(args), access or spec.access, binary=binary)
        name = args[0] if args[0] in BUILT_IN_SPECS else command_name(args)
        if name in BLOCKING_COMMANDS:
            request.block_ms = block_timeout_ms(str(name), args)
        elif name in _WITHOUT_TOKEN:
            request.use_token = False
        elif name in SEARCH_COMMANDS:
            route_by_name(request)
        return request

    def discover_request(
        self, args: tuple[Argument, ...], *, access: Access | None = None, binary: bool = False
    ) -> Generator[Request[Any], Any, Request[Any]]:
        """Build the request for a command whose key position must be queried from a server.

        This generator yields the queries, receives a reply or a ``ResponseError`` for each, and returns the
        request. Raises ``UnexpectedReplyError`` if a reply is malformed.
        """
        spec = self.commands.find(args)
        if spec is None:
            name = command_name(args)
            spec = self.commands.add_from_command_info(
                name, (yield _metadata_request("COMMAND", "INFO", name))
            )
        key = spec.first_key(args)
        if spec.needs_getkeys:
            keys = yield _metadata_request("COMMAND", "GETKEYS", *args)
            # An error means that the command has no keys, or has invalid arguments, which the server will
            # report again when it executes the command.
            key = keys[0] if isinstance(keys, list) and keys else None
        return Request(args, key, access or spec.access, binary=binary)

    def has_outage(self, node: Address | None) -> bool:
        """Return whether the circuit breaker is open for the entire cluster, or for the shard of ``node``."""
        if not self.outages or None in self.outages:
            return bool(self.outages)
        return node is not None and any(map(self.outages.__contains__, self.slots.shard_nodes(node)))

    def known_addresses(self) -> frozenset[Address]:
        """Return the addresses of all nodes in the slot table, whose connections are worth keeping.

        A connection to any other seed would hide that the seed's name now resolves to another address.
        """
        return frozenset((*self.slots.primaries(), *self.slots.replicas()))

    def query_deadline_ms(self, now_ms: int, deadline_ms: int) -> int:
        """Return when a refresh stops waiting for one node, including the time to connect."""
        limit_ms = self.options.latency.widen(self.options.connect_timeout_ms)
        if not self.slots.loaded:  # the latency is still unknown
            limit_ms = max(2 * limit_ms, (deadline_ms - now_ms) // min(len(self.seeds), 2))
        return min(deadline_ms, now_ms + limit_ms)

    def refresh_steps(self) -> Generator[Address, Any]:
        """Refresh the slot table.

        This generator yields each node to send :data:`CLUSTER_SLOTS` to, and receives its reply (with strings
        as bytes) or the error. It returns once the table is loaded, and raises ``NoNodeReachableError`` if no
        node supplied one. If all queries ended in local timeouts, it raises the first of those instead.
        """
        causes: list[tuple[Address, Exception]] = []
        known = (*self.slots.primaries(), *self.slots.replicas())
        remaining = deque(self.refresh.candidates(known, self.seeds, self.rng))
        seen = set(remaining)
        best: tuple[SlotRange, ...] | None = None
        extra_queries = 0
        while remaining and extra_queries <= REFRESH_EXTRA_QUERIES_MAX:
            address = remaining.popleft()
            reply = yield address
            if isinstance(reply, ResponseError) and _is_standalone_error(reply):
                self.slots.replace_with_standalone(address)
                return
            try:
                table = _parse_slots_reply(reply, address, self.options.zone)
            except ClusterError as exc:
                drop_tracebacks(exc)
                causes.append((address, exc))
                extra_queries += best is not None
                continue
            # A node that is joining, leaving or partitioned may know only some slots, or none.
            if best is None or served_slot_count(table) > served_slot_count(best):
                best = table
            if served_slot_count(best) >= SLOT_COUNT:
                break
            extra_queries += 1
            for slot_range in table:
                if slot_range.shard is not None and slot_range.shard.primary not in seen:
                    seen.add(slot_range.shard.primary)
                    remaining.append(slot_range.shard.primary)
        if best is None:
            if causes and all(is_local_timeout(cause) for _, cause in causes):
                raise causes[0][1]
            raise NoNodeReachableError(causes)
        if best or not self.slots.loaded:
            self.slots.replace(best)


def _parse_slots_reply(reply: Any, source: Address, zone: str | None) -> tuple[SlotRange, ...]:
    if isinstance(reply, Exception):
        raise reply
    try:
        return parse_cluster_slots(reply, source=source, zone=zone)
    except ValueError as exc:
        raise UnexpectedReplyError("CLUSTER SLOTS", str(exc)) from exc


def _metadata_request(*args: Argument) -> Request[Any]:
    return Request(args, None, Access.READ, binary=True)


def _is_standalone_error(error: ResponseError) -> bool:
    """Return whether this error reply to CLUSTER SLOTS means that the server is standalone."""
    message = error.message.lower()
    return "cluster support disabled" in message or "unknown command" in message
