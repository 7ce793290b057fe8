"""Hosts authenticate each other with the cluster secret, and accept frames only in sequence."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st
from unit.cluster.plans import CLUSTER_ID, HOST_ID

from pycluster.bus.peers.handshake import (
    UNAUTHENTICATED_FRAME_BYTES_MAX,
    ClientHandshake,
    PeerError,
    PeerIdentity,
    ServerHandshake,
)
from pycluster.cluster.messages.constants import WRONG_SECRET
from pycluster.runtime.frames import FrameError, encode_frame

SECRET = "of all hosts"
CLIENT = PeerIdentity(host_id="b" * 40, cluster_id=CLUSTER_ID, bus_host="10.0.0.2", bus_port=17000)
SERVER = PeerIdentity(host_id=HOST_ID, cluster_id=CLUSTER_ID)


def new_handshakes(client_secret: str = SECRET, seed: int = 1) -> tuple[ClientHandshake, ServerHandshake]:
    rng = random.Random(seed)
    return ClientHandshake(CLIENT, client_secret, rng.randbytes(32)), ServerHandshake(
        SERVER, SECRET, rng.randbytes(32)
    )


def complete_handshake(client: ClientHandshake, server: ServerHandshake) -> list[bytes]:
    """Complete the handshake; return the bytes that the client sent."""
    sent = [client.begin()]
    sent.append(client.feed(server.feed(sent[0])))
    assert server.feed(sent[1]) == b""
    assert client.feed(server.welcome()) == b""
    return sent


def test_handshake_gives_each_side_the_identity_of_the_other() -> None:
    client, server = new_handshakes()
    complete_handshake(client, server)
    assert (client.peer, server.peer) == (SERVER, CLIENT)


def test_frames_received_byte_by_byte_are_decoded_in_both_directions() -> None:
    client, server = new_handshakes()
    complete_handshake(client, server)
    for sender, receiver in ((client, server), (server, client)):
        frames = [{"number": number} for number in range(3)]
        for byte in b"".join(sender.sign(encode_frame(frame)) for frame in frames):
            receiver.receive(bytes([byte]))
        assert [receiver.next_frame() for _ in frames] == frames
        assert receiver.next_frame() is None


def test_client_with_the_wrong_secret_learns_only_a_nonce() -> None:
    client, server = new_handshakes("another")
    challenge = server.feed(client.begin())
    assert SERVER.host_id.encode() not in challenge
    with pytest.raises(PeerError, match=WRONG_SECRET):
        server.feed(client.feed(challenge))


def test_client_rejects_a_server_with_the_wrong_secret() -> None:
    client, _ = new_handshakes()
    impostor = ServerHandshake(SERVER, "another", b"n" * 32)
    client.feed(impostor.feed(client.begin()))
    impostor.client = CLIENT
    with pytest.raises(PeerError, match=WRONG_SECRET):
        client.feed(impostor.welcome())


def test_replayed_handshake_is_rejected() -> None:
    recorded = complete_handshake(*new_handshakes())
    _, server = new_handshakes(seed=2)
    server.feed(recorded[0])
    with pytest.raises(PeerError, match=WRONG_SECRET):
        server.feed(recorded[1])


def test_replayed_or_reordered_frame_is_rejected() -> None:
    client, server = new_handshakes()
    complete_handshake(client, server)
    first, second = (client.sign(encode_frame({"number": number})) for number in (1, 2))
    server.receive(first)
    assert server.next_frame() == {"number": 1}
    server.receive(first)
    with pytest.raises(PeerError, match="invalid frame MAC"):
        server.next_frame()
    client, server = new_handshakes(seed=3)
    complete_handshake(client, server)
    server.receive(second)
    with pytest.raises(PeerError, match="invalid frame MAC"):
        server.next_frame()


def test_refused_client_receives_the_reason() -> None:
    client, server = new_handshakes()
    server.feed(client.feed(server.feed(client.begin())))
    with pytest.raises(PeerError, match="two hosts are the same"):
        client.feed(server.refuse("two hosts are the same"))


@pytest.mark.parametrize(
    "data", [b"PING\r\n", b"*1\r\n$4\r\nPING\r\n", b"GET / HTTP/1.1\r\n\r\n", b"\0\0\0\1x"]
)
def test_other_protocols_are_rejected_immediately(data: bytes) -> None:
    _, server = new_handshakes()
    with pytest.raises(PeerError, match="does not speak the bus protocol"):
        server.feed(data)


@given(data=st.binary(max_size=200), seed=st.integers(0, 9), at=st.integers(0, 400))
def test_corrupted_handshake_raises_peer_error_or_waits_for_more_input(
    data: bytes, seed: int, at: int
) -> None:
    client, server = new_handshakes(seed=seed)
    call = client.begin()
    challenge = server.feed(call)
    proof = client.feed(challenge)
    sent = call + proof
    sent = sent[:at] + data + sent[at + len(data) :]
    _, other = new_handshakes(seed=seed)
    try:
        for start in range(0, len(sent), 7):
            other.feed(sent[start : start + 7])
    except PeerError:
        return
    # Either the input was unchanged, or it is incomplete; an unauthenticated peer's frame has a small size
    # limit.
    assert other.client == CLIENT or other.buffered_bytes <= UNAUTHENTICATED_FRAME_BYTES_MAX + 4


@given(data=st.binary(min_size=1, max_size=64), at=st.integers(0, 60))
def test_tampered_frame_is_never_accepted(data: bytes, at: int) -> None:
    client, server = new_handshakes()
    complete_handshake(client, server)
    signed = client.sign(encode_frame({"text": "x" * 40}))
    tampered = signed[:at] + data + signed[at + len(data) :]
    server.receive(tampered)
    try:
        frame = server.next_frame()
    except PeerError, FrameError:
        return
    assert frame is None or tampered.startswith(signed)
