"""TLS between hosts, and the errors reported when one side rejects the other."""

import os
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
import trio
from support.certificates import Authority
from support.waiting import WAIT_TIMEOUT_S

from pycluster.bus.peers import stream as peer_stream
from pycluster.bus.peers.handshake import ONLY_TLS, PeerError, PeerIdentity
from pycluster.bus.peers.stream import PeerStream, accept_peer, call
from pycluster.bus.peers.tls import HANDSHAKE_CLOSED, TLS_FIRST_BYTE, UNEXPECTED_TLS, HostTls, TlsStream
from pycluster.cluster.messages.constants import WRONG_SECRET
from pycluster.runtime.frames import encode_frame
from pycluster.supervisor.changes.joining import JoiningHost, JoinTarget
from pycluster.supervisor.errors import InputError

SECRET = "of all hosts"
CLIENT, SERVER = (PeerIdentity(host_id=digit * 40) for digit in "ab")
PLAINTEXT = "what users have stored"


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    """The cluster's certificate authority."""
    return Authority.make(tmp_path_factory.mktemp("tls") / "ours")


@pytest.fixture(scope="module")
def settings(authority: Authority) -> dict[str, str]:
    """The TLS settings of one host."""
    return authority.issue("host")


@asynccontextmanager
async def echo_server(settings: dict[str, str], secret: str = SECRET) -> AsyncIterator[tuple[int, list[str]]]:
    """Run an echo server for peers; yield its port and a list that collects its rejection reasons."""
    refused: list[str] = []
    tls = HostTls(settings)

    async def serve(stream: trio.SocketStream) -> None:
        async with stream:
            try:
                peer = await accept_peer(stream, SERVER, secret, tls, lambda _: "")
                while (frame := await peer.receive()) is not None:
                    await peer.send(frame)
            except (PeerError, trio.BrokenResourceError) as exc:
                refused.append(str(exc))

    async with trio.open_nursery() as tasks:
        listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
        tasks.start_soon(trio.serve_listeners, serve, listeners)
        yield listeners[0].socket.getsockname()[1], refused
        tasks.cancel_scope.cancel()


async def connect(port: int, settings: dict[str, str], secret: str = SECRET) -> PeerStream:
    return await call("127.0.0.1", port, CLIENT, secret, HostTls(settings))


async def assert_echoed(peer: PeerStream, frame: dict[str, Any]) -> None:
    """Send a frame and check that it is echoed."""
    async with peer, trio.open_nursery() as tasks:
        tasks.start_soon(peer.send, frame)
        assert await peer.receive() == frame


async def until_refused(refused: list[str]) -> str:
    with trio.fail_after(WAIT_TIMEOUT_S):
        while not refused:  # noqa: ASYNC110 - there is no event for it
            await trio.sleep(0.01)
    return refused.pop()


@pytest.mark.parametrize("uses_tls", [False, True])
async def test_frames_sent_without_waiting_arrive_complete_and_in_order(
    settings: dict[str, str], uses_tls: bool
) -> None:
    frames: list[dict[str, Any]] = [{"first": 1}, {"beyond the buffers": bytes(12 << 20)}, {"last": 3}]
    own = settings if uses_tls else {}
    async with echo_server(own) as (port, _), await connect(port, own) as peer, trio.open_nursery() as tasks:
        assert [peer.send_nowait(encode_frame(each)) for each in frames] == [not uses_tls, False, False]
        tasks.start_soon(peer.flush)
        assert [await peer.receive() for _ in frames] == frames


