"""Cluster hosts, each on a separate simulated machine."""

import base64
import signal
import socket
import ssl
import subprocess
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import attrs
import pytest
import redis
from hosts.checklist import Setup, client_context, connection_class
from support.command_line import CommandLine, pycluster
from support.retries import NO_RETRY
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.chaos import hosts as chaos_hosts
from pycluster.chaos.namespaces import Lan, Machine, routing_rules
from pycluster.cluster.map.placement_changes import is_placement_pending

PORT, BUS_PORT = chaos_hosts.PORT, chaos_hosts.BUS_PORT


class Host(chaos_hosts.Host):
    """Adds a test's CLI and clients to the host of the chaos matrix and the benchmarks."""

    def __init__(self, machine: Machine, path: Path, setup: Setup) -> None:
        super().__init__(machine, path)
        self.setup = setup
        self.cli = CommandLine(path, tuple(machine.command_prefix))

    up = chaos_hosts.Host.start

    def _launch(self, *options: str) -> None:
        """Detach the supervisor, so that a test can replace it. A new cluster gets the options of `setup`."""
        is_new = "--join" not in options and self.directory.load_config() is None
        self.cli.succeed("up", "--detach", *options, *(self.setup.missing_options(options) if is_new else ()))

    def stop(self) -> None:
        """Run `down`."""
        self.cli.succeed("down")

    def with_cli(self, cli: CommandLine) -> Host:
        """Return a host on the same machine with another installation or directory."""
        host = Host(self.machine, cli.path, self.setup)
        host.cli = cli
        return host

    def power_cut(self) -> None:
        """Kill all processes, and boot with a new boot clock, new process IDs and an empty `/tmp`.

        This replaces `cli`. The pid records of the new boot are valid only for commands that `cli` runs.
        """
        super().power_cut()
        self.cli = attrs.evolve(self.cli, command_prefix=self.command_prefix)

    def preload(self, library: Path) -> None:
        """Load a shared library into the host's new processes, including those of `cli`."""
        super().preload(library)
        self.cli = attrs.evolve(
            self.cli, command_prefix=(*self.cli.command_prefix, "env", f"LD_PRELOAD={library}")
        )

    @property
    def folder(self) -> Path:
        """The working directory of `cli.shell`."""
        return self.cli.path.parent

    def tls_context(self, port: int = PORT) -> ssl.SSLContext | None:
        """Return the context for the clients of a port, or None in a test without TLS."""
        if not self.setup.has_tls:
            return None
        config = self.cli.config
        is_relayed = port in (*config.port_numbers("plain"), *config.port_numbers("memcached"))
        return client_context(config.settings, is_generated=config.makes_certificates, is_relayed=is_relayed)

    @property
    def cluster_options(self) -> dict[str, Any]:
        """An application's arguments for `Cluster`."""
        return self.setup.login() | {"ssl_context": self.tls_context()}

    @property
    def redis_options(self) -> dict[str, Any]:
        """An application's arguments for redis-py, if the certificates are generated."""
        return self.setup.login() | {"ssl": True, "ssl_ca_certs": str(self.cli.path / "tls/ca.crt")}

    def client(self, port: int, *, is_admin: bool = False, is_local: bool = False, **options: Any) -> Any:
        """Return a redis-py client that connects on demand and does not retry.

        Args:
            port: A port of this host.
            is_admin: Whether to log in as the default user, instead of as the application.
            is_local: Whether to connect in plaintext from this host, which works even if it is isolated.
            options: Further arguments for redis-py.
        """
        defaults = {"socket_timeout": WAIT_TIMEOUT_S, "retry": NO_RETRY}
        return self._client(port, defaults | options, is_admin=is_admin, is_local=is_local)

    def connect(self, port: int, *, is_admin: bool = False, is_local: bool = False, **options: Any) -> Any:
        """Return a connected `client` that decodes replies and has redis-py's default retries."""
        defaults = {"socket_timeout": 5, "decode_responses": True}
        client = self._client(port, defaults | options, is_admin=is_admin, is_local=is_local)
        client.ping()
        return client

    def _client(self, port: int, options: dict[str, Any], *, is_admin: bool, is_local: bool) -> Any:
        client = redis.Redis(self.machine.address, port, **self.setup.login(is_admin=is_admin) | options)
        origin = (self.machine, None) if is_local else (self.setup.client_machine, self.tls_context(port))
        client.connection_pool.connection_class = connection_class(*origin)
        return client

    def open_socket(self, port: int, *, is_local: bool = False) -> socket.socket:
        """Connect from the client machine or from this host, without a login."""
        address, context = self.machine.address, self.tls_context(port)
        with (self.machine if is_local else self.setup.client_machine).in_namespace():
            plain = socket.create_connection((address, port), WAIT_TIMEOUT_S)
        return context.wrap_socket(plain, server_hostname=address) if context else plain

    def fetch(self, port: int, path: str, login: str = "", *, is_local: bool = False) -> tuple[int, str]:
        """Return the status and body of a GET. `login` is `USER:PASSWORD`.

        Only a local request gets the reasons from `/ready`.
        """
        headers = {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"} if login else {}
        with closing(HTTPConnection(self.machine.address, port)) as connection:
            connection.sock = self.open_socket(port, is_local=is_local)
            connection.request("GET", path, headers=headers)
            reply = connection.getresponse()
            return reply.status, reply.read().decode()

    def node(self, index: int = 0) -> Any:
        """Return an administrator's client for one of the host's nodes, connected from the same machine."""
        return self.connect(PORT + index, is_admin=True, is_local=True)

    def set(self, key: str, value: str, *, is_local: bool = False) -> str:
        """Set a key on this host's node that serves it. Return "" on success, or else the nodes' errors."""
        return self._try_nodes(lambda node: node.set(key, value), is_local=is_local)[1]

    def set_once_writable(self, key: str, value: str) -> None:
        """Set a key. On a busy machine, even a healthy host can briefly lack its lease or time out an ack."""
        wait_until(lambda: self.set(key, value) == "", f"the write of {key}")

    def get(self, key: str) -> str | None:
        """Read a key from this host, from a replica if necessary."""
        value, error = self._try_nodes(lambda node: node.readonly() and node.get(key))
        assert not error, error
        return None if value is None else str(value)

    def _try_nodes(self, request: Callable[[Any], Any], *, is_local: bool = False) -> tuple[Any, str]:
        """Try the nodes of one keyspace: the sharded one, or a port's if the host has no sharded node."""
        config, errors = self.cli.config, []
        for plan in config.sharded_nodes or config.nodes:
            try:
                with self.connect(plan.port, is_local=is_local) as node:
                    return request(node), ""
            except (redis.ResponseError, redis.ConnectionError) as exc:
                # The key belongs to another node, or this node is restarting.
                errors.append(str(exc))
        return None, "; ".join(errors)


def lan_or_skip(count: int) -> Lan:
    """Return a network of `count` machines, or skip the test if this process may not create one."""
    try:
        return Lan(count)
    except OSError as exc:
        pytest.skip(f"network namespaces are not permitted here ({exc})")


@contextmanager
def running_witness(host: Host, other: Host) -> Iterator[subprocess.Popen[bytes]]:
    """Run `host` in the foreground as a witness in the cluster of `other`, until the block exits."""
    join = ("--join", f"{other.machine.address}:{BUS_PORT}", "--secret-file", str(other.cli.path / "secret"))
    location_args = ("--dir", str(host.cli.path), "--bind", host.machine.address)
    with subprocess.Popen(
        [*host.cli.command_prefix, *pycluster(), "witness", *location_args, *join]
    ) as process:
        try:
            yield process
        finally:
            process.send_signal(signal.SIGTERM)


def blocked_replication(clients: Iterable[Host], server: Host) -> AbstractContextManager[None]:
    """Drop the packets from `clients` to the node ports of `server`; the buses stay connected."""
    rule = f"to {server.machine.address} ipproto tcp dport {PORT}-{PORT + 99} blackhole"
    return routing_rules([client.machine for client in clients], rule)


def connect(address: str, port: int, **options: Any) -> Any:
    """Return a client that is connected to one node."""
    client = redis.Redis(address, port, decode_responses=True, socket_timeout=5, **options)
    client.ping()
    return client


def primary_host(hosts: Sequence[Host], plain_port: int = 0, observer: Host | None = None) -> Host:
    """Return the host of a one-shard keyspace's primary, in the map of `observer` or of the first host."""
    cluster_map = (observer or hosts[0]).cluster_map
    [shard] = [each for each in cluster_map.shards if each.plain_port == plain_port]
    host_id = cluster_map.members_by_id[shard.primary_id].host_id
    return next(host for host in hosts if host.host_id == host_id)


def wait_for_voters(host: Host, count: int) -> None:
    """Wait until the cluster has `count` voters."""
    wait_until(lambda: len(host.cluster_map.previous_voters) == count, f"{count} voters")


def wait_for_replicas(host: Host, count: int) -> None:
    """Wait until each shard has a primary and at least `count` in-sync replicas."""
    wait_until(
        lambda: all(
            shard.primary_run_id and len(shard.in_sync_set) >= count for shard in host.cluster_map.shards
        ),
        f"{count} in-sync replicas of each shard",
    )


def wait_for_placement(*hosts: Host) -> None:
    """Wait until all `hosts` have the same cluster map, in which no placement plan is pending."""

    def is_complete() -> bool:
        maps = [host.cluster_map for host in hosts]
        return len({each.version for each in maps}) == 1 and not is_placement_pending(maps[0])

    def has_advanced(version: int) -> bool:
        return is_complete() or hosts[0].cluster_map.version > version

    # A plan has many steps, so the timeout applies to each.
    while not is_complete():
        try:
            wait_until(partial(has_advanced, hosts[0].cluster_map.version), "the plan's next step")
        except AssertionError as exc:
            exc.add_note(hosts[0].cli.run("status").stdout)
            raise
