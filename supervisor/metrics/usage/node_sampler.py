"""Reads samples from one node with `HOTKEYS SAMPLE`."""

import math
from typing import Any, Literal, NamedTuple

import attrs
import trio

from pycluster.supervisor.metrics.credentials import Credentials, as_user, is_auth_error
from pycluster.supervisor.monitoring.connections.exchange import ProbeError, Query, Replies
from pycluster.supervisor.monitoring.connections.node_connection import NodeConnection
from pycluster.supervisor.monitoring.connections.probe import PROBE_TIMEOUT_S, Target, reply_to_dict

type Source = Literal["RANDOM", "SCAN", "LARGEST", "READS", "EVICTIONS"]

NAME_BYTES_MAX = 512
"""Nodes truncate longer names to this length."""
UNLIMITED = 2**62
PERMISSION_DENIED = "the login failed, or the user may not run HOTKEYS SAMPLE"


class Row(NamedTuple):
    """A sampled key, read or eviction.

    Attributes:
        name: The key, decoded with `surrogateescape`.
        amount: The bytes of a key, or the number of events that a sampled event represents.
        flag: 1 if a key has a TTL, or if a read found its key.
    """

    db: int
    name: str
    amount: float
    flag: int


@attrs.frozen(kw_only=True)
class NodeSample:
    """The combined replies of consecutive calls.

    Attributes:
        cursor: The cursor for the next call, or "0" if the source is exhausted.
        node_keys: The number of keys on the node.
        node_bytes: The node's memory, without its memory at startup and its replication stream.
        examined: The keys or events examined, including those without a row.
        is_filtered: The last call omitted rows because the user may not read their keys.
        age_s: The age of the oldest examined event.
    """

    rows: list[Row]
    cursor: str
    node_keys: int
    node_bytes: int
    examined: int
    is_filtered: bool
    age_s: float


class NodeSampler:
    """A connection to one node, as the user of `credentials`, or with full access if they are None."""

    def __init__(self, target: Target, credentials: Credentials | None) -> None:
        self.target, self._credentials = target, credentials
        self._connection = NodeConnection(target)
        self.is_filtered = False
        """Whether any sample so far has omitted keys that the user may not read."""

    async def sample(
        self, source: Source, *, count: int = UNLIMITED, step_bytes: int = 1, deadline_s: float = math.inf
    ) -> NodeSample:
        """Examine about `count` keys or events, or fewer if the source ends or trio's clock reaches
        `deadline_s`. Makes at least one call.

        Keys smaller than `step_bytes` get a row with a probability of their size divided by `step_bytes`.

        Raises:
            ProbeError: The node did not respond, or rejected the command.
        """
        rows: list[Row] = []
        cursor, examined = "0", 0
        while True:
            command = ("HOTKEYS", "SAMPLE", source, cursor, str(count - examined), str(step_bytes))
            page = await self._query(Query([command], _parse_page, "surrogateescape"))
            rows += page.rows
            cursor, examined = page.cursor, examined + page.examined
            self.is_filtered |= page.is_filtered
            if cursor == "0" or examined >= count or trio.current_time() >= deadline_s:
                return attrs.evolve(page, rows=rows, examined=examined)

    async def close(self) -> None:
        """Close the connection, even if the calling task is cancelled."""
        await self._connection.close()

    async def _query(self, query: Query[NodeSample]) -> NodeSample:
        if self._credentials is None:
            return await self._connection.query(query, timeout_s=PROBE_TIMEOUT_S)
        page = await self._connection.query(as_user(self._credentials, query), timeout_s=PROBE_TIMEOUT_S)
        if page is None:
            raise ProbeError(PERMISSION_DENIED)
        return page


def _parse_page(replies: Replies) -> NodeSample:
    (reply,) = replies.values()
    if is_auth_error(reply):
        raise ProbeError(PERMISSION_DENIED)
    if not isinstance(reply, list):
        raise ProbeError(str(reply))
    fields: dict[str, Any] = reply_to_dict(reply)
    flat = fields["rows"]
    return NodeSample(
        rows=list(
            map(Row._make, zip(flat[::4], flat[1::4], map(float, flat[2::4]), flat[3::4], strict=True))
        ),
        cursor=fields["cursor"],
        node_keys=fields["keys"],
        node_bytes=fields["bytes"],
        examined=fields["examined"],
        is_filtered=bool(fields["filtered"]),
        age_s=fields["age-ms"] / 1_000,
    )
