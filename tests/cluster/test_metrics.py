"""The `/metrics` endpoint, as read by Prometheus and by browsers."""

import base64
import http.client
import re
import shutil
import signal
import socket
import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest
import redis
from prometheus_client.parser import text_string_to_metric_families
from support.certificates import Authority
from support.cluster_state import wait_in_sync
from support.command_line import CommandLine
from support.next_version import make_next_version
from support.waiting import attempts_until_timeout, wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.directory import adoption

EXPORTER_SERIES = Path(__file__).parents[1] / "data" / "redis_exporter.txt"
"""The series, with label names, that redis_exporter 1.99 exports for Valkey 9.1 in cluster mode."""
SKIPPED_PREFIXES = ("redis_module_", "redis_scripting_engine")
UNSUPPORTED_SERIES = {
    # Nodes have no such connections to each other.
    *(f"redis_cluster_stats_{kind}bytes_received" for kind in ("", "module_", "pubsub_")),
    *(f"redis_cluster_stats_{kind}bytes_sent" for kind in ("", "module_", "pubsub_")),
    "redis_tls_certificate_info",
}
VALKEY_ONLY_LABELS = {"valkey_release_stage"}
"""A Valkey-only label of `redis_instance_info`."""


@pytest.fixture(scope="module")
def cli(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CommandLine]:
    """A primary and its replica, with the metrics endpoint on the next port."""
    with CommandLine(tmp_path_factory.mktemp("metrics") / "data") as cli:
        port = find_free_port_range(3)
        args = ("--port", str(port), "--metrics-port", str(port + 2), "--appendonly", "yes")
        cli.succeed("up", "--detach", "--nodes", "2", *args)
        wait_until(lambda: is_served(port + 2), "the metrics server's startup")
        wait_in_sync(cli.path)
        yield cli


def get(
    cli: CommandLine, path: str = "/metrics", login: str = "", host: str = "localhost"
) -> tuple[int, str]:
    connection = http.client.HTTPConnection("127.0.0.1", cli.config.metrics_port, timeout=20)
    encoded = base64.b64encode(login.encode()).decode()
    authorization = {"Authorization": f"Basic {encoded}"} if login else {}
    connection.request("GET", path, headers={"Host": host, **authorization})
    response = connection.getresponse()
    return response.status, response.read().decode()


def samples(text: str) -> dict[str, dict[tuple[tuple[str, str], ...], float]]:
    """Parse the exposition format into values by metric name and labels."""
    found: dict[str, dict[tuple[tuple[str, str], ...], float]] = {}
    for family in text_string_to_metric_families(text):
        for each in family.samples:
            labels = tuple(sorted(each.labels.items()))
            series = found.setdefault(each.name, {})
            assert labels not in series, f"{each.name} {labels} is duplicated"
            series[labels] = each.value
    return found


def test_unknown_host_name_needs_a_real_password_in_protected_mode(cli: CommandLine) -> None:
    name = "rebound.example:9121"
    assert [get(cli, login=login, host=name)[0] for login in ("", "default:any")] == [421, 421]
    wait_until(lambda: get(cli, "/ready", host=name)[0] == 200, "the host's readiness")
    cli.succeed("acl", "set", "prometheus", "on", ">secret", "+info")
    assert get(cli, login="prometheus:secret", host=name)[0] == 200
    cli.succeed("acl", "delete", "prometheus")
    cli.succeed("config", "set", "protected-mode", "no")
    assert get(cli, host=name)[0] == 200
    cli.succeed("config", "unset", "protected-mode")


def test_redis_exporter_series_are_exported(cli: CommandLine) -> None:
    with redis.Redis(port=cli.config.port) as client:
        client.set("key", 1, ex=100)
        with pytest.raises(redis.ResponseError):
            client.lpush("key", 1)
        client.config_set("slowlog-log-slower-than", 0)
        client.get("key")
        client.config_set("slowlog-log-slower-than", 10_000)
    # The page of the previous test's scrape is cached briefly.
    for _ in attempts_until_timeout("a scrape that includes the error"):
        status, text = get(cli)
        if 'err="WRONGTYPE"' in text:
            break
    assert status == 200
    exported = {series_of(each) for each in text.splitlines() if each.startswith("redis_")}
    recorded = EXPORTER_SERIES.read_text().splitlines()
    expected = [series_of(each) for each in recorded if not each.startswith(SKIPPED_PREFIXES)]
    missing = {
        name
        for name, labels in expected
        if not any(name == other and labels - VALKEY_ONLY_LABELS <= others for other, others in exported)
    }
    assert missing == UNSUPPORTED_SERIES
    assert len(missing) <= 0.05 * len(expected)


