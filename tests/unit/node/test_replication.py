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

Talk = Callable[[trio.SocketStream], Awaitable[None]]


@attrs.define
class FollowingEngine:
    """A fake engine that records its calls and returns the events queued by the test."""

    told: list[tuple[object, ...]] = attrs.field(factory=list)
    events: list[tuple[str, ...]] = attrs.field(factory=list)
    settings: dict[str, str] = attrs.field(factory=lambda: dict(SETTINGS))
    state: dict[str, str | int] = attrs.field(factory=lambda: {"replication_id": ID, "offset": 0})
    problems: list[str] = attrs.field(factory=list)
    followed: trio.Event = attrs.field(factory=trio.Event)
    connection: socket.socket | None = None
    secret: str = ""

    @property
    def has_events(self) -> bool:
        return bool(self.events)

    def take_events(self) -> list[tuple[str, ...]]:
        taken, self.events = self.events, []
        return taken

    def set_primary(self, host: str, port: int) -> None:
        self.told.append(("set_primary", host, port))

    def become_primary(self) -> None:
        self.told.append(("become_primary",))

    def attach_primary_link(
        self,
        fd: int,
        *,
        replication_id: str,
        offset: int,
        full: bool,
        received: bytes,
        data_version: int | None = None,
        version_since: int = 0,
    ) -> None:
        self.told.append(("attach", replication_id, offset, full, received))
        self.close()
        self.connection = socket.socket(fileno=os.dup(fd))
        self.followed.set()
        self.followed = trio.Event()

    def replication(self) -> dict[str, str | int]:
        return self.state

    def set_link_error(self, problem: str) -> None:
        self.problems.append(problem)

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
class Primary:
    """A fake primary that runs the next of `talks` for each connection, and repeats the last one."""

    nursery: trio.Nursery
    talks: list[Talk]
    port: int = 0
    arrivals: int = 0

    async def start(self) -> PrimaryAddress:
        (listener,) = await trio.open_tcp_listeners(0, host=HOST)
        self.port = listener.socket.getsockname()[1]
        self.nursery.start_soon(trio.serve_listeners, self._serve, [listener])
        return PrimaryAddress(HOST, self.port)

    async def _serve(self, stream: trio.SocketStream) -> None:
        self.arrivals += 1
        async with stream:
            talk = self.talks.pop(0) if len(self.talks) > 1 else self.talks[0]
            try:
                await talk(stream)
            except trio.BrokenResourceError:
                return


def answering(last: bytes) -> Talk:
    """Return a script that replies `last` to PSYNC and OK to every other command, and then waits."""

    async def talk(stream: trio.SocketStream) -> None:
        commands = 0
        while commands < COMMANDS:
            data = await stream.receive_some()
            if not data:
                return
            new = data.count(b"*")
            commands += new
            psync = b"PSYNC" in data
            await stream.send_all(b"+OK\r\n" * (new - psync) + (last if psync else b""))
        await trio.sleep_forever()

    return talk


FULL = b"+FULLRESYNC " + ID.encode() + b" 10\r\n$EOF:"
COMMANDS = 5
"""The commands of the handshake: PING, three REPLCONFs and PSYNC."""
LATER = b"-LOADING later\r\n"


async def hang_up(stream: trio.SocketStream) -> None:
    """Close the connection immediately, like a primary that is killed."""


async def say_nothing(stream: trio.SocketStream) -> None:
    await trio.sleep_forever()


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> Iterator[FollowingEngine]:
    monkeypatch.setattr(primary_link, "RETRY_FIRST_MS", 1)
    monkeypatch.setattr(primary_link, "RETRY_MAX_MS", 4)
    engine = FollowingEngine()
    yield engine
    engine.close()


@pytest.fixture
def link(engine: FollowingEngine, nursery: trio.Nursery) -> PrimaryLink:
    link = PrimaryLink(engine, 7001, random.Random(1))
    nursery.start_soon(link.run)
    return link


async def test_socket_is_passed_to_the_engine_with_the_bytes_after_the_psync_reply(
    engine: FollowingEngine, link: PrimaryLink, nursery: trio.Nursery
) -> None:
    address = await Primary(nursery, [answering(FULL)]).start()
    with trio.fail_after(WAIT_TIMEOUT_S):
        followed = engine.followed
        link.replicate_from(address)
        await followed.wait()
    assert engine.told == [("set_primary", HOST, address.port), ("attach", ID, 10, True, b"$EOF:")]
    assert engine.connection is not None
    assert engine.connection.getpeername() == (HOST, address.port)
    assert not os.get_blocking(engine.connection.fileno())
    nursery.cancel_scope.cancel()


@pytest.mark.parametrize(
    "fault", [hang_up, answering(LATER), answering(b"-ERR no\r\n"), answering(b"+WHAT\r\n")]
)
async def test_failed_handshake_is_retried(
    fault: Talk, engine: FollowingEngine, link: PrimaryLink, nursery: trio.Nursery
) -> None:
    primary = Primary(nursery, [fault, fault, fault, answering(FULL)])
    address = await primary.start()
    with trio.fail_after(WAIT_TIMEOUT_S):
        followed = engine.followed
        link.replicate_from(address)
        await followed.wait()
    assert primary.arrivals == 4
    nursery.cancel_scope.cancel()


