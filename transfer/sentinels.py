"""Verifies with its Sentinels that a standalone primary has not been replaced.

A replaced primary does not know about the failover. However, each Sentinel subscribes to a channel on the
servers that it monitors, and publishes its own address and the current primary's there every two seconds.
Any client can publish such a message, so no credentials are sent to these addresses.
"""

import re
import socket
from collections.abc import Mapping, Sequence
from contextlib import closing
from typing import Any, Self

import attrs

from pycluster.client import Address, ClusterError, ResponseError
from pycluster.client.connections.connection import Connection
from pycluster.client.options import ClientOptions
from pycluster.client.protocol.resp import pack
from pycluster.runtime import clock
from pycluster.runtime.parsing.info import parse_info_fields
from pycluster.transfer.errors import StaleDataError
from pycluster.transfer.freshness import TIMEOUT_MS, is_pycluster_node, resolve_reported_address
from pycluster.transfer.replies import decode, reply_to_dict

HELLO_CHANNEL = "__sentinel__:hello"
HELLO_TIMEOUT_MS = 10_000
SENTINEL_TIMEOUT_MS = 3_000


def check_sentinels(options: ClientOptions, primary: Address, *, is_required: bool = False) -> str:
    """Check that the Sentinels that monitor a standalone primary still regard it as the primary. Blocks.

    Args:
        options: The options for connecting to the primary.
        primary: The server to check.
        is_required: Whether to fail unless a Sentinel confirms the primary.

    Returns:
        A line for the user, which starts with `verified`, `not verified` or `warning`. Empty for a node of a
        cluster.

    Raises:
        StaleDataError: the primary has been replaced, or is cut off from a majority of the Sentinels.
        ClusterError: the primary does not respond.
    """
    options = attrs.evolve(options, decode_responses=True, connect_timeout_s=TIMEOUT_MS / 1_000)
    with closing(Connection.open(primary, options, deadline_ms=clock.monotonic_ms() + TIMEOUT_MS)) as link:
        try:
            info = parse_info_fields(_call(link, "INFO"))
            is_standalone = info.get("cluster_enabled") != "1" and not is_pycluster_node(info)
            if not (hellos := _receive_hellos(link) if is_standalone else []):
                if is_required:
                    raise StaleDataError(primary, "no Sentinel is connected to it")
                return _describe_unmonitored(primary) if is_standalone else ""
        except ResponseError as exc:
            hellos, doubts = [], [f"its Sentinels, if any, cannot be discovered: {exc}"]
        else:
            anonymous = attrs.evolve(options, username=None, password=None, database=0)
            doubts = [_query_sentinel(anonymous, each, primary, info) for each in hellos]
    if not all(doubts):
        return (
            f"verified: Sentinel {hellos[doubts.index('')].sentinel} confirms that {primary} is the primary"
        )
    if is_required:
        raise StaleDataError(primary, doubts[0])
    _check_announced_primaries(options, primary, hellos)
    return f"warning: cannot verify that {primary} is still the primary: {doubts[0]}"


def _describe_unmonitored(primary: Address) -> str:
    return (
        f"not verified: {primary} reports that it is a primary, but no Sentinel is connected to confirm "
        "that; a failover during a network partition is undetectable"
    )


@attrs.frozen
class _Hello:
    """A Sentinel's address, and the name and address of the primary that it reports."""

    sentinel: Address
    name: str
    primary: Address

    @classmethod
    def parse(cls, message: str, source: Address) -> Self | None:
        """Parse a message that was published on `source`. Return None if it is malformed."""
        match message.split(","):
            case [host, port, _id, _epoch, name, primary_host, primary_port, _config_epoch] if (
                port.isdecimal() and primary_port.isdecimal() and int(port) < 1 << 16
            ):
                primary = resolve_reported_address(source, primary_host, int(primary_port))
                return cls(resolve_reported_address(source, host, int(port)), name, primary)
        return None


