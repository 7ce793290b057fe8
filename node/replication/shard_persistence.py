"""Makes the nodes of a shard write their data to disk, before a planned step removes another copy.

The source of a slot migration does this for the target shard, and a primary for its own shard before a
replica leaves. Otherwise a power failure before the next snapshot would lose keys that had long been durable.
"""

import logging
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress

import trio

from pycluster.cluster.messages.incarnations import SaveReport, SaveRequest
from pycluster.cluster.view import NodeId
from pycluster.node._engine import Engine, EngineError
from pycluster.node.replication.handshake import HandshakeError
from pycluster.node.replication.link_stream import LinkStream, open_link
from pycluster.node.replication.member_link import query_text, send_as_member
from pycluster.node.replication.primary_link import PrimaryAddress, describe_error
from pycluster.runtime.durability import (
    PERSIST_TIMEOUT_S,
    POLL_INTERVAL_S,
    DiskError,
    UnconfirmedError,
    persist_steps,
)
from pycluster.runtime.parsing.info import parse_info_fields

log = logging.getLogger(__name__)

CONNECT_TIMEOUT_S = 10.0
_LINK_ERRORS = (EngineError, HandshakeError, OSError, trio.BrokenResourceError, trio.TooSlowError)


class ShardSaver:
    """Executes the coordinator's `SaveRequest` on a primary, while :meth:`run` is running."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._request: SaveRequest | None = None
        self._requested = trio.Event()
        self.report = SaveReport()

    def handle_request(self, request: SaveRequest) -> None:
        """Replace the current request. A duplicate has no effect."""
        if request != self._request:
            self._request = request
            self._requested.set()

    async def run(
        self, address_of: Callable[[NodeId], PrimaryAddress | None], on_change: Callable[[], None]
    ) -> None:
        """Execute requests until cancelled, and call `on_change` after each."""

        async def save(request: SaveRequest) -> None:
            nodes = [address for address in map(address_of, request.nodes) if address is not None]
            problem = "the nodes of the shard have changed"
            if len(nodes) == len(request.nodes):
                problem = await persist_shard(self._engine, nodes[0], nodes[1:], needs_replicas=True)
            self.report = SaveReport(request_id=request.request_id, problem=problem)
            on_change()

        while True:
            self._requested = trio.Event()
            async with trio.open_nursery() as tasks:
                if self._request is not None:
                    tasks.start_soon(save, self._request)
                await self._requested.wait()
                tasks.cancel_scope.cancel()


def has_persistence(engine: Engine) -> bool:
    """Return whether a node writes snapshots or an AOF."""
    return bool(engine.config_get("save")["save"]) or engine.config_get("appendonly")["appendonly"] == "yes"


async def persist_shard(
    engine: Engine, primary: PrimaryAddress, replicas: Sequence[PrimaryAddress], *, needs_replicas: bool
) -> str:
    """Wait until the primary's current data is durable on each of these nodes that has persistence.

    Without `needs_replicas`, a replica that is down or lagging is skipped.

    Returns:
        An error message, or an empty string on success.
    """
    problems: list[str] = []
    primary_info: dict[str, str] = {}

    async def persist(node: PrimaryAddress) -> None:
        try:
            async with _connect(engine, node) as stream:
                if node is primary:
                    primary_info.update(parse_info_fields(await query_text(stream, ("INFO",))))
                    for replica in replicas:
                        tasks.start_soon(persist, replica)
                await _run_steps(stream, primary_info)
        except DiskError as exc:
            problems.append(f"{node} {exc}")
        except (UnconfirmedError, *_LINK_ERRORS) as exc:
            problem = f"{node} did not confirm that its data is on disk: {describe_error(exc)}"
            log.warning("%s", problem)
            if needs_replicas or node is primary:
                problems.append(problem)
        if problems:
            tasks.cancel_scope.cancel()

    with trio.move_on_after(PERSIST_TIMEOUT_S) as timeout:
        async with trio.open_nursery() as tasks:
            await persist(primary)
    if timeout.cancelled_caught:
        return f"the shard of {primary} did not write its data within {PERSIST_TIMEOUT_S} s"
    return problems[0] if problems else ""


@asynccontextmanager
async def _connect(engine: Engine, node: PrimaryAddress) -> AsyncIterator[LinkStream]:
    with trio.fail_after(CONNECT_TIMEOUT_S):
        stream = await open_link(engine, node.host, node.port, is_member=True, local_peer=node.local_peer)
    async with stream:
        line, _ = await send_as_member(stream, engine.secret, ("PING",))
        if line != "+PONG":
            raise HandshakeError(f"unexpected reply to PING: {line!r:.80}")
        yield stream


async def _run_steps(stream: LinkStream, primary_info: dict[str, str]) -> None:
    steps = persist_steps(primary_info)
    with suppress(StopIteration):
        command = next(steps)
        while True:
            if command is None:
                await trio.sleep(POLL_INTERVAL_S)
            command = steps.send("" if command is None else await query_text(stream, command))
