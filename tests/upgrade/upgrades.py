"""Upgrades a running cluster from an older commit to this one and rolls it back, while clients write.

`scripts/upgrade` runs this file. It has no `test_` prefix, so the normal test run does not collect it.
"""

import ast
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import attrs
import pytest
import redis
from hosts.machines import PORT, Host, wait_for_replicas, wait_for_voters
from planned.plans import SETTINGS
from planned.writer import Writer
from support.command_line import CommandLine
from support.single_node import single_node_cluster
from support.waiting import wait_until
from upgrade.programs import VenvCommandLine, builds_of_nodes

from pycluster.chaos.namespaces import Lan
from pycluster.chaos.workload import client_factory
from pycluster.supervisor import LocalCluster
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.diagnostics.versions import outdated_processes
from pycluster.supervisor.directory.node_settings import eviction_policy
from pycluster.supervisor.duties.backup_schedule import Schedule

NODES, REPLICAS = 4, 1
PASSWORD = "a password"
ROLLING_TIMEOUT_S = 600
CHECKOUT = Path(__file__).resolve().parents[2]


@pytest.mark.timeout(0)
@pytest.mark.parametrize("settings", ["default", "nosave", "always", "ack"])
def test_single_host_upgrade_and_rollback_lose_no_writes(before: Path, tmp_path: Path, settings: str) -> None:
    old, new, writer = start(before, tmp_path, *SETTINGS[settings])
    try:
        if outdated_processes(new.directory, new.config):
            pytest.skip("nodes of the old version cannot be upgraded online")
        with writer.running():
            for cli, build in ((new, CHECKOUT), (old, before), (new, CHECKOUT)):
                cli.succeed("restart", "--rolling", timeout_s=ROLLING_TIMEOUT_S)
                assert builds_of_nodes(new) == {build}
                assert_healthy(new, writer)
    finally:
        new.run("down")


@pytest.mark.timeout(0)
def test_incompatible_nodes_refuse_online_upgrade_and_keep_their_data(before: Path, tmp_path: Path) -> None:
    _old, new, writer = start(before, tmp_path)
    try:
        if not outdated_processes(new.directory, new.config):
            pytest.skip("nodes of the old version can be upgraded online")
        with writer.running():
            with writer.paused():
                new.kill_supervisor()
                for command in (("up", "--detach"), ("restart", "--rolling"), ("add-node",), ("doctor",)):
                    refused = new.run(*command)
                    assert "cannot be upgraded online" in refused.stderr + refused.stdout
                    assert refused.returncode != 0
                new.succeed("down")
                new.succeed("up", "--detach")
            assert_healthy(new, writer)
    finally:
        new.run("down")


@pytest.mark.timeout(0)
def test_individually_started_nodes_keep_their_data_and_users_through_an_upgrade(
    before: Path, tmp_path: Path
) -> None:
    port = find_free_port_range(4)
    old = (str(before / ".venv/bin/python"), "-m", "pycluster.supervisor")
    ada = ("--user", "ada", "on", ">secret", "~*", "+@all")

    def node(index: int, *, program: tuple[str, ...] = (), options: tuple[str, ...] = ()) -> Any:
        place: dict[str, Any] = {"bus_port": port + 2 + index, "password": PASSWORD}
        return single_node_cluster(tmp_path, port + index, **place, program=program, options=options)

    with ExitStack() as first, ExitStack() as second:
        primary = first.enter_context(node(0, program=old, options=ada))
        replica = second.enter_context(node(1, program=old, options=ada))
        replica.execute_command("CLUSTER", "MEET", "127.0.0.1", port, port + 2)
        primary.execute_command("CLUSTER", "ADDSLOTSRANGE", 0, 16_383)
        wait_until(lambda: len(replica.execute_command("CLUSTER NODES")) == 2, "both nodes in CLUSTER NODES")
        replica.execute_command("CLUSTER", "REPLICATE", primary.execute_command("CLUSTER", "MYID"))
        wait_until(lambda: is_replica_connected(replica), "the replication link")
        primary.set("key", "value")
        assert primary.wait(1, 10_000) == 1
        second.close()
        replica = second.enter_context(node(1))
        wait_until(lambda: is_replica_connected(replica), "the upgraded replica's link")
        first.close()
        first.enter_context(node(0))
        # Either node may be the primary now.
        both = [redis.Redis(port=port + index, password=PASSWORD) for index in range(2)]
        wait_until(lambda: any(map(is_replica_connected, both)), "a shard with a replica")
        for index in range(2):
            user = redis.Redis(port=port + index, username="ada", password="secret", decode_responses=True)
            assert user.execute_command("READONLY")
            assert user.acl_whoami() == "ada"
            assert user.dbsize() == 1


def is_replica_connected(node: Any) -> bool:
    """Return whether the node is a replica whose link to its primary is up."""
    return bool(node.info("replication").get("master_link_status") == "up")


