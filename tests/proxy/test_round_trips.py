"""The network costs of a port on a host without the primary, with TLS and a password.

With `-s`, the tests print the counts for docs/benchmarks.md.
"""

import os
import socket
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import attrs
import pytest
from differential.server import start_oracle
from proxy.clusters import HOST, connect
from proxy.lock_step import LockStepNetwork
from support.certificates import Authority
from support.command_line import CommandLine
from support.tcp_proxy import TcpProxy
from support.waiting import WAIT_TIMEOUT_S

from pycluster.node._engine import Proxy
from pycluster.node.proxy.spec import ProxyConfig, ProxyPort
from pycluster.supervisor.processes.proxy import proxy_config
from pycluster.supervisor.testing.local_cluster import LocalCluster

pytestmark = pytest.mark.extended

PASSWORD = "password-for-round-trips"
VALUE = b"v" * 100
TIME_WAIT = "06"


@attrs.frozen
class Servers:
    """Valkey and both kinds of port behind one network.

    Attributes:
        ports: The clients' port for each of `valkey`, `redis` and `cache`.
        link_ports: The ports to which the proxies connect.
    """

    network: LockStepNetwork
    authority: Authority
    ports: dict[str, int] = attrs.field(factory=dict)
    link_ports: list[int] = attrs.field(factory=list)

    def connect(self, name: str) -> Any:
        """Return a client that connects with its first command."""
        ca_file = str(self.authority.certificate)
        return connect(self.ports[name], password=PASSWORD, ssl=True, ssl_ca_certs=ca_file)


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    folder = tmp_path_factory.mktemp("round-trips")
    authority = Authority.make(folder / "ca")
    files = authority.issue("server")
    settings = {"requirepass": PASSWORD, "tls-auth-clients": "no", "cluster-node-timeout": "240000", **files}
    with ExitStack() as stack:
        # redis-py would load all public roots for each connection.
        stack.enter_context(pytest.MonkeyPatch.context()).setenv("SSL_CERT_FILE", os.devnull)
        local = LocalCluster(nodes=1, replicas=0, redis_port=0, cache_port=0, settings=settings)
        nodes = stack.enter_context(local).status().nodes
        valkey = start_oracle(folder)
        stack.callback(valkey.stop)
        with connect(valkey.port) as client:
            client.config_set("requirepass", PASSWORD)
        pids = [valkey.pid, *(node.pid for node in nodes if node.pid)]
        servers = Servers(stack.enter_context(closing(LockStepNetwork(pids))), authority)
        # This Valkey is built without TLS. A terminator on its side of the network adds no round trip.
        terminator = TcpProxy(
            (HOST, valkey.port), (Path(files["tls-cert-file"]), Path(files["tls-key-file"]))
        )
        servers.ports["valkey"] = servers.network.route_to(stack.enter_context(terminator).port)
        host_config = CommandLine(local.directory).directory.load_config()
        assert host_config is not None
        config = proxy_config(host_config)
        for port in config.ports:
            primary = next(node for node in nodes if bool(node.plain_port) == bool(port.plain_port))
            stack.enter_context(remote_proxy(servers, config, port, primary.port))
        yield servers


@contextmanager
def remote_proxy(servers: Servers, config: ProxyConfig, port: ProxyPort, node_port: int) -> Iterator[None]:
    """Run a proxy like that of `port`, which reaches its clients and its only node through the network."""
    with socket.create_server((HOST, 0)) as listener:
        listener.setblocking(False)
        servers.ports[port.purpose] = servers.network.route_to(listener.getsockname()[1])
        proxy = Proxy(
            port=port.port,
            sockets=[listener.fileno()],
            protocol="redis",
            purpose=port.purpose,
            database=0,
            is_sharded=not port.plain_port,
            splits_transactions=port.splits_transactions,
            timeout_ms=int(WAIT_TIMEOUT_S * 1_000),
            workers=1,
        )
    proxy.configure({**config.settings[port.plain_port], "tls-cluster": "yes"}, secret=config.secret)
    servers.link_ports.append(servers.network.route_to(node_port))
    with connect(node_port, password=PASSWORD) as node:
        route = {
            "shard": "shard",
            "run_id": node.info("server")["run_id"],
            "host": HOST,
            "ip": HOST,
            "port": servers.link_ports[-1],
            "unix_socket": "",
            "is_primary": True,
            "is_available": True,
            "slots": [] if port.plain_port else [(0, 16_383)],
        }
    proxy.set_nodes([route])
    proxy.start(None)
    try:
        yield
    finally:
        proxy.drain(0, None)


def count_pipeline(servers: Servers, name: str, commands: Sequence[str], expected: Sequence[object]) -> float:
    """Return the round trips of a pipeline on an established connection, and check its replies."""
    replies: list[object] = []
    with servers.connect(name) as client:
        servers.network.run(lambda: client.set("k", VALUE))
        pipeline = client.pipeline(transaction=False)
        for command in commands:
            pipeline.execute_command(*command.split())
        count = servers.network.run(lambda: replies.extend(pipeline.execute()))
    assert replies == expected
    return count


@pytest.mark.parametrize(
    ("commands", "replies", "redis_limit", "cache_limit"),
    [
        pytest.param(["GET k"], [VALUE], 2, 2, id="get"),
        pytest.param(["SET k v", "PUBLISH c m"] * 50, [True, 0] * 50, 3, 52, id="set-publish"),
        # These two may open a shared link at the Redis port, which takes two round trips.
        pytest.param(["GET k"] * 5_000, [VALUE] * 5_000, 8, 8, id="5000-gets"),
        pytest.param(["GET k", "EXPIRE k 900"] * 50, [VALUE, True] * 50, 5, 5, id="get-expire"),
        pytest.param(["GETEX k EX 900"] * 50, [VALUE] * 50, 2, 2, id="getex"),
    ],
)
def test_pipeline_stays_within_its_round_trips(
    servers: Servers, commands: list[str], replies: list[object], redis_limit: int, cache_limit: int
) -> None:
    counts = {name: count_pipeline(servers, name, commands, replies) for name in servers.ports}
    print(f"\n{' and '.join(dict.fromkeys(commands))}, {len(commands)} in total: {counts}")
    assert 2 <= counts["redis"] <= redis_limit
    assert 2 <= counts["cache"] <= cache_limit


def test_connecting_and_reading_takes_at_most_ten_round_trips(servers: Servers) -> None:
    counts = {}
    for name in servers.ports:
        with servers.connect(name) as client:
            counts[name] = servers.network.run(partial(client.get, "k"))
        servers.network.run(lambda: None)
    print(f"\nconnect and GET: {counts}")
    assert counts["redis"] <= 10


@pytest.mark.parametrize(("name", "command"), [("redis", "GET k"), ("redis", "QUIT"), ("cache", "WATCH k")])
def test_short_connection_leaves_no_link_in_time_wait(servers: Servers, name: str, command: str) -> None:
    def link_states() -> dict[str, str]:
        rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
        return {row[1]: row[3] for row in rows if int(row[2][-4:], 16) in servers.link_ports}

    def visit() -> None:
        with servers.connect(name) as client:
            client.execute_command(*command.split())

    # The idle timeout may close the shared links of earlier tests at any moment.
    earlier = link_states()
    servers.network.run(visit)
    assert TIME_WAIT not in [state for link, state in link_states().items() if link not in earlier]
