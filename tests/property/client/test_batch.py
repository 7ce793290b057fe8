"""Runs batches against a simulated three-node cluster."""

from typing import Any

import attrs
from hypothesis import given
from hypothesis import strategies as st
from unit.client.sample_router import A, B, C, router

from pycluster.client.address import Address
from pycluster.client.errors import ConnectionLostError, error_from_reply
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Request
from pycluster.client.routing.batch import Batch
from pycluster.client.routing.batch_items import BatchItem, NodeBatch

NODES = (A, B, C)
ROUNDS_MAX = 60

# The possible outcomes of a command. The two "lost" outcomes drop the connection before or after executing
# it.
OUTCOMES = (
    "execute",
    "execute",
    "execute",
    "LOADING",
    "TRYAGAIN",
    "CLUSTERDOWN",
    "ASK",
    "lost",
    "lost executed",
)


@attrs.define
class SimulatedCluster:
    """A simulated cluster whose slot owners may differ from the client's slot map.

    Attributes:
        owners: the actual owner of each slot that the commands use.
        draw: draws a value from a Hypothesis strategy.
        executed: the command indexes in execution order.
    """

    owners: dict[int, Address]
    draw: Any
    executed: list[int] = attrs.field(factory=list)

    def execute(
        self, node_batch: NodeBatch, numbers: dict[int, int]
    ) -> tuple[list[Any], ConnectionLostError | None]:
        replies: list[Any] = []
        asking = False
        for item in node_batch.items:
            if item is None:
                asking = True
                replies.append(b"OK")
                continue
            reply = self._execute_one(item, node_batch.address, asking, numbers[id(item)])
            if reply is None:
                return replies, ConnectionLostError(node_batch.address, "reset")
            replies.append(reply)
            asking = False
        return replies, None

    def _execute_one(self, item: BatchItem, address: Address, asking: bool, number: int) -> Any:
        assert item.slot is not None
        owner = self.owners[item.slot]
        if address != owner and not asking:
            return error_from_reply(f"MOVED {item.slot} {owner}")
        outcome = self.draw(st.sampled_from(OUTCOMES))
        if outcome == "ASK" and not asking:
            return error_from_reply(f"ASK {item.slot} {self.draw(st.sampled_from(NODES))}")
        if outcome in ("LOADING", "TRYAGAIN", "CLUSTERDOWN"):
            return error_from_reply(f"{outcome} later")
        if outcome == "lost":
            return None
        self.executed.append(number)
        return None if outcome == "lost executed" else number


commands = st.lists(
    st.tuples(st.sampled_from("abcdefgh"), st.sampled_from(list(Access))), min_size=1, max_size=12
)


@given(commands, st.data())
def test_replies_stay_matched_and_writes_run_at_most_once(
    specs: list[tuple[str, Access]], data: st.DataObject
) -> None:
    batch = Batch(router(), deadline_ms=10**9)
    items = [batch.add_request(Request(("X", key), key, access)) for key, access in specs]
    slots = sorted({item.slot for item in items if item.slot is not None})
    cluster = SimulatedCluster({slot: data.draw(st.sampled_from(NODES)) for slot in slots}, data.draw)
    numbers = {id(item): number for number, item in enumerate(items)}
    now_ms = rounds = 0
    while batch.pending:
        rounds += 1
        assert rounds < ROUNDS_MAX, "the batch did not finish within the retry limit"
        now_ms += batch.ms_until_next_due(now_ms)
        for node_batch in batch.node_batches(now_ms):
            batch.handle_replies(node_batch, *cluster.execute(node_batch, numbers), now_ms=now_ms)
    for number, (item, (_, access)) in enumerate(zip(items, specs, strict=True)):
        times = cluster.executed.count(number)
        if isinstance(item.reply, Exception):
            assert access is not Access.WRITE or times <= 1
        else:
            assert item.reply == number
            assert times == 1 if access is Access.WRITE else times >= 1


@given(commands, st.data())
def test_same_slot_commands_stay_ordered_across_moved_redirects(
    specs: list[tuple[str, Access]], data: st.DataObject
) -> None:
    batch = Batch(router(), deadline_ms=10**9)
    items = [batch.add_request(Request(("X", key), key, access)) for key, access in specs]
    slots = sorted({item.slot for item in items if item.slot is not None})

    def always_execute(_: object) -> str:
        return "execute"

    cluster = SimulatedCluster({slot: data.draw(st.sampled_from(NODES)) for slot in slots}, always_execute)
    numbers = {id(item): number for number, item in enumerate(items)}
    while batch.pending:
        for node_batch in batch.node_batches(0):
            batch.handle_replies(node_batch, *cluster.execute(node_batch, numbers), now_ms=0)
    assert [item.reply for item in items] == list(range(len(items)))
    for slot in slots:
        order = [number for number in cluster.executed if items[number].slot == slot]
        assert order == sorted(order)