def start(before: Path, folder: Path, *settings: str) -> tuple[VenvCommandLine, VenvCommandLine, Writer]:
    """Start a cluster of the old version. Return the old CLI, the new CLI and a writer."""
    old = VenvCommandLine(folder / "data", environment=before / ".venv")
    port = find_free_port_range(NODES)
    shape = ("--nodes", str(NODES), "--replicas", str(REPLICAS), "--port", str(port))
    old.succeed("up", "--detach", *shape, *settings)
    addresses = [("127.0.0.1", port + index) for index in range(NODES)]
    return old, attrs.evolve(old, environment=Path(sys.prefix)), Writer(client_factory(addresses), seed=1)


@pytest.mark.timeout(0)
@pytest.mark.parametrize("settings", ["default", "nosave", "ack"])
def test_rolling_upgrade_and_rollback_of_several_hosts_lose_no_writes(
    before: Path, lan: Lan, hosts: tuple[Host, ...], tmp_path: Path, settings: str
) -> None:
    installed = [tmp_path / f"installed-{number}" for number in range(len(hosts))]
    for place in installed:
        place.symlink_to(before / ".venv")
    hosts = tuple(
        host.with_cli(VenvCommandLine(host.cli.path, host.cli.command_prefix, place))
        for host, place in zip(hosts, installed, strict=True)
    )
    first, *others = hosts
    port = ("--redis-port", "6379") if settings == "default" else ()
    first.up("--nodes", "2", "--replicas", "0", *port, *SETTINGS[settings])
    for host in others:
        host.join(first, "--nodes", "2")
    wait_for_voters(first, 3)
    wait_for_replicas(first, 1 if port else 2)
    seeds = [(host.machine.address, PORT) for host in hosts]
    writer = Writer(client_factory(seeds, **first.cluster_options), seed=1)
    with lan.machines[-1].in_namespace(), writer.running():
        # Upgrade two of the three hosts first, because a cluster may run mixed versions for a long time.
        for changed, environment in ((installed[:2], CHECKOUT), (installed, CHECKOUT), (installed, before)):
            for place in changed:
                install(place, environment / ".venv")
            first.cli.succeed("restart", "--rolling", "--all-hosts", timeout_s=ROLLING_TIMEOUT_S)
            for host, place in zip(hosts, installed, strict=True):
                assert builds_of_nodes(host.cli) == {place.resolve().parent}
            assert_healthy(first.cli, writer)


@pytest.mark.timeout(0)
def test_cluster_wide_settings_reach_an_older_host_and_survive_a_rollback(
    before: Path, hosts: tuple[Host, ...], tmp_path: Path
) -> None:
    installed = [tmp_path / f"installed-{number}" for number in range(2)]
    for place in installed:
        place.symlink_to(before / ".venv")
    first, second = (
        host.with_cli(VenvCommandLine(host.cli.path, host.cli.command_prefix, place))
        for host, place in zip(hosts, installed, strict=False)
    )
    first.up("--nodes", "2", "--replicas", "0")
    second.join(first)
    wait_for_replicas(first, 1)
    change = ("config", "set", "hz", "20")
    install(installed[0], CHECKOUT / ".venv")
    first.cli.succeed("restart", "--rolling", timeout_s=ROLLING_TIMEOUT_S)
    first.cli.succeed(*change)
    assert second.node().config_get("hz") == {"hz": "20"}
    install(installed[0], before / ".venv")
    first.cli.succeed("restart", "--rolling", timeout_s=ROLLING_TIMEOUT_S)
    assert builds_of_nodes(first.cli) == {before.resolve()}
    assert first.node().config_get("hz") == {"hz": "20"}


@pytest.mark.timeout(0)
def test_hosts_share_one_description_through_an_upgrade_and_a_rollback(
    before: Path, hosts: tuple[Host, ...], tmp_path: Path
) -> None:
    installed = [tmp_path / f"installed-{number}" for number in range(2)]
    for place in installed:
        place.symlink_to(before / ".venv")
    first, second = both = [
        host.with_cli(VenvCommandLine(host.cli.path, host.cli.command_prefix, place))
        for host, place in zip(hosts, installed, strict=False)
    ]

    def switch(host: Host, place: Path, environment: Path) -> None:
        install(place, environment / ".venv")
        host.cli.succeed("restart", "--rolling", timeout_s=ROLLING_TIMEOUT_S)

    def described(host: Host) -> tuple[object, ...]:
        config, schedule = host.cli.config, Schedule.load(host.cli.path)
        ports = config.port_numbers("redis"), sorted(config.port_numbers("cache"))
        return *ports, eviction_policy(config, 6379), schedule.every_s, schedule.keep

    first.up("--nodes", "1", "--replicas", "0", "--redis-port", "6379", "--cache-port", "6380")
    second.join(first)
    wait_for_replicas(first, 1)
    first.connect(6379).set("job", "queued")
    # Only a host that has a backup directory stores the schedule.
    second.cli.succeed("up", "--backup-dir", str(tmp_path / "daily"))
    backups = ("--backup-dir", str(tmp_path / "hourly"), "--backup-every", "1h", "--backup-keep", "2")
    first.cli.succeed("up", *backups)

    switch(second, installed[1], CHECKOUT)
    second.cli.succeed("up", "--cache-port", "6381")
    wait_until(lambda: 6381 in first.cli.config.port_numbers("cache"), "the older host to open the port")

    switch(first, installed[0], CHECKOUT)
    wanted = ((6379,), [6380, 6381], "noeviction", 3_600, 2)
    wait_until(lambda: all(described(host) == wanted for host in both), "one description")
    wait_until(lambda: second.cli.run("status").returncode == 0, "a healthy cluster")

    switch(first, installed[0], before)
    wait_until(lambda: first.cli.run("status").returncode == 0, "a healthy cluster after the rollback")
    assert described(first) == wanted
    assert second.connect(6379).get("job") == "queued"


