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
from unit.node.fake_engine import EngineStandIn

from pycluster.cluster.messages.incarnations import ExportDirective, ExportReport
from pycluster.cluster.messages.local import TopologyUpdate
from pycluster.cluster.slots import SlotRange, to_bitmap
from pycluster.node.process.turns import TurnNotifier
from pycluster.node.replication.import_link import MigrationTarget
from pycluster.node.replication.primary_link import PrimaryAddress
from pycluster.node.replication.slot_export import SlotExport
from pycluster.node.replication.target_memory import memory_problem

SLOTS = (SlotRange(5, 6),)
STATE: dict[str, Any] = {
    "keys_total": 3,
    "keys_sent": 3,
    "bytes_behind": 0,
    "is_level": False,
    "problem": None,
}


class FakeEngine(EngineStandIn):
    """A fake engine that records its calls."""

    secret = "the secret"
    save = ""

    def __init__(self) -> None:
        self.calls: list[str] = []
        self.state: dict[str, Any] | None = None
        self.changed = trio.Event()

    def _record(self, call: str) -> None:
        self.calls.append(call)
        self.notify()

    def notify(self) -> None:
        """Wake the test."""
        self.changed.set()
        self.changed = trio.Event()

    def config_get(self, pattern: str) -> dict[str, str]:
        return {pattern: self.save if pattern == "save" else "no"}

    def connect_tls(self, host: str) -> NoReturn:
        raise AssertionError("TLS is disabled in the settings")

    def attach_tls(self, fd: int, tls: object) -> None:
        raise AssertionError("TLS is disabled in the settings")

    def export_slots(self, fd: int, *, slots: bytes, received: bytes) -> None:
        assert (slots, received) == (to_bitmap(SLOTS), b":1\r\n")
        self.state = dict(STATE)
        self._record("export")

    def export_state(self) -> Any:
        return self.state

    def pause_slots(self) -> None:
        self._record("pause")

    def resume_slots(self) -> None:
        self._record("resume")

    def end_export(self) -> None:
        self.state = None
        self._record("end")


SECRET = "the secret"
TARGET_NONCE = "1" * 64
AUTH_REPLIES = (b"+%b\r\n" % TARGET_NONCE.encode(), b"the proof")
"""The target's replies to CHALLENGE and PROOF. The second is a placeholder, because the proof depends on both
nonces.
"""


class FakeTarget:
    """A fake target node that sends scripted replies, one per command."""

    def __init__(self) -> None:
        self.replies: list[tuple[bytes, ...]] = [(*AUTH_REPLIES, b"+OK\r\n:1\r\n")]
        self.received: list[list[bytes]] = []
        self.port = 0

    async def serve(self, stream: trio.SocketStream) -> None:
        """Serve one connection."""
        received: list[bytes] = []
        self.received.append(received)
        for reply in self.replies.pop(0) if len(self.replies) > 1 else self.replies[0]:
            received.append(bytes(await stream.receive_some()))
            await stream.send_all(_proof(received[0]) if reply == AUTH_REPLIES[1] else reply)
        await stream.receive_some()


def _proof(challenge: bytes) -> bytes:
    signed = b"pycluster login of the node " + challenge.split()[-1] + TARGET_NONCE.encode()
    return b"+%b\r\n" % hmac.digest(SECRET.encode(), signed, "sha256").hex().encode()


@pytest.fixture
async def target() -> AsyncIterator[FakeTarget]:
    target = FakeTarget()
    async with trio.open_nursery() as tasks:
        (listener,) = await tasks.start(partial(trio.serve_tcp, target.serve, 0, host="127.0.0.1"))
        target.port = listener.socket.getsockname()[1]
        yield target
        tasks.cancel_scope.cancel()


def directive(import_id: int = 1, pause: int = 0) -> ExportDirective:
    return ExportDirective(
        incarnation=incarnation_of(0),
        import_id=import_id,
        slots=SLOTS,
        target=node_id(1),
        pause_version=pause,
    )


class ExportHarness:
    """A running `SlotExport`, with helpers that wait for its effects."""

    def __init__(self, target: FakeTarget, nursery: trio.Nursery) -> None:
        self.engine = FakeEngine()
        self.turns = TurnNotifier()
        self.export = SlotExport(self.engine, self.turns)
        self.export.on_change = self.engine.notify
        self._target = target
        nursery.start_soon(self.export.run)

    def set_imports(self, *imports: tuple[int, int]) -> None:
        """Announce these imports from the cluster map, as pairs of import id and pause version."""
        node = PrimaryAddress("127.0.0.1", self._target.port)
        self.export.handle_imports(
            {import_id: MigrationTarget(node=node, since=since) for import_id, since in imports}
        )

    async def report(self) -> ExportReport:
        """Wait until the export has a report, and return it."""
        with trio.fail_after(WAIT_TIMEOUT_S):
            while (report := self.export.report()) is None:
                await self.engine.changed.wait()
        return report

    async def wait_for_calls(self, *expected: str) -> None:
        """Wait until the engine has received exactly these calls."""
        with trio.fail_after(WAIT_TIMEOUT_S):
            while self.engine.calls != list(expected):
                await self.engine.changed.wait()


