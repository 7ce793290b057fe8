"""Unknown nodes, malformed input and messages of newer releases on the bus socket."""

import socket

import attrs
import pytest
import trio
import trio.testing
from unit.cluster.bus_clients import STATS, connect, join, next_of, receive, running_bus
from unit.cluster.plans import hello, run_id

from pycluster.bus.requests.sessions import UNSUPPORTED_REQUEST_ERROR
from pycluster.bus.spec import BusSpec
from pycluster.cluster.messages.local import BusStatusRequest, HelloRefused, NodeExited, encode
from pycluster.cluster.messages.requests import RequestDone
from pycluster.runtime.frames import FRAME_BYTES_MAX, encode_frame

pytestmark = pytest.mark.usefixtures("fake_node_process")


async def test_unknown_node_is_refused_with_a_reason_and_disconnected(spec: BusSpec) -> None:
    async with running_bus(spec), await connect(spec) as frames:
        await frames.send(encode(attrs.evolve(hello(0), node_id="f" * 40)))
        refusal = await receive(frames)
        assert isinstance(refusal, HelloRefused)
        assert "not a member" in refusal.reason
        assert await receive(frames) is None


@pytest.mark.parametrize(
    "frame",
    [
        {"v": 1, "t": "NodeFarewell"},
        {"v": 4, "t": "BusStatusRequest"},
        {**encode(hello(0)), "port": "7000"},
        encode(STATS),
        encode(NodeExited(node_id="f" * 40, run_id=run_id(1))),
    ],
)
async def test_invalid_message_closes_only_its_own_connection(
    spec: BusSpec, frame: dict[str, object]
) -> None:
    async with running_bus(spec):
        async with await connect(spec) as frames:
            await frames.send(frame)
            assert await receive(frames) is None
        await join(spec, 0)


@pytest.mark.parametrize(
    "data",
    [
        encode_frame(encode(hello(0)))[:-1],
        (FRAME_BYTES_MAX + 1).to_bytes(4, "big"),
        (2_000).to_bytes(4, "big") + b"\x81" * 2_000,
    ],
    ids=["cut", "too long", "too deep"],
)
async def test_malformed_frame_logs_one_line_and_the_bus_keeps_serving(
    spec: BusSpec, data: bytes, caplog: pytest.LogCaptureFixture
) -> None:
    async with running_bus(spec):
        stream = await trio.open_unix_socket(spec.directory / "bus.sock")
        await stream.send_all(data)
        stream.socket.shutdown(socket.SHUT_WR)
        assert await stream.receive_some() == b""
        await join(spec, 0)
    assert [text.split(":")[0] for text in caplog.messages if "closed" in text] == ["closed a connection"]


async def test_node_that_sends_an_unexpected_message_type_is_disconnected(spec: BusSpec) -> None:
    async with running_bus(spec):
        frames, _ = await join(spec, 0)
        await frames.send(encode(BusStatusRequest()))
        assert await receive(frames) is None


async def test_unknown_message_is_rejected_only_if_it_is_a_request(spec: BusSpec) -> None:
    async with running_bus(spec):
        frames, _ = await join(spec, 0)
        await frames.send({"v": 1, "t": "NodeMood", "mood": "good"})
        await frames.send({"v": 1, "t": "NodeWish", "number": 7})
        assert await next_of(frames, RequestDone) == RequestDone(
            request_id=7, problem=UNSUPPORTED_REQUEST_ERROR
        )