async def test_lost_link_reconnects_from_the_current_offset(
    engine: FollowingEngine, link: PrimaryLink, nursery: trio.Nursery
) -> None:
    address = await Primary(nursery, [answering(FULL), answering(b"+CONTINUE\r\n")]).start()
    with trio.fail_after(WAIT_TIMEOUT_S):
        followed = engine.followed
        link.replicate_from(address)
        await followed.wait()
        engine.state = {"replication_id": ID, "offset": 25}
        followed = engine.followed
        engine.events.append(("link-down", "connection reset"))
        link.handle_events()
        await followed.wait()
    assert engine.told[-1] == ("attach", ID, 25, False, b"")
    nursery.cancel_scope.cancel()


async def test_flapping_link_is_logged_once_and_shown_in_info(
    engine: FollowingEngine,
    link: PrimaryLink,
    nursery: trio.Nursery,
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    address = await Primary(nursery, [answering(b"+CONTINUE\r\n")]).start()
    caplog.set_level("INFO")
    with trio.fail_after(WAIT_TIMEOUT_S):
        followed = engine.followed
        link.replicate_from(address)
        for number in range(5):
            await followed.wait()
            followed = engine.followed
            if number == 4:
                monkeypatch.setattr(primary_link, "STABLE_LINK_MS", 1)
            engine.events.append(("link-down", "connection closed"))
            link.handle_events()
        await followed.wait()
        while engine.problems[-1]:
            await trio.lowlevel.checkpoint()
    problem = f"lost the connection to primary {address}: connection closed"
    # The error is cleared when the link reconnects after a single loss.
    assert engine.problems == [problem, "", *[problem] * 4, ""]
    assert caplog.text.count("lost the connection to primary") == 1
    nursery.cancel_scope.cancel()


async def test_unappliable_command_triggers_one_full_sync_and_then_stops_replication(
    engine: FollowingEngine, link: PrimaryLink, nursery: trio.Nursery
) -> None:
    asked: list[bytes] = []

    async def talk(stream: trio.SocketStream) -> None:
        async def receive_some(max_bytes: int | None = None) -> bytes:
            data = await trio.SocketStream.receive_some(stream, max_bytes)
            asked.extend(line for line in data.split(b"\r\n") if line in (ID.encode(), b"?"))
            return bytes(data)

        stream.receive_some = receive_some  # type: ignore[method-assign]
        await answering(FULL)(stream)

    primary = Primary(nursery, [talk])
    address = await primary.start()
    with trio.fail_after(WAIT_TIMEOUT_S):
        for events in ([("not-run", "VADD")], [("synced",), ("not-run", "VADD")]):
            followed = engine.followed
            link.replicate_from(address)
            await followed.wait()
            await trio.testing.wait_all_tasks_blocked()
            engine.events = [*events, ("link-down", "VADD on key v can't be run")]
            link.handle_events()
        await trio.testing.wait_all_tasks_blocked()
    assert (asked, primary.arrivals, link.is_stopped) == ([ID.encode(), b"?"], 2, True)
    assert "has stopped" in engine.problems[-1]
    assert "VADD on key v" in engine.problems[-1]
    with trio.fail_after(WAIT_TIMEOUT_S):
        followed = engine.followed
        link.replicate_from(address)
        assert link.is_stopped
        link.replicate_from(address, retry_if_stopped=True)
        await followed.wait()
    assert (asked[2:], link.is_stopped) == ([b"?"], False)
    nursery.cancel_scope.cancel()


async def test_new_primary_cancels_the_handshake_with_the_previous_one(
    engine: FollowingEngine, link: PrimaryLink, nursery: trio.Nursery
) -> None:
    mute = await Primary(nursery, [say_nothing]).start()
    other = await Primary(nursery, [answering(FULL)]).start()
    with trio.fail_after(WAIT_TIMEOUT_S):
        followed = engine.followed
        link.replicate_from(mute)
        await trio.testing.wait_all_tasks_blocked()
        link.replicate_from(other)
        link.replicate_from(other)
        await followed.wait()
    kinds = [told[0] for told in engine.told]
    assert kinds == ["set_primary", "set_primary", "attach"]
    nursery.cancel_scope.cancel()


async def test_becoming_primary_stops_reconnection_attempts(
    engine: FollowingEngine, link: PrimaryLink, nursery: trio.Nursery
) -> None:
    primary = Primary(nursery, [answering(LATER)])
    address = await primary.start()
    link.become_primary()
    with trio.fail_after(WAIT_TIMEOUT_S):
        link.replicate_from(address)
        while not primary.arrivals:
            await trio.lowlevel.checkpoint()
        link.become_primary()
        await trio.testing.wait_all_tasks_blocked(0.02)
        arrivals = primary.arrivals
        await trio.testing.wait_all_tasks_blocked(0.02)
    assert primary.arrivals == arrivals
    assert [told[0] for told in engine.told] == ["set_primary", "become_primary"]
    nursery.cancel_scope.cancel()


async def test_silent_primary_times_out_after_repl_timeout(
    engine: FollowingEngine, link: PrimaryLink, nursery: trio.Nursery, caplog: pytest.LogCaptureFixture
) -> None:
    engine.settings["repl-timeout"] = "0"
    address = await Primary(nursery, [say_nothing]).start()
    caplog.set_level("INFO")
    with trio.fail_after(WAIT_TIMEOUT_S):
        link.replicate_from(address)
        while "timed out" not in caplog.text:
            await trio.lowlevel.checkpoint()
    nursery.cancel_scope.cancel()
