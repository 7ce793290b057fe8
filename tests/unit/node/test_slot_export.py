"""The source side of a slot migration: when the export starts, pauses and ends, including on connection
failures.
"""

import hmac
from collections.abc import AsyncIterator
from functools import partial
from typing import Any, NoReturn

import attrs
import pytest
import trio
import trio.testing
from support.waiting import WAIT_TIMEOUT_S
from unit.cluster.plans import incarnation_of, node_id, planned_view

from pycluster.cluster.messages.incarnations import ExportDirective, ExportReport
from pycluster.cluster.messages.local import TopologyUpdate
from pycluster.cluster.slots import SlotRange, bitmap
from pycluster.node.process.turns import TurnNotifier
from pycluster.node.replication.import_link import MigrationTarget
from pycluster.node.replication.primary_link import PrimaryAddress
from pycluster.node.replication.slot_export import SlotExport

SLOTS = (SlotRange(5, 6),)
STATE: dict[str, Any] = {
    "keys_total": 3,
    "keys_sent": 3,
    "bytes_behind": 0,
    "is_level": False,
    "problem": None,
}


class ExportingEngine:
    """A fake engine that records its calls."""

    secret = "the secret"

    def __init__(self) -> None:
        self.told: list[str] = []
        self.state: dict[str, Any] | None = None
        self.changed = trio.Event()

    def _hear(self, word: str) -> None:
        self.told.append(word)
        self.notice()

    def notice(self) -> None:
        """Wake the test."""
        self.changed.set()
        self.changed = trio.Event()

    def config_get(self, pattern: str) -> dict[str, str]:
        return {pattern: "no"}

    def connect_tls(self, host: str) -> NoReturn:
        raise AssertionError("TLS is disabled in the settings")

    def attach_tls(self, fd: int, tls: object) -> None:
        raise AssertionError("TLS is disabled in the settings")

    def export_slots(self, fd: int, *, slots: bytes, received: bytes) -> None:
        assert (slots, received) == (bitmap(SLOTS), b":1\r\n")
        self.state = dict(STATE)
        self._hear("export")

    def export_state(self) -> Any:
        return self.state

    def pause_slots(self) -> None:
        self._hear("pause")

    def resume_slots(self) -> None:
        self._hear("resume")

    def end_export(self) -> None:
        self.state = None
        self._hear("end")


SECRET = "the secret"
NUMBER = "1" * 64
LET_IN = (b"+%b\r\n" % NUMBER.encode(), b"the proof")
"""The target's replies to CHALLENGE and PROOF. The second is a placeholder, because the proof depends on both
nonces.
"""


class Taker:
    """A fake target node that sends scripted replies, one per command."""

    def __init__(self) -> None:
        self.replies: list[tuple[bytes, ...]] = [(*LET_IN, b"+OK\r\n:1\r\n")]
        self.heard: list[list[bytes]] = []
        self.port = 0

    async def serve(self, stream: trio.SocketStream) -> None:
        """Serve one connection."""
        heard: list[bytes] = []
        self.heard.append(heard)
        for answer in self.replies.pop(0) if len(self.replies) > 1 else self.replies[0]:
            heard.append(bytes(await stream.receive_some()))
            await stream.send_all(_proof(heard[0]) if answer == LET_IN[1] else answer)
        await stream.receive_some()


def _proof(question: bytes) -> bytes:
    about = b"pycluster login of the node " + question.split()[-1] + NUMBER.encode()
    return b"+%b\r\n" % hmac.digest(SECRET.encode(), about, "sha256").hex().encode()


@pytest.fixture
async def target() -> AsyncIterator[Taker]:
    target = Taker()
    async with trio.open_nursery() as tasks:
        (listener,) = await tasks.start(partial(trio.serve_tcp, target.serve, 0, host="127.0.0.1"))
        target.port = listener.socket.getsockname()[1]
        yield target
        tasks.cancel_scope.cancel()


def directive(number: int = 1, pause: int = 0) -> ExportDirective:
    return ExportDirective(
        incarnation=incarnation_of(0), import_id=number, slots=SLOTS, target=node_id(1), pause_version=pause
    )


class Sending:
    """A running `SlotExport`, with helpers that wait for its effects."""

    def __init__(self, target: Taker, nursery: trio.Nursery) -> None:
        self.engine = ExportingEngine()
        self.turns = TurnNotifier()
        self.export = SlotExport(self.engine, self.turns)
        self.export.on_change = self.engine.notice
        self._taker = target
        nursery.start_soon(self.export.run)

    def place(self, *imports: tuple[int, int]) -> None:
        """Announce these imports from the cluster map, as pairs of import id and pause version."""
        node = PrimaryAddress("127.0.0.1", self._taker.port)
        self.export.handle_imports(
            {number: MigrationTarget(node=node, since=since) for number, since in imports}
        )

    async def report(self) -> ExportReport:
        """Wait until the export has a report, and return it."""
        with trio.fail_after(WAIT_TIMEOUT_S):
            while (report := self.export.report()) is None:
                await self.engine.changed.wait()
        return report

    async def until_told(self, *words: str) -> None:
        """Wait until the engine has received exactly these calls."""
        with trio.fail_after(WAIT_TIMEOUT_S):
            while self.engine.told != list(words):
                await self.engine.changed.wait()