def series_of(sample: str) -> tuple[str, frozenset[str]]:
    """Return a sample's metric name and label names."""
    name, _, rest = sample.partition("{")
    return name.split()[0], frozenset(re.findall(r'(?:^|,)(\w+)="', rest))


def test_cluster_level_metrics_are_exported(cli: CommandLine) -> None:
    # A scrape omits the metrics of a bus that replies late.
    for _ in attempts_until_timeout("a scrape with the bus's reply"):
        found = samples(get(cli)[1])
        if list(found["pycluster_bus_up"].values()) == [1]:
            break
    primary, replica = (f"127.0.0.1:{plan.port}" for plan in cli.config.nodes)
    assert found["redis_up"] == {(("instance", primary),): 1, (("instance", replica),): 1}
    assert found["pycluster_slots"] == {(("instance", primary),): 16384, (("instance", replica),): 0}
    assert list(found["pycluster_replica_lag_bytes"]) == [(("instance", primary), ("replica", replica))]
    roles = {dict(labels)["instance"]: dict(labels)["role"] for labels in found["pycluster_node_info"]}
    assert roles == {primary: "primary", replica: "replica"}
    assert list(found["pycluster_host_up"].values()) == list(found["pycluster_has_quorum"].values()) == [1]
    assert list(found["pycluster_supervisor_up"].values()) == [1]


def test_promtool_accepts_the_output(cli: CommandLine) -> None:
    promtool = shutil.which("promtool")
    if promtool is None:
        pytest.skip("promtool is missing (Debian: apt install prometheus)")
    done = subprocess.run([promtool, "check", "metrics"], input=get(cli)[1], text=True, capture_output=True)
    # Status 3 is for lint warnings about metric names, which are those of redis_exporter.
    assert done.returncode in (0, 3), done.stderr
    assert "error while linting" not in done.stderr


def test_metrics_require_permission_to_run_info(cli: CommandLine) -> None:
    clients = [redis.Redis(port=plan.port) for plan in cli.config.nodes]
    for client in clients:
        client.execute_command("ACL", "SETUSER", "prometheus", "on", ">secret", "+info")
        client.execute_command("ACL", "SETUSER", "app", "on", ">secret", "+get")
        client.execute_command("ACL", "SETUSER", "default", "-info")
    try:
        assert get(cli)[0] == 401
        assert get(cli, login="app:secret")[0] == 401
        assert get(cli, login="prometheus:wrong")[0] == 401
        assert get(cli, login="prometheus:secret")[0] == 200
    finally:
        for client in clients:
            client.execute_command("ACL", "SETUSER", "default", "+@all")
            client.close()


def test_ready_endpoint_needs_no_authentication(cli: CommandLine) -> None:
    with redis.Redis(port=cli.config.port) as client:
        client.config_set("requirepass", "secret")
        try:
            wait_until(lambda: get(cli, "/ready") == (200, "ready\n"), "readiness")
        finally:
            client.config_set("requirepass", "")


def test_error_names_with_line_separators_are_escaped(cli: CommandLine) -> None:
    name = "a\x0c\u2028b"
    with redis.Redis(port=cli.config.port) as client, pytest.raises(redis.ResponseError):
        client.eval("return redis.error_reply(ARGV[1])", 0, f"{name} x")
    # INFO escapes both line separators, and the exposition format escapes the backslashes.
    wait_until(lambda: r'err="a\\x0c\\u2028b"} 1' in get(cli)[1], "the error's metric")
    wait_until(lambda: get(cli, "/ready") == (200, "ready\n"), "readiness")


@pytest.mark.extended
def test_processes_show_their_role_and_port_in_ps(command_line: CommandLine) -> None:
    port = find_free_port_range(4)
    ports = ("--port", port, "--bus-port", port + 1, "--proxy-port", port + 2, "--metrics-port", port + 3)
    # A prefix makes the command run in an interpreter of its own, which has a real command line.
    fresh = CommandLine(command_line.path, command_prefix=("env",))
    fresh.succeed("up", "--detach", "--nodes", "1", "--replicas", "0", *map(str, ports))
    roles = ("fork server", f"node {port}", f"bus {port + 1}", f"proxy {port + 2}", f"metrics {port + 3}")

    def titles() -> set[str]:
        processes = psutil.Process(command_line.supervisor.pid).children(recursive=True)
        return {" ".join(each.as_dict(["cmdline"])["cmdline"] or ()).strip() for each in processes}

    wait_until(lambda: titles() >= {f"pycluster: {role}" for role in roles}, "the process titles")


