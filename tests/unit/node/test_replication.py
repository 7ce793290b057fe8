"""A replica's link to its primary over real sockets, with a fake engine and a scripted primary."""

import os
import random
import socket
from collections.abc import Awaitable, Callable, Iterator
from typing import NoReturn

import attrs
import pytest
import trio
import trio.testing
from support.waiting import WAIT_TIMEOUT_S
from unit.node.fake_engine import EngineStandIn

from pycluster.node.replication import primary_link
from pycluster.node.replication.primary_link import PrimaryAddress, PrimaryLink

ID = "a" * 40
HOST = "127.0.0.1"
SETTINGS = {
    "repl-timeout": "5",
    "primaryuser": "",
    "primaryauth": "",
    "replica-announce-ip": "",
    "replica-announce-port": "0",
    "tls-cluster": "no",
    "tls-replication": "no",
}

PrimaryScript = Callable[[trio.SocketStream], Awaitable[None]]


@attrs.define
class FakeReplicaEngine(EngineStandIn):
    """A fake engine that records its calls and returns the events queued by the test."""

    calls: list[tuple[object, ...]] = attrs.field(factory=list)
    events: list[tuple[str, ...]] = attrs.field(factory=list)
    settings: dict[str, str] = attrs.field(factory=lambda: dict(SETTINGS))
    state: dict[str, str | int] = attrs.field(factory=lambda: {"replication_id": ID, "offset": 0})
    link_errors: list[str] = attrs.field(factory=list)
    attached: trio.Event = attrs.field(factory=trio.Event)
    connection: socket.socket | None = None
    secret: str = ""
    needs_full_sync: bool = False

    @property
    def has_events(self) -> bool:
        return bool(self.events)

    def take_events(self) -> list[tuple[str, ...]]:
        taken, self.events = self.events, []
        if ("synced",) in taken:
            self.needs_full_sync = False
        return taken

    def set_primary(self, host: str, port: int) -> None:
        self.calls.append(("set_primary", host, port))

    def info(self, *sections: str) -> dict[str, str]:
        return {"maxmemory": "0", "used_memory": "0", "mem_not_counted_for_evict": "0"}

    def become_primary(self) -> None:
        self.calls.append(("become_primary",))

    def attach_primary_link(
        self,
        fd: int,
        *,
        replication_id: str,
        offset: int,
        full: bool,
        received: bytes,
        data_version: int | None = None,
        version_since: int | None = None,
    ) -> None:
        self.calls.append(("attach", replication_id, offset, full, received))
        self.close()
        self.connection = socket.socket(fileno=os.dup(fd))
        self.attached.set()
        self.attached = trio.Event()

    def replication(self) -> dict[str, str | int]:
        return {**self.state, "needs_full_sync": self.needs_full_sync}

    def require_full_sync(self) -> None:
        self.needs_full_sync = True

    def set_link_error(self, problem: str) -> None:
        self.link_errors.append(problem)

    def config_get(self, pattern: str) -> dict[str, str]:
        return {pattern: self.settings[pattern]}

    def connect_tls(self, host: str) -> NoReturn:
        raise AssertionError("TLS is disabled in the settings")

    def attach_tls(self, fd: int, tls: object) -> None:
        raise AssertionError("TLS is disabled in the settings")

    def close(self) -> None:
        if self.connection is not None:
            self.connection.close()
            self.connection = None


@attrs.define
class FakePrimary:
    """A fake primary that runs the next of `scripts` for each connection, and repeats the last one."""

    nursery: trio.Nursery
    scripts: list[PrimaryScript]
    port: int = 0
    connection_count: int = 0

    async def start(self) -> PrimaryAddress:
        (listener,) = await trio.open_tcp_listeners(0, host=HOST)
        self.port = listener.socket.getsockname()[1]
        self.nursery.start_soon(trio.serve_listeners, self._serve, [listener])
        return PrimaryAddress(HOST, self.port)

    async def _serve(self, stream: trio.SocketStream) -> None:
        self.connection_count += 1
        async with stream:
            script = self.scripts.pop(0) if len(self.scripts) > 1 else self.scripts[0]
            try:
                await script(stream)
            except trio.BrokenResourceError:
                return