def _receive_hellos(link: Connection) -> list[_Hello]:
    """Return the messages of a majority of the connected Sentinels; empty if none is connected."""
    _channel, connected = _call(link, "PUBSUB", "NUMSUB", HELLO_CHANNEL)
    if not connected:
        return []
    link.enable_push_queue()
    # NUMSUB excludes patterns, so a concurrent check does not count this connection as a Sentinel.
    link.write_with_timeout(pack(("PSUBSCRIBE", HELLO_CHANNEL)), TIMEOUT_MS)
    hellos: dict[Address, _Hello] = {}
    deadline_ms = clock.monotonic_ms() + HELLO_TIMEOUT_MS
    while 2 * len(hellos) <= connected:
        remaining_ms = deadline_ms - clock.monotonic_ms()
        if remaining_ms <= 0 or (push := link.read_push(remaining_ms / 1_000)) is None:
            raise StaleDataError(
                link.address, f"only {len(hellos)} of its {connected} Sentinels can reach it"
            )
        if decode(push[0]) == "pmessage" and (hello := _Hello.parse(decode(push[-1]), link.address)):
            hellos[hello.sentinel] = hello
    return list(hellos.values())


def _query_sentinel(options: ClientOptions, hello: _Hello, primary: Address, info: Mapping[str, str]) -> str:
    """Return an empty string if a Sentinel confirms `primary`, or the reason why its view is unknown.

    Raises `StaleDataError` if the Sentinel reports another primary or has no quorum.
    """
    deadline_ms = clock.monotonic_ms() + SENTINEL_TIMEOUT_MS
    try:
        with closing(Connection.open(hello.sentinel, options, deadline_ms=deadline_ms)) as link:
            state = reply_to_dict(_call(link, "SENTINEL", "MASTER", hello.name))
            _call(link, "SENTINEL", "CKQUORUM", hello.name)
    except ClusterError as exc:
        if isinstance(exc, ResponseError) and exc.code == "NOQUORUM":
            raise StaleDataError(primary, f"Sentinel {hello.sentinel} has no quorum") from exc
        return f"Sentinel {hello.sentinel} names {hello.primary}, but cannot be queried: {exc}"
    # Addresses differ behind NAT, so compare run ids. A Sentinel learns of a restart within ten seconds.
    current = resolve_reported_address(hello.sentinel, state["ip"], int(state["port"]))
    if state["runid"] != info.get("run_id") and current != primary:
        raise StaleDataError(primary, f"Sentinel {hello.sentinel} reports that {current} is the primary")
    if "failover_in_progress" in state["flags"]:
        raise StaleDataError(primary, f"Sentinel {hello.sentinel} is replacing it")
    return ""


def _check_announced_primaries(options: ClientOptions, primary: Address, hellos: Sequence[_Hello]) -> None:
    """Raise `StaleDataError` if a Sentinel that cannot be queried has announced another server as primary."""
    if not (others := [each for each in hellos if each.primary != primary]):
        return
    with closing(Connection.open(primary, options, deadline_ms=clock.monotonic_ms() + TIMEOUT_MS)) as link:
        [clients] = link.call_many([("CLIENT", "LIST", "TYPE", "PUBSUB")], TIMEOUT_MS)
    if isinstance(clients, ResponseError):
        # The server's other addresses are unknown, so the caller's warning applies.
        return
    # The Sentinels may reach the same server at another of its addresses.
    own = [primary]
    for host, port in re.findall(r" laddr=\[?(\S+?)\]?:(\d+) ", decode(clients)):
        own.append(resolve_reported_address(primary, host, int(port)))
    own_endpoints = {endpoint for each in own for endpoint in _resolve(each)}
    for each in others:
        if (endpoints := _resolve(each.primary)) and own_endpoints.isdisjoint(endpoints):
            raise StaleDataError(primary, f"Sentinel {each.sentinel} announces {each.primary} as the primary")


def _resolve(address: Address) -> set[tuple[str, int]]:
    """Return the IP addresses of a host, each with the port; empty if the name cannot be resolved."""
    try:
        found = socket.getaddrinfo(address.host, None, type=socket.SOCK_STREAM)
    except OSError, UnicodeError:
        return set()
    return {(str(socket_address[0]), address.port) for *_kind, socket_address in found}


def _call(link: Connection, *args: str) -> Any:
    [reply] = link.call_many([args], TIMEOUT_MS)
    if isinstance(reply, ResponseError):
        raise reply
    return reply
