"""Decides which node gets a command, for both clients. No I/O."""

from __future__ import annotations

import random
from binascii import crc_hqx
from collections import deque
from collections.abc import Generator, Sequence
from itertools import repeat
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
)
from pycluster.client.options import ClientOptions, ReadFrom
from pycluster.client.protocol.blocking_commands import BLOCKING, block_ms
from pycluster.client.protocol.command_table import BUILT_IN, Access, CommandTable, command_name
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import Argument, encode, encode_all, pack
from pycluster.client.routing.slot_cache import (
    REFRESH_DOUBTED_MAX,
    RefreshPolicy,
    SlotCache,
    SlotRange,
    parse_cluster_slots,
    served_slots,
)
from pycluster.client.slots import SLOT_COUNT, key_slot, key_slots

CLUSTER_SLOTS: Final = pack(("CLUSTER", "SLOTS"))


@attrs.define
class Router:
    """The slot table, the command table, and the choices based on them; one for each client.

    Attributes:
        seeds: The nodes that the caller named.
        options: The client's settings.
        rng: For choices among equal nodes, and for jitter.
        scripts: Loaded scripts, by their digests.
    """

    seeds: tuple[Address, ...]
    options: ClientOptions
    rng: random.Random
    slots: SlotCache = attrs.field(factory=SlotCache, init=False)
    commands: CommandTable = attrs.field(factory=CommandTable, init=False)
    refresh: RefreshPolicy = attrs.field(factory=RefreshPolicy, init=False)
    scripts: dict[str, Argument] = attrs.field(factory=dict, init=False)
    # Computed once, as every command needs it.
    _replicas_read: bool = attrs.field(init=False)

    @_replicas_read.default
    def _whether_replicas_read(self) -> bool:
        return self.options.read_from is not ReadFrom.PRIMARY

    def slot_of(self, request: Request[Any]) -> int | None:
        """The hash slot that decides where a request is sent; None: to any primary."""
        key = request.key
        if key is None:
            return None
        if type(key) is str and key.isascii():  # as nearly all keys are
            return key_slot(key.encode())
        return key_slot(encode(key, 1))

    def address_of(self, request: Request[Any]) -> Address | None:
        """The node for a request; quicker than :meth:`slot_of` and :meth:`address_for`, but for a few."""
        key = request.key
        if type(key) is not str or "{" in key or self._replicas_read:
            return self.address_for(self.slot_of(request), request.access)
        return self.slots.primary(crc_hqx(key.encode("utf-8", "surrogateescape"), 0) & (SLOT_COUNT - 1))

    def slots_of(self, requests: Sequence[Request[Any]]) -> Sequence[int | None]:
        """:meth:`slot_of` for many requests."""
        keys: list[Any] = [request.key for request in requests]
        if set(map(type, keys)) == {str} and (joined := "".join(keys)).isascii() and "{" not in joined:
            mask = SLOT_COUNT - 1
            return [crc & mask for crc in map(crc_hqx, map(str.encode, keys), repeat(0))]
        if None in keys:
            return [self.slot_of(request) for request in requests]
        return key_slots(encode_all(keys))

    def address_for(self, slot: int | None, access: Access, *, primary_only: bool = False) -> Address | None:
        """The node for a command; None if no node is known to serve its slot.

        Args:
            slot: From :meth:`slot_of`.
            access: Only reads may be sent to replicas, and only if the options say so.
            primary_only: Set after a failure: a replica gets one chance.
        """
        if slot is None:
            primaries = self.slots.primaries()
            return self.rng.choice(primaries) if primaries else None
        if self._replicas_read and access is Access.READ and not primary_only:
            return self.slots.reader(slot, self.options.read_from, self.rng)
        return self.slots.primary(slot)

    def addresses_for(self, slots: Sequence[int | None], accesses: Sequence[Access]) -> list[Address | None]:
        """:meth:`address_for` for many commands."""
        if self._replicas_read or None in slots:
            return [self.address_for(slot, access) for slot, access in zip(slots, accesses, strict=True)]
        return self.slots.owners(slots)  # type: ignore[arg-type]  # none is None

    def node_for(self, key: Argument | None, node: tuple[str, int] | None) -> Address:
        """The named node, or a key's primary, or any primary; raises SlotNotCoveredError."""
        if node is not None:
            return Address(*node)
        slot = None if key is None else key_slot(encode(key))
        address = self.address_for(slot, Access.WRITE)
        if address is None:
            raise NoNodeReachableError(()) if slot is None else SlotNotCoveredError(slot)
        return address

    def request_for(
        self, args: tuple[Argument, ...], *, access: Access | None = None, binary: bool = False
    ) -> Request[Any] | None:
        """Make the request for a command from its words; None: it is unknown, so use :meth:`asking_for`.

        Raises:
            UnsupportedCommandError: it would change the state of a pooled connection.
            UsageError: there is not even a name.
        """
        if not args:
            raise UsageError("a command needs a name")
        spec = self.commands.find(args)
        if spec is None or spec.ask_server:
            return None
        if spec.stateful:
            raise UnsupportedCommandError(command_name(args))
        request = Request[Any](args, spec.first_key(args), access or spec.access, binary=binary)
        name = args[0] if args[0] in BUILT_IN else command_name(args)
        if name in BLOCKING:
            request.block_ms = block_ms(str(name), args)
        return request

    def asking_for(
        self, args: tuple[Argument, ...], *, access: Access | None = None, binary: bool = False
    ) -> Generator[Request[Any], Any, Request[Any]]:
        """Make the request for a command that only a server knows.

        Yields requests, gets a reply or a ResponseError for each, and returns the request. Raises
        UnexpectedReplyError.
        """
        spec = self.commands.find(args)
        if spec is None:
            name = command_name(args)
            spec = self.commands.learn(name, (yield _question("COMMAND", "INFO", name)))
        key = spec.first_key(args)
        if spec.ask_server:
            keys = yield _question("COMMAND", "GETKEYS", *args)
            # An error says that there are no keys, or that the arguments are wrong, which the command itself
            # will also say.
            key = keys[0] if isinstance(keys, list) and keys else None
        return Request(args, key, access or spec.access, binary=binary)

    def known_addresses(self) -> frozenset[Address]:
        """Every node of the slot table, and the seeds."""
        return frozenset((*self.slots.primaries(), *self.slots.replicas(), *self.seeds))

    def refreshing(self) -> Generator[Address, Any, None]:
        """Fetch the slot table.

        Yields the node to send :data:`CLUSTER_SLOTS` to, and gets its reply, with strings as bytes, or the
        error; ends when the table is there. Raises NoNodeReachableError when no node is left to ask.
        """
        causes: list[tuple[Address, Exception]] = []
        known = (*self.slots.primaries(), *self.slots.replicas())
        left = deque(self.refresh.candidates(known, self.seeds, self.rng))
        asked = set(left)
        best: tuple[SlotRange, ...] | None = None
        doubted = 0
        while left and doubted <= REFRESH_DOUBTED_MAX:
            address = left.popleft()
            answer = yield address
            if isinstance(answer, ResponseError) and _is_without_cluster(answer):
                self.slots.replace_with_single(address)
                return
            try:
                table = _read_slots(answer, address)
            except ClusterError as exc:
                causes.append((address, exc))
                doubted += best is not None
                continue
            # A node that is joining, leaving or cut off knows only some slots, or none.
            if best is None or served_slots(table) > served_slots(best):
                best = table
            if served_slots(best) >= SLOT_COUNT:
                break
            doubted += 1
            for one in table:
                if one.shard is not None and one.shard.primary not in asked:
                    asked.add(one.shard.primary)
                    left.append(one.shard.primary)
        if best is None:
            raise NoNodeReachableError(causes)
        if best or not self.slots.loaded:
            self.slots.replace(best)


def _read_slots(answer: Any, asked: Address) -> tuple[SlotRange, ...]:
    if isinstance(answer, Exception):
        raise answer
    try:
        return parse_cluster_slots(answer, asked=asked)
    except ValueError as exc:
        raise UnexpectedReplyError("CLUSTER SLOTS", str(exc)) from exc


def _question(*args: Argument) -> Request[Any]:
    return Request(args, None, Access.READ, binary=True)


def _is_without_cluster(error: ResponseError) -> bool:
    """Whether this error of CLUSTER SLOTS means that the server is not in a cluster."""
    message = error.message.lower()
    return "cluster support disabled" in message or "unknown command" in message
