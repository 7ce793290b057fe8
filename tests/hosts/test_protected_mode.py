"""Without a password, no port serves another machine, or another system user if certificates are required."""

import json
import os
import socket
import ssl
from pathlib import Path

import attrs
import pytest
from hosts.machines import BUS_PORT, PORT, Host, wait_for_replicas
from hosts.outsiders import NEEDS_LOGIN, NOBODY, REFUSED, SERVED, Visitor, client_ports, listening_ports
from hosts.pods import make_pods, start, stop
from support.advice import advised_commands
from support.certificates import Authority
from support.chart import render
from support.waiting import wait_until

from pycluster.chaos.container import ENTRY_POINT
from pycluster.chaos.namespaces import Lan
from pycluster.client import AuthenticationError, Cluster, NoNodeReachableError
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.open_users import PROTECTED_DEFAULT_MARK
from pycluster.supervisor.directory.layout import ClusterDirectory

pytestmark = pytest.mark.without("tls", "password", "user", reason="the tests show the defaults")

REDIS_PORT, CACHE_PORT, PLAIN_PORT, CONSOLE_PORT = 6379, 6380, 6381, 8080
HTTP_PORTS = ("--metrics-port", "9121", "--console-port", f"0.0.0.0:{CONSOLE_PORT}")
EVERY_PORT = (
    *("--redis-port", str(REDIS_PORT), "--cache-port", str(CACHE_PORT), "--plain-port", str(PLAIN_PORT)),
    *("--memcached-port", "11211", "--memcached-port", "11212=cluster", *HTTP_PORTS),
)
USERS = ("--user", "ada on >secret ~* &* +@all", "--user", "guest on nopass ~* &* +@all")


def create(host: Host, *options: str) -> None:
    """Create a cluster that has none of the fixture's options."""
    location = ("--bind", host.machine.address, "--port", str(PORT), "--bus-port", str(BUS_PORT))
    host.cli.succeed("up", "--detach", *location, "--nodes", "1", "--replicas", "0", *options)


def expect_only_passwords(visitor: Visitor, config: ClusterConfig, directory: Path | None = None) -> None:
    """Check that only a login with a real password gets in. The cluster must have `USERS`."""
    for login in (None, ("default", "anything"), ("guest", "anything"), ("ada", "wrong")):
        found = attrs.evolve(visitor, login=login).outcomes(config, directory)
        # HTTP reports a wrong password as such.
        allowed = {REFUSED, NEEDS_LOGIN} if login == ("ada", "wrong") else {REFUSED}
        assert set(found.values()) <= allowed, (login, found)
    attrs.evolve(visitor, login=("ada", "secret")).expect(SERVED, config, directory)


def expect_denied(*links: socket.socket) -> None:
    """Check that protected mode refuses the next command on each connection."""
    for link in links:
        link.sendall(b"PING\r\n")
        assert link.recv(1_024).startswith(b"-DENIED")


def wait_until_served(visitor: Visitor, config: ClusterConfig) -> None:
    """Wait until a changed setting has reached every process."""
    wait_until(lambda: set(visitor.outcomes(config).values()) == {SERVED}, "every port to serve")


def test_every_port_refuses_another_machine_until_protected_mode_is_off(hosts: tuple[Host, ...]) -> None:
    host, outside = hosts[0], hosts[0].setup.client_machine
    create(host, *EVERY_PORT, *USERS)
    config, address = host.cli.config, host.machine.address
    wait_until_served(Visitor(host.machine, address, NOBODY), config)
    assert listening_ports(host.machine) == {*client_ports(config), BUS_PORT}
    stranger = Visitor(outside, address)
    expect_only_passwords(stranger, config)
    assert host.fetch(config.metrics_port, "/ready") == (200, "ready\n")
    for port in (PORT, REDIS_PORT, CACHE_PORT):
        with outside.in_namespace(), pytest.raises(NoNodeReachableError, match="--protected-mode") as caught:
            Cluster(address, port).get("key")
        assert [type(cause) for _, cause in caught.value.causes] == [AuthenticationError]

    # A connection pool keeps the connections that were refused.
    with stranger.connect(PORT) as to_node, stranger.connect(REDIS_PORT) as to_proxy:
        expect_denied(to_node, to_proxy)
        host.cli.succeed("config", "set", "protected-mode", "no")
        wait_until_served(stranger, config)
        to_node.sendall(b"PING\r\n")
        assert to_node.recv(1_024) == b"+PONG\r\n"
        expect_denied(to_proxy)
        assert to_proxy.recv(1_024) == b""