async def test_export_starts_only_with_both_a_directive_and_an_import_in_the_map(
    target: Taker, nursery: trio.Nursery
) -> None:
    sending = Sending(target, nursery)
    sending.export.handle_directive(directive())
    await trio.testing.wait_all_tasks_blocked()
    assert sending.engine.told == []
    sending.place((1, 7))
    assert await sending.report() == ExportReport(import_id=1, keys_total=3, keys_sent=3)
    question, proof, command = (heard.split()[1:] for heard in target.heard[0])
    assert question[:-2] == b"$4 AUTH $19 internal connection $9 CHALLENGE".split()
    assert proof[:-2] == b"$4 AUTH $19 internal connection $5 PROOF".split()
    assert command == b"$7 CLUSTER $10 IMPORTLINK $1 1".split()


async def test_paused_writes_resume_only_when_the_cluster_map_allows_it(
    target: Taker, nursery: trio.Nursery
) -> None:
    sending = Sending(target, nursery)
    sending.place((1, 7))
    sending.export.handle_directive(directive())
    await sending.report()
    sending.export.handle_directive(directive(pause=7))
    assert sending.engine.told == ["export", "pause"]
    # Neither a lost connection nor a new directive resumes the writes.
    sending.engine.state = {**STATE, "is_level": True, "problem": "connection closed"}
    sending.export.handle_directive(directive(number=2))
    await trio.testing.wait_all_tasks_blocked()
    assert await sending.report() == ExportReport(
        import_id=1,
        keys_total=3,
        keys_sent=3,
        pause_version=7,
        is_caught_up=True,
        problem="connection closed",
    )
    assert sending.engine.told == ["export", "pause"]
    sending.place((1, 8))
    assert sending.engine.told == ["export", "pause", "resume"]
    sending.place((2, 9))
    await sending.until_told("export", "pause", "resume", "end", "export")


async def test_redirects_start_only_after_the_target_knows_that_it_owns_the_slots(
    target: Taker, nursery: trio.Nursery
) -> None:
    sending = Sending(target, nursery)
    sending.place((1, 7))
    sending.export.handle_directive(directive())
    await sending.report()
    sending.export.handle_directive(directive(pause=7))
    node = attrs.evolve(planned_view().nodes[1], slots=SLOTS)
    update = TopologyUpdate(since_version=1, version=2, current_epoch=9, nodes=(node,))
    applied = trio.Event()

    async def apply() -> None:
        await sending.export.wait_for_target(update)
        applied.set()

    with trio.fail_after(WAIT_TIMEOUT_S):
        # An update about other nodes or other slots is applied immediately.
        await sending.export.wait_for_target(attrs.evolve(update, nodes=planned_view().nodes[1:]))
        nursery.start_soon(apply)
        await trio.testing.wait_all_tasks_blocked()
        assert not applied.is_set()
        sending.engine.state = {**STATE, "problem": "the target has closed the connection"}
        sending.turns.notify()
        await applied.wait()


async def test_slots_stay_paused_when_the_node_shuts_down(target: Taker) -> None:
    async with trio.open_nursery() as tasks:
        sending = Sending(target, tasks)
        sending.place((1, 7))
        sending.export.handle_directive(directive())
        await sending.report()
        sending.export.handle_directive(directive(pause=7))
        tasks.cancel_scope.cancel()
    assert sending.engine.told == ["export", "pause"]


async def test_tryagain_from_the_target_is_retried(target: Taker, nursery: trio.Nursery) -> None:
    target.replies.insert(0, (*LET_IN, b"-TRYAGAIN no such import\r\n"))
    sending = Sending(target, nursery)
    sending.place((1, 7))
    sending.export.handle_directive(directive())
    await sending.until_told("export")
    assert len(target.heard) == 2


@pytest.mark.parametrize(
    ("replies", "problem"),
    [
        ((b"-WRONGPASS no\r\n",), "cluster authentication: '-WRONGPASS no'"),
        ((b"+%b\r\n" % (b"5" * 64), b"+%b\r\n" % (b"5" * 64)), "it does not know the cluster's secret"),
        ((*LET_IN, b"-NOPERM no\r\n"), "CLUSTER IMPORTLINK: '-NOPERM no'"),
        ((b"+" + b"x" * 10_000,), "reply is too long"),
    ],
    ids=["secret refused", "secret not known", "command refused", "oversized reply"],
)
async def test_refusal_by_the_target_is_reported(
    target: Taker, nursery: trio.Nursery, replies: tuple[bytes, ...], problem: str
) -> None:
    target.replies = [replies]
    sending = Sending(target, nursery)
    sending.place((1, 7))
    sending.export.handle_directive(directive())
    assert (await sending.report()).problem.endswith(problem)
    assert sending.engine.told == []
