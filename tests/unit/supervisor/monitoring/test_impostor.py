"""A foreign program listening on a dead node's port never receives credentials, whichever component
connects.
"""

import socket
import threading
from collections.abc import Callable, Iterator
from typing import Any

import pytest
import trio
from support.waiting import WAIT_TIMEOUT_S

from pycluster.client import Address, ClientOptions, Cluster
from pycluster.client.errors import ClusterError
from pycluster.node.replication.handshake import HandshakeError, ReplicaInfo
from pycluster.node.replication.primary_link import PrimaryAddress, connect
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.monitoring import collector
from pycluster.supervisor.monitoring.collector import probe_node
from pycluster.supervisor.monitoring.connections.exchange import ProbeError
from pycluster.supervisor.monitoring.connections.probe import Target, client_options, execute, query_blocking
from pycluster.supervisor.monitoring.queries import STATUS_QUERY
from pycluster.transfer.backup.snapshot_link import SnapshotLink
from pycluster.transfer.errors import SourceError

PASSWORD = "the password of all"


class Impostor:
    """A server that sends the same reply to every command and records what it receives."""

    def __init__(self, reply: bytes) -> None:
        self._reply = reply
        self._server = socket.create_server(("127.0.0.1", 0))
        self._thread = threading.Thread(target=self._serve)
        self.port: int = self._server.getsockname()[1]
        self.received = b""

    def __enter__(self) -> Impostor:
        self._thread.start()
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._server.shutdown(socket.SHUT_RDWR)
        self._thread.join()
        self._server.close()

    def _serve(self) -> None:
        while True:
            try:
                connection, _address = self._server.accept()
            except OSError:
                return
            with connection:
                connection.settimeout(WAIT_TIMEOUT_S)
                try:
                    while data := connection.recv(65_536):
                        self.received += data
                        connection.sendall(self._reply * data.count(b"*"))
                except OSError:
                    continue


@pytest.fixture(
    params=[b"+OK\r\n", b"-ERR syntax error\r\n", b"+%b\r\n" % (b"0" * 64)], ids=["ok", "old", "new"]
)
def impostor(request: pytest.FixtureRequest) -> Iterator[Impostor]:
    with Impostor(request.param) as impostor:
        yield impostor


def connect_as_replica(config: ClusterConfig, target: Target) -> None:
    replica_info = ReplicaInfo(password=PASSWORD)
    address = PrimaryAddress(target.host, target.port, is_member=True)

    async def run() -> None:
        await connect(address, replica_info, timeout_s=WAIT_TIMEOUT_S, secret=config.secret)

    trio.run(run)


def connect_as_client(config: ClusterConfig, target: Target) -> None:
    timeouts: Any = {"timeout_s": WAIT_TIMEOUT_S, "connect_timeout_s": WAIT_TIMEOUT_S}
    with Cluster(target.host, target.port, **timeouts, **client_options(config)) as client:
        client.ping()


def connect_as_backup(config: ClusterConfig, target: Target) -> None:
    with SnapshotLink(Address(target.host, target.port), ClientOptions(**client_options(config))) as link:
        link.begin()


@pytest.mark.parametrize(
    "contact",
    [
        lambda _config, target: query_blocking(target, STATUS_QUERY, timeout_s=WAIT_TIMEOUT_S),
        lambda _config, target: trio.run(probe_node, target),
        lambda _config, target: execute(target, [("SHUTDOWN",)], timeout_s=WAIT_TIMEOUT_S),
        connect_as_replica,
        connect_as_client,
        connect_as_backup,
    ],
    ids=["blocking", "async", "command", "replica", "client", "backup"],
)
def test_impostor_on_node_port_receives_neither_secret_nor_password(
    impostor: Impostor, contact: Callable[[ClusterConfig, Target], object], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(collector, "PROBE_TIMEOUT_S", WAIT_TIMEOUT_S)
    config = ClusterConfig.new(
        host="127.0.0.1",
        port=impostor.port,
        nodes=1,
        replicas=0,
        settings={"requirepass": PASSWORD, "primaryauth": PASSWORD},
        log_format="text",
    )
    with pytest.raises((ProbeError, OSError, HandshakeError, ClusterError, SourceError)):
        contact(config, Target.for_local_node(config, config.nodes[0]))
    assert b"CHALLENGE" in impostor.received
    for sensitive in (config.secret, PASSWORD, "SHUTDOWN", "PSYNC"):
        assert sensitive.encode() not in impostor.received