def replying(last: bytes) -> PrimaryScript:
    """Return a script that replies `last` to PSYNC and OK to every other command, and then waits."""

    async def script(stream: trio.SocketStream) -> None:
        commands = 0
        while commands < HANDSHAKE_COMMAND_COUNT:
            data = await stream.receive_some()
            if not data:
                return
            new = data.count(b"*")
            commands += new
            psync = b"PSYNC" in data
            await stream.send_all(b"+OK\r\n" * (new - psync) + (last if psync else b""))
        await trio.sleep_forever()

    return script


FULLRESYNC_REPLY = b"+FULLRESYNC " + ID.encode() + b" 10\r\n$EOF:"
HANDSHAKE_COMMAND_COUNT = 6
"""The commands of the handshake: PING, four REPLCONFs and PSYNC."""
LOADING_REPLY = b"-LOADING later\r\n"


async def hang_up(stream: trio.SocketStream) -> None:
    """Close the connection immediately, like a primary that is killed."""


async def stay_silent(stream: trio.SocketStream) -> None:
    await trio.sleep_forever()


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeReplicaEngine]:
    monkeypatch.setattr(primary_link, "RETRY_INITIAL_MS", 1)
    monkeypatch.setattr(primary_link, "RETRY_MAX_MS", 4)
    engine = FakeReplicaEngine()
    yield engine
    engine.close()


@pytest.fixture
def link(engine: FakeReplicaEngine, nursery: trio.Nursery) -> PrimaryLink:
    link = PrimaryLink(engine, 7001, random.Random(1))
    nursery.start_soon(link.run)
    return link


async def test_socket_is_passed_to_the_engine_with_the_bytes_after_the_psync_reply(
    engine: FakeReplicaEngine, link: PrimaryLink, nursery: trio.Nursery
) -> None:
    address = await FakePrimary(nursery, [replying(FULLRESYNC_REPLY)]).start()
    with trio.fail_after(WAIT_TIMEOUT_S):
        attached = engine.attached
        link.replicate_from(address)
        await attached.wait()
    assert engine.calls == [("set_primary", HOST, address.port), ("attach", ID, 10, True, b"$EOF:")]
    assert engine.connection is not None
    assert engine.connection.getpeername() == (HOST, address.port)
    assert not os.get_blocking(engine.connection.fileno())
    nursery.cancel_scope.cancel()


@pytest.mark.parametrize(
    "fault", [hang_up, replying(LOADING_REPLY), replying(b"-ERR no\r\n"), replying(b"+WHAT\r\n")]
)
async def test_failed_handshake_is_retried(
    fault: PrimaryScript, engine: FakeReplicaEngine, link: PrimaryLink, nursery: trio.Nursery
) -> None:
    primary = FakePrimary(nursery, [fault, fault, fault, replying(FULLRESYNC_REPLY)])
    address = await primary.start()
    with trio.fail_after(WAIT_TIMEOUT_S):
        attached = engine.attached
        link.replicate_from(address)
        await attached.wait()
    assert primary.connection_count == 4
    nursery.cancel_scope.cancel()


async def test_lost_link_reconnects_from_the_current_offset(
    engine: FakeReplicaEngine, link: PrimaryLink, nursery: trio.Nursery
) -> None:
    address = await FakePrimary(nursery, [replying(FULLRESYNC_REPLY), replying(b"+CONTINUE\r\n")]).start()
    with trio.fail_after(WAIT_TIMEOUT_S):
        attached = engine.attached
        link.replicate_from(address)
        await attached.wait()
        engine.state = {"replication_id": ID, "offset": 25}
        attached = engine.attached
        engine.events.append(("link-down", "connection reset"))
        link.handle_events()
        await attached.wait()
    assert engine.calls[-1] == ("attach", ID, 25, False, b"")
    nursery.cancel_scope.cancel()