@pytest.mark.gate_cases("default")
@pytest.mark.parametrize("mode", ["default", "770"])
def test_required_certificates_also_apply_to_other_system_users(
    hosts: tuple[Host, ...], tmp_path: Path, mode: str
) -> None:
    host, address = hosts[0], hosts[0].machine.address
    files = Authority.make(tmp_path / "ca").issue("host", hosts=f"IP:{address}")
    options = [word for name, path in files.items() for word in (f"--{name}", path)]
    if mode != "default":
        options += ["--unixsocketperm", mode, "--unixsocketgroup", str(os.getegid())]
    create(host, *EVERY_PORT, *USERS, *options)
    config, owner = host.cli.config, Visitor(host.machine, address)
    wait_until_served(owner, config)
    owner.expect(SERVED, config, host.cli.path)
    host.cli.succeed("cli", "set", "key", "value")

    # The other user keeps this process's group.
    other = attrs.evolve(owner, uid=NOBODY)
    expect_only_passwords(other, config)
    if mode == "default":
        expect_only_passwords(other, config, host.cli.path)
    else:
        other.expect(SERVED, config, host.cli.path)
    context = ssl.create_default_context(cafile=files["tls-ca-cert-file"])
    context.load_cert_chain(files["tls-cert-file"], files["tls-key-file"])
    for visitor in (other, Visitor(host.setup.client_machine, address)):
        attrs.evolve(visitor, context=context).expect(SERVED, config)


@pytest.mark.extended
def test_certificate_of_an_unknown_user_does_not_become_the_default_user(
    hosts: tuple[Host, ...], tmp_path: Path
) -> None:
    host, address = hosts[0], hosts[0].machine.address
    authority = Authority.make(tmp_path / "ca")
    files = authority.issue("host", hosts=f"IP:{address}")
    options = [word for name, path in files.items() for word in (f"--{name}", path)]
    create(host, "--redis-port", str(REDIS_PORT), *USERS, *options, "--tls-auth-clients-user", "CN")
    for name, outcome in (("guest", SERVED), ("deleted", REFUSED)):
        own, context = authority.issue(name), ssl.create_default_context(cafile=authority.certificate)
        context.load_cert_chain(own["tls-cert-file"], own["tls-key-file"])
        Visitor(host.setup.client_machine, address, context=context).expect(outcome, host.cli.config)


@pytest.mark.extended
@pytest.mark.parametrize("tls", [(), ("--tls", "--tls-required", "no")], ids=["plaintext", "tls"])
def test_hosts_work_together_and_forward_no_stranger(
    hosts: tuple[Host, ...], tmp_path: Path, tls: tuple[str, ...]
) -> None:
    first, second, _ = hosts
    create(first, *EVERY_PORT, *USERS, *tls)
    second.join(first, "--nodes", "5", "--primaries", "1", *HTTP_PORTS)
    wait_until(lambda: sum(bool(each.in_sync_set) for each in first.cluster_map.shards) == 4, "the replicas")
    # All primaries with data are on the first host, so the second host's relay and proxy forward to it.
    config, address = second.cli.config, second.machine.address
    wait_until_served(Visitor(second.machine, address), config)
    stranger = Visitor(second.setup.client_machine, address)
    expect_only_passwords(stranger, config)
    if tls:
        context = ssl.create_default_context(cafile=second.cli.path / "tls/ca.crt")
        context.check_hostname = False
        expect_only_passwords(attrs.evolve(stranger, context=context), config)

    second.cli.succeed("cli", "set", "key", "value")
    status, page = second.fetch(CONSOLE_PORT, "/usage", is_local=True)
    assert status == 200
    assert "key" in json.dumps([each["patterns"] for each in json.loads(page)])
    second.cli.succeed("rebalance", "--yes")
    assert sum(bool(each.slots) and not each.plain_port for each in second.cluster_map.shards) == 2
    second.cli.succeed("backup", str(tmp_path / "backup"))
    # The proxy passes its connections to its successor, and the primaries move to the second host.
    with stranger.connect(REDIS_PORT) as to_redis_port, stranger.connect(CACHE_PORT) as to_cache_port:
        expect_denied(to_redis_port, to_cache_port)
        second.cli.succeed("restart", "--rolling", "--all-hosts", timeout_s=300)
        expect_denied(to_redis_port, to_cache_port)
    assert second.cli.succeed("cli", "get", "key").strip() == "value"
    expect_only_passwords(stranger, second.cli.config)
    second.cli.wait_until_healthy()