async def test_export_requires_a_directive_and_a_cluster_map_import_entry(
    target: FakeTarget, nursery: trio.Nursery
) -> None:
    harness = ExportHarness(target, nursery)
    harness.export.handle_directive(directive())
    await trio.testing.wait_all_tasks_blocked()
    assert harness.engine.calls == []
    harness.set_imports((1, 7))
    assert await harness.report() == ExportReport(import_id=1, keys_total=3, keys_sent=3)
    challenge, proof, command = (received.split()[1:] for received in target.received[0])
    assert challenge[:-2] == b"$4 AUTH $19 internal connection $9 CHALLENGE".split()
    assert proof[:-2] == b"$4 AUTH $19 internal connection $5 PROOF".split()
    assert command == b"$7 CLUSTER $10 IMPORTLINK $1 1".split()


@pytest.mark.parametrize(("ack_replicas", "level"), [(0, b"$8 EVENTUAL"), (1, b"$12 ACKNOWLEDGED $1 1")])
async def test_target_with_too_few_replicas_confirms_with_those_that_it_has(
    target: FakeTarget, nursery: trio.Nursery, ack_replicas: int, level: bytes
) -> None:
    target.replies = [(*AUTH_REPLIES, b"+OK\r\n", b"+OK\r\n:1\r\n")]
    harness = ExportHarness(target, nursery)
    harness.set_imports((1, 7))
    harness.export.handle_directive(attrs.evolve(directive(), ack_replicas=ack_replicas))
    await harness.wait_for_calls("export")
    assert [b" ".join(each.split()[1:]) for each in target.received[0][2:]] == [
        b"$6 CLIENT $11 CONSISTENCY " + level,
        b"$7 CLUSTER $10 IMPORTLINK $1 1",
    ]


async def test_paused_writes_resume_only_when_the_cluster_map_allows_it(
    target: FakeTarget, nursery: trio.Nursery
) -> None:
    harness = ExportHarness(target, nursery)
    harness.set_imports((1, 7))
    harness.export.handle_directive(directive())
    await harness.report()
    harness.export.handle_directive(directive(pause=7))
    assert harness.engine.calls == ["export", "pause"]
    # Neither a lost connection nor a new directive resumes the writes.
    harness.engine.state = {**STATE, "is_level": True, "problem": "connection closed"}
    harness.export.handle_directive(directive(import_id=2))
    await trio.testing.wait_all_tasks_blocked()
    assert await harness.report() == ExportReport(
        import_id=1,
        keys_total=3,
        keys_sent=3,
        pause_version=7,
        is_caught_up=True,
        problem="connection closed",
    )
    assert harness.engine.calls == ["export", "pause"]
    harness.set_imports((1, 8))
    assert harness.engine.calls == ["export", "pause", "resume"]
    harness.set_imports((2, 9))
    await harness.wait_for_calls("export", "pause", "resume", "end", "export")


@pytest.mark.parametrize(
    ("save_reply", "problem"), [(b"+OK\r\n", ""), (b"-ERR\r\n", "cannot write its snapshot")]
)
async def test_cutover_waits_without_a_pause_until_the_target_has_saved_the_keys(
    target: FakeTarget, nursery: trio.Nursery, save_reply: bytes, problem: str
) -> None:
    settings = (b"*2\r\n$10\r\nappendonly\r\n$2\r\nno\r\n", b"*2\r\n$4\r\nsave\r\n$4\r\n60 1\r\n")
    busy = b"-ERR Background save already in progress\r\n"
    fields = b"role:master rdb_bgsave_in_progress:0 rdb_last_bgsave_status:ok aof_last_write_status:ok"
    text = b"\r\n".join(fields.split())
    info = b"$%d\r\n%b\r\n" % (len(text), text)
    saved = () if problem else (info,)
    target.replies.append(
        (*AUTH_REPLIES, b"+PONG\r\n", info, *settings, info, info, busy, info, save_reply, *saved)
    )
    harness = ExportHarness(target, nursery)
    harness.engine.save = "60 1"
    harness.set_imports((1, 7))
    harness.export.handle_directive(directive(pause=7))
    await harness.wait_for_calls("export", "pause")
    harness.engine.state = {**STATE, "is_level": True}
    assert not (await harness.report()).is_caught_up
    await harness.wait_for_calls("export", "pause", "resume")
    harness.export.handle_directive(directive(pause=7))
    while (report := await harness.report()).is_persisting and not report.problem:
        assert (report.is_caught_up, report.pause_version) == (False, 0)
        await harness.engine.changed.wait()
    assert problem in report.problem
    harness.export.handle_directive(directive(pause=7))
    assert (await harness.report()).is_caught_up == (not problem)


