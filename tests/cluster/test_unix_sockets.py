"""Clients on the cluster's host connect over Unix sockets where possible."""

import socket
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

import anyio
import pytest
import redis
from support.cluster_state import complete_report
from support.command_line import CommandLine
from support.tcp_proxy import TcpProxy
from support.waiting import wait_until

from pycluster.client import Address, AsyncCluster, Cluster
from pycluster.node.replication.unix_link import SEND_BUFFER_BYTES
from pycluster.runtime.sockets.client_sockets import socket_directory, socket_path
from pycluster.supervisor.testing.local_cluster import LocalCluster

pytestmark = pytest.mark.extended

PASSWORD = "secret"


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    """Two nodes for the slots, and two for a plain port."""
    with LocalCluster(nodes=2, replicas=1, plain_port=0, settings={"requirepass": PASSWORD}) as running:
        yield running


def client_address(client: Cluster[bytes], port: int) -> bytes:
    """Return the client's address as the node on `port` reports it."""
    line: bytes = client.execute("CLIENT", "INFO", node=Address("127.0.0.1", port))
    return line.split(b" addr=")[1].split()[0]


def by_role(node) -> str:
    return str(node.role)


def test_clients_prefer_unix_sockets_unless_disabled(cluster: LocalCluster) -> None:
    paths = {port: f"{socket_path(cluster.directory, port)}:0".encode() for _, port in cluster.addresses}
    with Cluster(*cluster.address, password=PASSWORD) as client:
        assert {port: client_address(client, port) for port in paths} == paths

    async def client_info() -> bytes:
        async with AsyncCluster(*cluster.address, password=PASSWORD) as client:
            line: bytes = await client.execute("CLIENT", "INFO", node=Address(*cluster.address))
            return line

    for backend in ("asyncio", "trio"):
        assert b" addr=/tmp/" in anyio.run(client_info, backend=backend)
    with Cluster(*cluster.address, password=PASSWORD, unix_sockets=False) as client:
        assert client_address(client, cluster.address[1]).startswith(b"127.0.0.1:")
    with Cluster.from_url(f"redis://:{PASSWORD}@127.0.0.1:{cluster.address[1]}?unix_sockets=no") as client:
        assert client_address(client, cluster.address[1]).startswith(b"127.0.0.1:")


def test_replica_uses_a_unix_socket_but_is_listed_by_its_tcp_address(cluster: LocalCluster) -> None:
    has_large_send_buffer = 2 * int(Path("/proc/sys/net/core/wmem_max").read_text()) >= SEND_BUFFER_BYTES
    primary, replica = sorted(
        (node for node in complete_report(cluster.directory).nodes if not node.plain_port), key=by_role
    )
    with redis.Redis(port=primary.port, password=PASSWORD, decode_responses=True) as client:
        client.set("key", "value")
        assert client.wait(1, 30_000) == 1
        (link,) = client.client_list(_type="replica")
        assert link["addr"].startswith(
            str(socket_directory(cluster.directory)) if has_large_send_buffer else "127.0.0.1:"
        )
        listed = client.info("replication")["slave0"]
        assert (listed["ip"], listed["port"]) == ("127.0.0.1", replica.port)


def test_replica_falls_back_to_tcp_if_the_socket_is_missing_or_foreign(cluster: LocalCluster) -> None:
    primary, _ = sorted(
        (node for node in complete_report(cluster.directory).nodes if not node.plain_port), key=by_role
    )
    path = socket_path(cluster.directory, primary.port)
    path.unlink()
    with redis.Redis(port=primary.port, password=PASSWORD, decode_responses=True) as client:

        def reconnect() -> list[str]:
            client.client_kill_filter(_type="replica")
            client.set("key", "value")
            assert client.wait(1, 30_000) == 1
            return [link["addr"].partition(":")[0] for link in client.client_list(_type="replica")]

        assert reconnect() == ["127.0.0.1"]
        with socket.create_server(str(path), family=socket.AF_UNIX):
            assert reconnect() == ["127.0.0.1"]
    cluster.restart(primary.port)


def test_status_omits_the_socket_directory_if_a_socket_is_foreign(cluster: LocalCluster) -> None:
    port = cluster.address[1]
    path = socket_path(cluster.directory, port)
    moved_path = path.rename(path.with_suffix(".aside"))
    try:
        with socket.create_server(str(path), family=socket.AF_UNIX):
            listed = CommandLine(cluster.directory).run("status").stdout
    finally:
        moved_path.replace(path)
    assert str(port) in listed
    assert str(path.parent) not in listed


def test_client_falls_back_to_tcp_if_the_socket_is_missing(cluster: LocalCluster) -> None:
    port = cluster.address[1]
    with Cluster(*cluster.address, password=PASSWORD) as client:
        assert client_address(client, port).startswith(b"/")
        socket_path(cluster.directory, port).unlink()
        client.execute("CLIENT", "KILL", "TYPE", "normal", "SKIPME", "no", node=Address(*cluster.address))
        assert client_address(client, port).startswith(b"127.0.0.1:")
    cluster.restart(0)