@pytest.mark.extended("test_fingerprint_changes_when_a_loaded_file_is_replaced in test_loaded_code.py")
def test_metrics_process_starts_after_an_in_place_upgrade(command_line: CommandLine, tmp_path: Path) -> None:
    installed = tmp_path / "installed"
    make_next_version(installed)
    cli = CommandLine(command_line.path, command_prefix=("env", f"PYTHONPATH={installed}"))
    port = find_free_port_range(2)
    cli.succeed("up", "--detach", "--nodes", "1", "--replicas", "0", "--port", str(port))
    # The new metrics module needs a name that the fork server's loaded version of `clock` lacks.
    with (installed / "pycluster/runtime/clock.py").open("a") as clock:
        clock.write("NEW_NAME = 1\n")
    with (installed / "pycluster/supervisor/metrics/exposition.py").open("a") as exposition:
        exposition.write("from pycluster.runtime.clock import NEW_NAME\n")
    cli.succeed("up", "--metrics-port", str(port + 1))
    wait_until(lambda: is_served(port + 1), "the metrics server's startup")
    assert get(cli)[0] == 200
    assert adoption.lock_holder(cli.directory.metrics_pid_file) is not None


def test_killed_metrics_process_is_restarted(cli: CommandLine) -> None:
    before = adoption.lock_holder(cli.directory.metrics_pid_file)
    assert before is not None
    before.send_signal(signal.SIGKILL)

    def is_replaced() -> bool:
        try:
            return (
                adoption.lock_holder(cli.directory.metrics_pid_file) not in (None, before) and get(cli)[0] > 0
            )
        except OSError:
            return False

    wait_until(is_replaced, "the metrics server's restart")


def test_stalled_and_malformed_requests_do_not_block_other_clients(cli: CommandLine) -> None:
    address = ("127.0.0.1", cli.config.metrics_port)
    stalled = [socket.create_connection(address) for _ in range(40)]
    for each in stalled:
        each.sendall(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n")
    with socket.create_connection(address, timeout=20) as malformed:
        malformed.sendall(b"\x00nonsense\r\n\r\n")
        assert malformed.recv(100).startswith(b"HTTP/1.1 400 ")
    assert get(cli, "/etc/passwd")[0] == 404
    assert get(cli)[0] == 200
    for each in stalled:
        each.close()


def test_hung_node_is_reported_as_down(cli: CommandLine) -> None:
    replica = cli.config.nodes[1]
    node = adoption.running_node(cli.directory, replica)
    assert node is not None
    replica_labels = (("instance", f"127.0.0.1:{replica.port}"),)
    node.identity.send_signal(signal.SIGSTOP)
    wait_until(lambda: samples(get(cli)[1])["redis_up"][replica_labels] == 0, "redis_up dropping to 0")
    # The node may already have been replaced.
    node.identity.send_signal(signal.SIGCONT)


def test_metrics_server_can_be_disabled_and_reenabled(cli: CommandLine) -> None:
    port = cli.config.metrics_port
    cli.succeed("up", "--metrics-port", "0")
    wait_until(
        lambda: adoption.lock_holder(cli.directory.metrics_pid_file) is None, "the metrics server's exit"
    )
    taken = cli.run("up", "--metrics-port", str(cli.config.port))
    assert (taken.returncode, "choose another --metrics-port" in taken.stderr) == (2, True)
    cli.succeed("up", "--metrics-port", str(port))
    wait_until(
        lambda: adoption.lock_holder(cli.directory.metrics_pid_file) is not None,
        "the metrics server's restart",
    )


@pytest.mark.extended
def test_metrics_server_uses_the_nodes_tls_settings(command_line: CommandLine, tmp_path: Path) -> None:
    authority = Authority.make(tmp_path / "ca")
    settings, client_files = authority.issue("server"), authority.issue("client")
    port = find_free_port_range(2)
    args = [word for name, value in settings.items() for word in (f"--{name}", value)]
    ports = ("--port", str(port), "--metrics-port", str(port + 1))
    command_line.succeed("up", "--detach", "--nodes", "1", "--replicas", "0", *ports, *args)
    wait_until(lambda: is_served(port + 1), "the metrics server's startup")
    context = ssl.create_default_context(cafile=str(authority.certificate))
    with pytest.raises((ssl.SSLError, ConnectionError)):
        get_over_tls(port + 1, context)
    context.load_cert_chain(client_files["tls-cert-file"], client_files["tls-key-file"])
    text = get_over_tls(port + 1, context)
    for kind in ("server", "ca"):
        [remaining_s] = samples(text)[f"redis_tls_{kind}_cert_expires_in_seconds"].values()
        assert 29 * 86_400 < remaining_s <= 30 * 86_400


def is_served(port: int) -> bool:
    with socket.create_connection(("127.0.0.1", port)):
        return True


def get_over_tls(port: int, context: ssl.SSLContext) -> str:
    connection = http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=20)
    connection.request("GET", "/metrics")
    return connection.getresponse().read().decode()