@pytest.mark.timeout(0)
def test_data_that_fits_only_when_compressed_survives_the_upgrade(
    before: Path, hosts: tuple[Host, ...], tmp_path: Path
) -> None:
    (installed := tmp_path / "installed").symlink_to(before / ".venv")
    first, second = both = [
        host.with_cli(VenvCommandLine(host.cli.path, host.cli.command_prefix, installed))
        for host in hosts[:2]
    ]
    first.up("--nodes", "1", "--replicas", "0", "--maxmemory", "8mb", "--maxmemory-policy", "allkeys-lru")
    second.join(first, "--nodes", "1")
    wait_for_replicas(first, 1)
    with first.node() as primary:
        primary.config_set("value-compression", "yes")
        for batch in range(40):
            primary.mset({f"{{a}}{batch}:{index}": f"value {index} " * 500 for index in range(100)})

    install(installed, CHECKOUT / ".venv")
    for host in both:
        host.cli.succeed("restart", "--rolling", timeout_s=ROLLING_TIMEOUT_S)
    for host in both:
        with host.node() as node:
            assert (node.dbsize(), node.info("memory")["value_compression"]) == (4_000, "yes")


@pytest.mark.parametrize("serializer", ["json", "msgpack", "pickle"])
def test_old_and_new_clients_share_keys_and_values(before: Path, serializer: str) -> None:
    with LocalCluster(nodes=1, replicas=0) as cluster:
        for writer, reader in ((before, CHECKOUT), (CHECKOUT, before)):
            for build, step in (
                (writer, "write"),
                (reader, "read"),
                (writer, "reload"),
                (reader, "invalidate"),
            ):
                worker = (build / ".venv/bin/python", "-c", "import worker", str(cluster.address[1]))
                subprocess.run([*worker, serializer, step], cwd=Path(__file__).parent, check=True)


@pytest.mark.parametrize(
    "script", sorted(CHECKOUT.glob("deploy/chart/files/*.py")), ids=lambda path: path.name
)
def test_chart_script_and_its_imports_load_in_the_previous_release(before: Path, script: Path) -> None:
    """`helm upgrade` replaces the scripts in running pods. Imports inside functions are checked too."""
    nodes = ast.walk(ast.parse(script.read_text()))
    imports = [ast.unparse(node) for node in nodes if isinstance(node, ast.Import | ast.ImportFrom)]
    program = "\n".join([*imports, f"import {script.stem}"])
    subprocess.run([before / ".venv/bin/python", "-B", "-c", program], cwd=script.parent, check=True)


def install(symlink: Path, environment: Path) -> None:
    """Point the symlink `symlink` at another environment. Running processes keep their version."""
    new = symlink.with_suffix(".new")
    new.symlink_to(environment)
    new.replace(symlink)


def assert_healthy(cli: CommandLine, writer: Writer) -> None:
    """Check that clients saw no errors and lost no writes, and that each slot has exactly one primary."""
    writer.wait_until_writable()
    wait_until(lambda: cli.run("status").returncode == 0, "a healthy cluster")
    with writer.paused():
        assert (writer.errors, writer.describe_losses()) == ([], "")
    status = cli.status()
    slots = [
        slot
        for node in (*status["nodes"], *status["elsewhere"])
        if node["role"] == "primary"
        for first, last in node["slots"]
        for slot in range(first, last + 1)
    ]
    assert sorted(slots) == list(range(16_384))


def test_revoked_password_stays_revoked_through_upgrades_and_a_rollback(before: Path, tmp_path: Path) -> None:
    old, new = (VenvCommandLine(tmp_path / "data", (), each / ".venv") for each in (before, CHECKOUT))
    shape = ("--nodes", "1", "--replicas", "0", "--port", str(find_free_port_range(1)))
    script = ("up", "--detach", *shape, "--requirepass", "revoked")
    old.succeed(*script)
    try:
        new.succeed("up", "--hz", "20")
        assert new.config.settings["hz"] == "20"
        assert "is already running" in new.run(*script).stderr
        for number, (running, starting) in enumerate([(old, new), (new, old), (old, new)]):
            running.succeed("up", "--requirepass", f"current {number}")
            running.succeed("down")
            assert "password  NOT changed" in starting.run(*script).stdout
            assert new.config.settings["requirepass"] == f"current {number}"
    finally:
        new.run("down")