def test_doctor_reports_a_deleted_socket_directory(cluster: LocalCluster) -> None:
    cluster.wait_serving()
    path = socket_path(cluster.directory, cluster.address[1])
    moved = path.parent.rename(path.parent.with_suffix(".aside"))
    try:
        assert f"{path} is missing" in CommandLine(cluster.directory).run("doctor").stdout
    finally:
        moved.replace(path.parent)


def test_doctor_reports_deleted_sockets_and_their_remedy(cluster: LocalCluster) -> None:
    port, plain_port = cluster.address[1], urlsplit(cluster.plain_url).port
    assert plain_port is not None
    cluster.wait_serving()
    command_line = CommandLine(cluster.directory)
    path, plain_path = (socket_path(cluster.directory, each) for each in (port, plain_port))
    path.unlink()
    moved_path = plain_path.rename(plain_path.with_suffix(".aside"))
    try:
        findings = [
            line for line in command_line.run("doctor").stdout.splitlines() if ".sock is missing" in line
        ]
    finally:
        moved_path.replace(plain_path)
    assert [line.split()[5] for line in findings] == [str(path), str(plain_path)]
    assert f"restart {port}" in findings[0]
    cluster.restart(port)
    assert path.exists()


def test_doctor_reports_the_deleted_socket_of_a_cache_port() -> None:
    with LocalCluster(nodes=1, replicas=0, cache_port=0) as running:
        port = urlsplit(running.cache_url).port
        assert port is not None
        (path := socket_path(running.directory, port)).unlink()
        assert f"{path} is missing" in CommandLine(running.directory).run("doctor").stdout


def test_restarted_node_listens_on_the_same_socket_path(cluster: LocalCluster) -> None:
    port = cluster.address[1]
    with Cluster(*cluster.address, password=PASSWORD) as client:
        client.set("key", 1)
        cluster.kill(0)
        client.set("key", 2)
        cluster.wait_serving()
        wait_until(lambda: client_address(client, port).startswith(b"/"), "a connection to the new process")


def test_third_party_clients_can_connect_by_socket_path(cluster: LocalCluster) -> None:
    plain_port = urlsplit(cluster.plain_url).port
    assert plain_port is not None
    url = f"unix://{socket_path(cluster.directory, plain_port)}?db=3"
    with (
        redis.Redis.from_url(url, password=PASSWORD) as unix_client,
        redis.Redis.from_url(url) as unauthenticated,
    ):
        assert unix_client.set("key", "value")
        with redis.Redis(port=plain_port, db=3, password=PASSWORD) as tcp_client:
            assert tcp_client.get("key") == b"value"
        with pytest.raises(redis.AuthenticationError):
            unauthenticated.get("key")
    done = CommandLine(cluster.directory).run("status")
    assert f"redis-cli -s {socket_directory(cluster.directory)}/PORT.sock" in done.stdout


def test_plain_port_socket_follows_the_primary_after_failover(cluster: LocalCluster) -> None:
    plain_port = urlsplit(cluster.plain_url).port
    assert plain_port is not None
    with Cluster("127.0.0.1", plain_port, password=PASSWORD) as client:
        path = f"{socket_path(cluster.directory, plain_port)}:0".encode()
        assert client_address(client, plain_port) == path
        before = client.execute("INFO", "server")
        primary = next(
            node
            for node in complete_report(cluster.directory).nodes
            if node.plain_port and node.role == "primary"
        )
        cluster.kill(primary.port)
        assert client.execute("INFO", "server") != before
        assert client_address(client, plain_port) == path
    cluster.wait_serving()


def test_clients_do_not_bypass_a_proxy(cluster: LocalCluster) -> None:
    with TcpProxy() as proxy:
        proxy.target_port = cluster.address[1]
        with Cluster("127.0.0.1", proxy.port, password=PASSWORD) as client:
            assert client_address(client, proxy.port).startswith(b"127.0.0.1:")


def test_cluster_serves_over_tcp_if_the_socket_directory_is_unusable(tmp_path: Path) -> None:
    data = tmp_path / "data"
    folder = socket_directory(data)
    folder.write_text("not ours")
    try:
        with LocalCluster(nodes=1, replicas=0, plain_port=0, directory=data) as cluster:
            with Cluster(*cluster.address) as client:
                assert client_address(client, cluster.address[1]).startswith(b"127.0.0.1:")
            log = (data / "nodes" / str(cluster.address[1]) / "node.log").read_text()
            assert log.count("local clients will use TCP") == 1
        assert folder.read_text() == "not ours"
    finally:
        folder.unlink()


def test_stopped_cluster_leaves_no_sockets() -> None:
    with LocalCluster(nodes=1, replicas=0, plain_port=0) as cluster:
        folder = socket_directory(cluster.directory)
        assert len(list(folder.iterdir())) == 3
        with socket.socket(socket.AF_UNIX) as idle:
            idle.connect(str(next(folder.iterdir())))
    assert not folder.exists()