async def test_flapping_link_is_logged_once_and_shown_in_info(
    engine: FakeReplicaEngine,
    link: PrimaryLink,
    nursery: trio.Nursery,
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    address = await FakePrimary(nursery, [replying(b"+CONTINUE\r\n")]).start()
    caplog.set_level("INFO")
    with trio.fail_after(WAIT_TIMEOUT_S):
        attached = engine.attached
        link.replicate_from(address)
        for number in range(5):
            await attached.wait()
            attached = engine.attached
            if number == 4:
                monkeypatch.setattr(primary_link, "STABLE_LINK_MS", 1)
            engine.events.append(("link-down", "connection closed"))
            link.handle_events()
        await attached.wait()
        while engine.link_errors[-1]:
            await trio.lowlevel.checkpoint()
    problem = f"lost the connection to primary {address}: connection closed"
    # The error is cleared when the link reconnects after a single loss.
    assert engine.link_errors == [problem, "", *[problem] * 4, ""]
    assert caplog.text.count("lost the connection to primary") == 1
    nursery.cancel_scope.cancel()


async def test_replication_stops_if_a_command_still_fails_after_a_full_sync(
    engine: FakeReplicaEngine, link: PrimaryLink, nursery: trio.Nursery
) -> None:
    requested_ids: list[bytes] = []

    async def script(stream: trio.SocketStream) -> None:
        async def receive_some(max_bytes: int | None = None) -> bytes:
            data = await trio.SocketStream.receive_some(stream, max_bytes)
            requested_ids.extend(line for line in data.split(b"\r\n") if line in (ID.encode(), b"?"))
            return bytes(data)

        stream.receive_some = receive_some  # type: ignore[method-assign]
        await replying(FULLRESYNC_REPLY)(stream)

    primary = FakePrimary(nursery, [script])
    address = await primary.start()
    with trio.fail_after(WAIT_TIMEOUT_S):
        for events in ([("not-run", "VADD")], [("synced",), ("not-run", "VADD")]):
            attached = engine.attached
            link.replicate_from(address)
            await attached.wait()
            await trio.testing.wait_all_tasks_blocked()
            engine.events = [*events, ("link-down", "VADD on key v can't be run")]
            link.handle_events()
        await trio.testing.wait_all_tasks_blocked()
    assert (requested_ids, primary.connection_count, link.is_stopped) == ([ID.encode(), b"?"], 2, True)
    assert "has stopped" in engine.link_errors[-1]
    assert "VADD on key v" in engine.link_errors[-1]
    with trio.fail_after(WAIT_TIMEOUT_S):
        attached = engine.attached
        link.replicate_from(address)
        assert link.is_stopped
        link.replicate_from(address, retry_if_stopped=True)
        await attached.wait()
    assert (requested_ids[2:], link.is_stopped) == ([b"?"], False)
    nursery.cancel_scope.cancel()


async def test_new_primary_cancels_the_handshake_with_the_previous_one(
    engine: FakeReplicaEngine, link: PrimaryLink, nursery: trio.Nursery
) -> None:
    silent = await FakePrimary(nursery, [stay_silent]).start()
    other = await FakePrimary(nursery, [replying(FULLRESYNC_REPLY)]).start()
    with trio.fail_after(WAIT_TIMEOUT_S):
        attached = engine.attached
        link.replicate_from(silent)
        await trio.testing.wait_all_tasks_blocked()
        link.replicate_from(other)
        link.replicate_from(other)
        await attached.wait()
    kinds = [calls[0] for calls in engine.calls]
    assert kinds == ["set_primary", "set_primary", "attach"]
    nursery.cancel_scope.cancel()


async def test_becoming_primary_stops_reconnection_attempts(
    engine: FakeReplicaEngine, link: PrimaryLink, nursery: trio.Nursery
) -> None:
    primary = FakePrimary(nursery, [replying(LOADING_REPLY)])
    address = await primary.start()
    link.become_primary()
    with trio.fail_after(WAIT_TIMEOUT_S):
        link.replicate_from(address)
        while not primary.connection_count:
            await trio.lowlevel.checkpoint()
        link.become_primary()
        await trio.testing.wait_all_tasks_blocked(0.02)
        connection_count = primary.connection_count
        await trio.testing.wait_all_tasks_blocked(0.02)
    assert primary.connection_count == connection_count
    assert [calls[0] for calls in engine.calls] == ["set_primary", "become_primary"]
    nursery.cancel_scope.cancel()


async def test_silent_primary_times_out_after_repl_timeout(
    engine: FakeReplicaEngine, link: PrimaryLink, nursery: trio.Nursery, caplog: pytest.LogCaptureFixture
) -> None:
    engine.settings["repl-timeout"] = "0"
    address = await FakePrimary(nursery, [stay_silent]).start()
    caplog.set_level("INFO")
    with trio.fail_after(WAIT_TIMEOUT_S):
        link.replicate_from(address)
        while "timed out" not in caplog.text:
            await trio.lowlevel.checkpoint()
    nursery.cancel_scope.cancel()