async def test_large_frames_are_encrypted_in_both_directions(
    settings: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    wire = bytearray()

    class Recorded(TlsStream):
        async def _flush(self) -> None:
            wire.extend(data := self._outgoing.read())
            await self._stream.send_all(data)

        async def _fill_incoming(self) -> None:
            wire.extend(data := await self._stream.receive_some(65_536))
            self._incoming.write(data) if data else self._incoming.write_eof()

    monkeypatch.setattr("pycluster.bus.peers.tls.TlsStream", Recorded)
    async with echo_server(settings) as (port, _):
        peer = await connect(port, settings)
        await assert_echoed(peer, {"said": PLAINTEXT, "data": os.urandom(1_000_000)})
    assert len(wire) > 2_000_000
    assert PLAINTEXT.encode() not in wire
    assert CLIENT.host_id.encode() not in wire


async def test_valid_certificate_does_not_replace_the_cluster_secret(settings: dict[str, str]) -> None:
    async with echo_server(settings) as (port, _):
        with pytest.raises(PeerError, match=WRONG_SECRET):
            await connect(port, settings, "another")


async def test_both_sides_report_why_a_certificate_is_rejected(
    authority: Authority, settings: dict[str, str], tmp_path: Path
) -> None:
    foreign = Authority.make(tmp_path / "theirs").issue("foreign")
    expired = authority.issue("expired", days=0)
    foreign_trusting_our_ca = {**foreign, "tls-ca-cert-file": settings["tls-ca-cert-file"]}
    async with echo_server(settings) as (port, refused):
        for client_settings, client_error, server_error in (
            (expired, "rejected this host's certificate: certificate expired", "has expired"),
            (
                foreign_trusting_our_ca,
                "rejected this host's certificate: unknown ca",
                "unable to get local issuer",
            ),
            (foreign, "peer's certificate was rejected: ", "unknown ca"),
        ):
            with pytest.raises(PeerError, match=client_error):
                await connect(port, client_settings)
            assert server_error in await until_refused(refused)


async def test_refusals_keep_the_text_that_older_hosts_match(
    settings: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pycluster.bus.peers.handshake._REFUSALS", {})
    async with echo_server(settings) as (port, _refused):
        with pytest.raises(
            PeerError, match=r"^the caller has to use TLS, and does not: .* --tls-cluster yes$"
        ):
            await connect(port, {})
    async with echo_server({}) as (port, _refused):
        with pytest.raises(PeerError, match=r"^the secret is another one$"):
            await call("127.0.0.1", port, CLIENT, "wrong", HostTls({}))


async def test_both_sides_report_a_mismatch_between_tls_and_plaintext(settings: dict[str, str]) -> None:
    async with echo_server(settings) as (port, refused):
        with pytest.raises(PeerError, match=ONLY_TLS):
            await connect(port, {})
        assert await until_refused(refused) == ONLY_TLS
    async with echo_server({}) as (port, refused):
        with pytest.raises(PeerError, match=HANDSHAKE_CLOSED):
            await connect(port, settings)
        assert await until_refused(refused) == UNEXPECTED_TLS


async def contact(port: int) -> None:
    """Contact a bus as `up --join` does without TLS options."""
    target = JoinTarget(host="127.0.0.1", port=port, secret=SECRET)
    await trio.to_thread.run_sync(
        partial(JoiningHost.contact, target, bind_host="127.0.0.1", announce_host="", bus_port=1)
    )


@pytest.mark.parametrize(
    ("is_closed", "cause"),
    [(False, "handshake timed out: check"), (True, HANDSHAKE_CLOSED)],
    ids=["here", "peer"],
)
async def test_join_reports_a_tls_handshake_timeout_and_does_not_fall_back_to_plaintext(
    settings: dict[str, str], monkeypatch: pytest.MonkeyPatch, is_closed: bool, cause: str
) -> None:
    uses_tls: list[bool] = []

    async def stall_tls(_tls: HostTls, stream: trio.SocketStream) -> trio.SocketStream:
        uses_tls.append(await stream.socket.recv(1, socket.MSG_PEEK) == TLS_FIRST_BYTE)
        if not uses_tls[-1]:
            # The deadlines of the plaintext connection are already set.
            monkeypatch.setattr(peer_stream, "HANDSHAKE_TIMEOUT_S", WAIT_TIMEOUT_S if is_closed else 0.05)
            return stream
        if not is_closed:
            with trio.CancelScope(shield=True):
                while await stream.receive_some():
                    pass
        raise trio.BrokenResourceError

    monkeypatch.setattr(peer_stream, "HANDSHAKE_TIMEOUT_S", WAIT_TIMEOUT_S)
    monkeypatch.setattr(HostTls, "secure_answer", stall_tls)
    async with echo_server(settings) as (port, _refused):
        with pytest.raises(InputError, match=cause):
            await contact(port)
    assert uses_tls.count(False) == 1


async def test_join_asks_for_a_certificate_if_the_cluster_rejects_the_generated_one(
    settings: dict[str, str],
) -> None:
    async with echo_server(settings) as (port, _refused):
        with pytest.raises(InputError, match=ONLY_TLS):
            await contact(port)


async def test_hosts_stay_reachable_during_a_rolling_switch_to_tls(settings: dict[str, str]) -> None:
    steps = [{}, {**settings, "tls-cluster": "no"}, {**settings, "tls-required": "no"}, settings]
    # During the rollout, hosts are at most one step apart.
    for before, after in pairwise(steps):
        for server_settings, client_settings in ((before, after), (after, before)):
            async with echo_server(server_settings) as (port, _):
                await assert_echoed(await connect(port, client_settings), {"said": PLAINTEXT})


async def test_renewed_certificate_is_used_for_new_connections(
    authority: Authority, settings: dict[str, str]
) -> None:
    renewed = authority.issue("renewed", days=0)
    async with echo_server(renewed) as (port, _):
        with pytest.raises(PeerError, match="certificate has expired"):
            await connect(port, settings)
        await trio.Path(renewed["tls-key-file"]).write_text("half of a ke")
        with pytest.raises(PeerError, match="certificate has expired"):
            await connect(port, settings)
        authority.issue("renewed")
        await assert_echoed(await connect(port, settings), {"said": PLAINTEXT})


async def test_stalled_tls_handshake_times_out(
    settings: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(peer_stream, "HANDSHAKE_TIMEOUT_S", 0.1)
    async with (
        echo_server(settings) as (port, refused),
        await trio.open_tcp_stream("127.0.0.1", port) as silent,
    ):
        await silent.send_all(b"\x16\x03\x01")
        assert "did not authenticate within" in await until_refused(refused)
    async with trio.open_nursery() as tasks:
        listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
        with pytest.raises(PeerError, match="bus handshake timed out"):
            await connect(listeners[0].socket.getsockname()[1], settings)
        tasks.cancel_scope.cancel()