@pytest.mark.extended("test_open_cluster_keeps_its_clients_by_an_explicit_setting")
def test_earlier_open_cluster_stays_open_until_the_advised_command(hosts: tuple[Host, ...]) -> None:
    first, second, _ = hosts
    create(first, "--redis-port", str(REDIS_PORT))
    first.stop()
    config = first.cli.config
    unmarked = tuple(name for name in config.defaulted if name != PROTECTED_DEFAULT_MARK)
    first.directory.write_config(attrs.evolve(config, defaulted=unmarked))
    first.cli.succeed("up", "--detach")
    second.join(first)
    wait_for_replicas(first, 1)
    strangers = {each: Visitor(each.setup.client_machine, each.machine.address) for each in (first, second)}
    for host, stranger in strangers.items():
        assert host.cli.config.given["protected-mode"] == "no"
        stranger.expect(SERVED, host.cli.config)
    command = advised_commands(second.cli, "protected mode is off", source="status")[0]
    assert command in second.cli.run("doctor").stderr
    second.cli.shell(command)
    wait_until(
        lambda: all(
            {*each.outcomes(host.cli.config).values()} == {REFUSED} for host, each in strangers.items()
        ),
        "both hosts to refuse strangers",
    )
    assert "protected mode is off" not in first.cli.succeed("status")


@pytest.mark.extended("test_every_port_refuses_another_machine_until_protected_mode_is_off")
def test_entry_point_of_the_image_refuses_another_machine(
    hosts: tuple[Host, ...], tmp_path_factory: pytest.TempPathFactory
) -> None:
    host, folder = hosts[0], tmp_path_factory.mktemp("volume")
    arguments = ENTRY_POINT[ENTRY_POINT.index("up") :]
    cli = attrs.evolve(host.cli, path=folder / "data")
    done = cli.run(*arguments, "--detach", "--nodes", "1", "--replicas", "0", *EVERY_PORT)
    assert "protected mode refuses clients from other machines" in done.stderr
    wait_until_served(Visitor(host.machine, "127.0.0.1", NOBODY), cli.config)
    assert listening_ports(host.machine) == {*client_ports(cli.config)}
    Visitor(host.setup.client_machine, host.machine.address).expect(REFUSED, cli.config)


@pytest.mark.extended
@pytest.mark.usefixtures("hosts")
@pytest.mark.parametrize(("auth", "outcome"), [("true", NEEDS_LOGIN), ("false", SERVED)])
def test_chart_needs_a_login_at_every_port_unless_auth_is_disabled(
    lan: Lan, tmp_path_factory: pytest.TempPathFactory, auth: str, outcome: str
) -> None:
    ports = "cluster.enabled=true,cluster.shards=1,cachePort.enabled=true,memcachedPort.enabled=true"
    objects = render("--set", f"replicas=1,auth.enabled={auth},{ports}")
    [pod] = make_pods(objects, tmp_path_factory.mktemp("pods"), lan.machines)
    processes = start([pod])
    config = ClusterDirectory(Path(pod.environment["DIRECTORY"])).load_config()
    assert config is not None
    assert listening_ports(pod.machine) == {*client_ports(config), config.bus_port}
    for machine in (lan.machines[-1], pod.machine):
        Visitor(machine, pod.machine.address, NOBODY).expect(outcome, config)
    stop(*processes)