async def test_redirects_start_only_after_the_target_knows_that_it_owns_the_slots(
    target: FakeTarget, nursery: trio.Nursery
) -> None:
    harness = ExportHarness(target, nursery)
    harness.set_imports((1, 7))
    harness.export.handle_directive(directive())
    await harness.report()
    harness.export.handle_directive(directive(pause=7))
    node = attrs.evolve(planned_view().nodes[1], slots=SLOTS)
    update = TopologyUpdate(since_version=1, version=2, current_epoch=9, nodes=(node,))
    applied = trio.Event()

    async def apply() -> None:
        await harness.export.wait_for_target(update)
        applied.set()

    with trio.fail_after(WAIT_TIMEOUT_S):
        # An update about other nodes or other slots is applied immediately.
        await harness.export.wait_for_target(attrs.evolve(update, nodes=planned_view().nodes[1:]))
        nursery.start_soon(apply)
        await trio.testing.wait_all_tasks_blocked()
        assert not applied.is_set()
        harness.engine.state = {**STATE, "problem": "the target has closed the connection"}
        harness.turns.notify()
        await applied.wait()


async def test_slots_stay_paused_when_the_node_shuts_down(target: FakeTarget) -> None:
    async with trio.open_nursery() as tasks:
        harness = ExportHarness(target, tasks)
        harness.set_imports((1, 7))
        harness.export.handle_directive(directive())
        await harness.report()
        harness.export.handle_directive(directive(pause=7))
        tasks.cancel_scope.cancel()
    assert harness.engine.calls == ["export", "pause"]


async def test_tryagain_from_the_target_is_retried(target: FakeTarget, nursery: trio.Nursery) -> None:
    target.replies.insert(0, (*AUTH_REPLIES, b"-TRYAGAIN no such import\r\n"))
    harness = ExportHarness(target, nursery)
    harness.set_imports((1, 7))
    harness.export.handle_directive(directive())
    await harness.wait_for_calls("export")
    assert len(target.received) == 2


@pytest.mark.parametrize(
    ("replies", "problem"),
    [
        ((b"-WRONGPASS no\r\n",), "cluster authentication: '-WRONGPASS no'"),
        (
            (b"+%b\r\n" % (b"5" * 64), b"+%b\r\n" % (b"5" * 64)),
            "it failed to authenticate with the cluster secret",
        ),
        ((*AUTH_REPLIES, b"-NOPERM no\r\n"), "CLUSTER IMPORTLINK: '-NOPERM no'"),
        ((b"+" + b"x" * 10_000,), "reply is too long"),
    ],
    ids=["secret refused", "secret not known", "command refused", "oversized reply"],
)
async def test_refusal_by_the_target_is_reported(
    target: FakeTarget, nursery: trio.Nursery, replies: tuple[bytes, ...], problem: str
) -> None:
    target.replies = [replies]
    harness = ExportHarness(target, nursery)
    harness.set_imports((1, 7))
    harness.export.handle_directive(directive())
    assert (await harness.report()).problem.endswith(problem)
    assert harness.engine.calls == []


async def test_export_that_exceeds_the_room_of_the_target_does_not_start(
    target: FakeTarget, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    harness = ExportHarness(target, nursery)
    slots_count = sum(map(len, SLOTS))
    stats = {
        "count_keys_in_slot": lambda _slot: 1,
        "dbsize": lambda: 2 * slots_count,
        "info": lambda _section: {"used_memory": "2100", "used_memory_startup": "100"},
    }
    for name, function in stats.items():
        monkeypatch.setattr(harness.engine, name, function, raising=False)
    harness.set_imports((1, 7))
    harness.export.handle_directive(attrs.evolve(directive(), bytes_max=999))
    assert "take about 1000 bytes" in (await harness.report()).problem
    assert target.received == []


@pytest.mark.parametrize(
    ("evicted", "problem"), [("7", ""), ("9", "reached its memory limit and evicted 2 keys")]
)
def test_planned_migration_fails_if_the_target_has_evicted_keys(evicted: str, problem: str) -> None:
    assert memory_problem({"evicted_keys": "7"}, {"evicted_keys": evicted}) == problem
