"""Internal cluster login: both sides prove that they know the secret without sending it."""

import socket

import pytest
from replication.served_engine import HOST, SECRET, ServedEngine

from pycluster.supervisor.monitoring.connections.exchange import log_in_blocking


class RecordingSocket(socket.socket):
    """A socket that records the data it sends."""

    def __init__(self, port: int) -> None:
        super().__init__()
        self.settimeout(30)
        self.connect((HOST, port))
        self.sent: list[bytes] = []

    def sendall(self, data: bytes, flags: int = 0) -> None:  # type: ignore[override]
        self.sent.append(data)
        super().sendall(data, flags)


def test_login_does_not_send_the_secret_and_cannot_be_replayed() -> None:
    with ServedEngine("a", requirepass="password") as node:
        with (
            RecordingSocket(node.port) as member,
            RecordingSocket(node.port) as other,
            RecordingSocket(node.port) as replayer,
        ):
            log_in_blocking(member, SECRET)
            member.sendall(b"CLUSTER IMPORTLINK 1\r\n")
            assert member.recv(100).startswith(b"-TRYAGAIN ")
            assert not any(SECRET.encode() in data for data in member.sent)
            with pytest.raises(PermissionError, match="failed to authenticate with the cluster secret"):
                log_in_blocking(other, "another")
            for data in member.sent[:2]:
                replayer.sendall(data)
                reply = replayer.recv(200)
            assert reply.startswith(b"-WRONGPASS ")
            replayer.sendall(b"PING\r\n")
            assert replayer.recv(100).startswith(b"-NOAUTH ")
        assert node.call(lambda engine: engine.info("stats"))["acl_access_denied_auth"] == "2"
