"""The web console, tested over HTTP."""

import base64
import contextlib
import http.client
import json
import signal
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import redis
from support.command_line import CommandLine
from support.waiting import wait_until

from pycluster.shared_state.history import read_last_lines
from pycluster.shared_state.restarts import RESTARTS_FILE_NAME, SPARED, parse_hangs
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import load_cluster_map

pytestmark = pytest.mark.extended

HTML_KEY = "<img src=x onerror=alert(1)>"


@pytest.fixture(scope="module")
def cli(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CommandLine]:
    """A primary and its replica, with the console on the next port."""
    with CommandLine(tmp_path_factory.mktemp("console") / "data") as cli:
        port = find_free_port_range(3)
        args = ("--port", str(port), "--console-port", str(port + 2))
        output = cli.succeed("up", "--detach", "--nodes", "2", *args)
        assert f"http://127.0.0.1:{port + 2}/\n" in output
        wait_until(lambda: get(cli).status == 200, "the console startup")
        yield cli


def get(cli: CommandLine, path: str = "/data", **headers: str) -> http.client.HTTPResponse:
    connection = http.client.HTTPConnection("127.0.0.1", cli.config.console_port, timeout=20)
    connection.request("GET", path, headers=headers)
    return connection.getresponse()


def data(cli: CommandLine, **headers: str) -> Any:
    return json.loads(get(cli, **headers).read())


def basic_auth(name: str) -> str:
    return f"Basic {base64.b64encode(f'{name}:secret'.encode()).decode()}"


def test_console_shows_nodes_events_slow_commands_and_big_keys(cli: CommandLine) -> None:
    primary, replica = (plan.name for plan in cli.config.nodes)
    with redis.Redis(port=int(primary)) as client:
        client.set(HTML_KEY, "x" * 100_000)
        client.config_set("slowlog-log-slower-than", 0)
        client.get(HTML_KEY)
        client.config_set("slowlog-log-slower-than", 10_000)
    wait_until(lambda: data(cli)["state"] == "ok", "a healthy cluster state")
    payload = data(cli)
    assert [(row["name"], row["role"]) for row in payload["rows"]] == [
        (primary, "primary"),
        (replica, "replica"),
    ]
    assert list(payload["slots_of"].values()) == ["0-16383"]
    assert payload["findings"] == []
    # The event appears in the history a second later.
    event_text = f"{primary} became primary of 0-16383"
    wait_until(
        lambda: event_text in [each["text"] for each in data(cli)["events"]],
        "the event for the first primary",
    )
    wait_until(
        lambda: f"GET {HTML_KEY}" in [each["call"] for each in data(cli)["slow"]], "the slow log entry"
    )
    wait_until(lambda: HTML_KEY in [each["key"] for each in data(cli)["big"]], "the big key listing")


def test_console_restricts_scripts_and_rejects_path_traversal(cli: CommandLine) -> None:
    response = get(cli, "/")
    assert (response.status, response.headers["Content-Type"]) == (200, "text/html; charset=utf-8")
    assert response.headers["Content-Security-Policy"].startswith("default-src 'none'; script-src 'sha256-")
    assert get(cli, "/../cluster.json").status == 404


@pytest.mark.parametrize("authorization", ["", "nonsense", basic_auth("default"), basic_auth("nobody")])
def test_foreign_host_header_is_rejected(cli: CommandLine, authorization: str) -> None:
    assert get(cli, Host="rebound.example", Authorization=authorization).status == 421


def test_failed_login_does_not_fall_back_to_the_default_user(cli: CommandLine) -> None:
    assert get(cli, Authorization=basic_auth("nobody")).status == 401


@pytest.mark.parametrize(
    ("path", "headers", "scheme"),
    [
        ("/", {}, "Basic"),
        ("/", {"Accept": "text/html"}, "Form"),
        ("/data", {"X-Requested-With": "a"}, "Form"),
    ],
)
def test_only_browsers_get_the_login_form(
    cli: CommandLine, path: str, headers: dict[str, str], scheme: str
) -> None:
    response = get(cli, path, Authorization=basic_auth("nobody"), **headers)
    assert (response.status, response.headers["WWW-Authenticate"].split()[0]) == (401, scheme)


def set_user(cli: CommandLine, name: str, *rules: str) -> None:
    for plan in cli.config.nodes:
        with redis.Redis(port=plan.port) as client:
            client.execute_command("ACL", "SETUSER", name, *rules)


def test_key_lists_respect_the_users_current_acl_patterns(cli: CommandLine) -> None:
    def big_keys(**headers: str) -> set[str]:
        return {each["key"] for each in data(cli, **headers)["big"]} - {HTML_KEY}

    with redis.Redis(port=cli.config.port) as client:
        client.set("shop:1", "x" * 100_000)
        client.set("payroll:1", "x" * 100_000)
        wait_until(
            lambda: client.get("payroll:1") and "payroll:1" in str(data(cli)["hot"]), "the hot key listing"
        )
    wait_until(lambda: big_keys() == {"shop:1", "payroll:1"}, "the listing of both keys")
    set_user(cli, "shop", "on", ">secret", "~shop:*", "%W~payroll:*", "+info", "+hotkeys|top")
    assert "payroll" not in str(data(cli, Authorization=basic_auth("shop")))
    wait_until(
        lambda: big_keys(Authorization=basic_auth("shop")) == {"shop:1"}, "the listing of the readable key"
    )
    set_user(cli, "shop", "resetkeys")
    assert big_keys(Authorization=basic_auth("shop")) == set()


@pytest.mark.parametrize(
    "revocation",
    [
        ("DELUSER", "ada"),
        ("SETUSER", "ada", "off"),
        ("SETUSER", "ada", "resetpass", ">other"),
        ("SETUSER", "ada", "-info", "+info|server"),
    ],
)
def test_revocation_on_any_node_applies_to_the_next_request(
    cli: CommandLine, revocation: tuple[str, ...]
) -> None:
    set_user(cli, "ada", "reset", "on", ">secret", "+info")
    connection = http.client.HTTPConnection("127.0.0.1", cli.config.console_port, timeout=20)

    def status() -> int:
        connection.request("GET", "/data", headers={"Authorization": basic_auth("ada")})
        response = connection.getresponse()
        response.read()
        return response.status

    with contextlib.closing(connection), redis.Redis(port=cli.config.nodes[-1].port) as client:
        assert status() == 200
        client.execute_command("ACL", *revocation)
        assert status() == 401


def test_concurrent_requests_do_not_share_a_login(cli: CommandLine) -> None:
    set_user(cli, "ada", "reset", "on", ">secret", "+info")
    with ThreadPoolExecutor(4) as pool:
        statuses = pool.map(
            lambda name: get(cli, Authorization=basic_auth(name)).status, ["ada", "nobody"] * 10
        )
        assert list(statuses) == [200, 401] * 10


def test_console_works_when_nodes_reach_maxclients(cli: CommandLine) -> None:
    with contextlib.ExitStack() as stack:
        for plan in cli.config.nodes:
            client = stack.enter_context(redis.Redis(port=plan.port))
            stack.callback(client.config_set, "maxclients", client.config_get("maxclients")["maxclients"])
            client.config_set("maxclients", 1)
        assert get(cli).status == 200


def test_console_listens_only_on_localhost(cli: CommandLine) -> None:
    with socket.socket() as other:
        # The bind succeeds only if the console does not listen on other addresses.
        other.bind(("127.0.0.2", cli.config.console_port))


def test_console_hides_data_from_commands_the_user_may_not_run(cli: CommandLine) -> None:
    clients = [redis.Redis(port=plan.port) for plan in cli.config.nodes]
    for client in clients:
        client.execute_command("ACL", "SETUSER", "looker", "on", ">secret", "+info")
        client.execute_command("ACL", "SETUSER", "app", "on", ">secret", "+get")
        client.close()
    assert get(cli, "/", Authorization=basic_auth("app")).status == 401
    payload = data(cli, Authorization=basic_auth("looker"))
    assert (len(payload["rows"]), payload["slow"], payload["hot"], payload["big"]) == (2, None, None, None)


def test_console_shows_limits_evictions_and_key_counts(cli: CommandLine) -> None:
    with redis.Redis(port=cli.config.port) as client:
        client.config_set("maxmemory", "32mb", "maxmemory-policy", "volatile-lru")
        names = [f"{{filler}}{number}" for number in range(400)]
        for name in names:
            client.set(name, "x" * 100_000, ex=3_600)
            # Unsent replication data counts against the limit.
            client.wait(1, 0)
        client.delete(*names)
        evicted = client.info("stats")["evicted_keys"]
        assert evicted
        expected = {"keys": client.dbsize(), "evicted_keys": evicted, "maxmemory_bytes": 32 << 20}
        wait_until(lambda: expected.items() <= data(cli)["rows"][0].items(), "the primary's row")
        assert expected.items() <= data(cli)["keyspaces"][0].items()
        client.config_set("maxmemory", "0", "maxmemory-policy", "noeviction")


def test_hung_nodes_are_in_the_event_list(cli: CommandLine) -> None:
    def is_listed(text: str) -> bool:
        response = get(cli)
        events = json.loads(response.read())["events"] if response.status == 200 else []
        return any(each["text"].startswith(text) for each in events)

    wait_until(lambda: bool(load_cluster_map(cli.directory).shards[0].in_sync_set), "an in-sync replica")
    primary, replica = cli.config.nodes
    processes = {
        name: node.identity for name, node in adoption.running_nodes(cli.directory, cli.config).items()
    }
    try:
        for plan in (primary, replica):
            processes[plan.node_id].send_signal(signal.SIGSTOP)
        # The console cannot check logins while no node responds.
        restarts = cli.path / RESTARTS_FILE_NAME
        spared = {(plan.name, SPARED) for plan in (primary, replica)}
        wait_until(
            lambda: (
                spared
                <= {(each.process, each.outcome) for each in parse_hangs(read_last_lines(restarts, 65_536))}
            ),
            "the record that both hung nodes were spared",
        )
    finally:
        processes[primary.node_id].send_signal(signal.SIGCONT)
    wait_until(lambda: is_listed(f"{primary.name} is hung"), "the primary's hang")
    wait_until(lambda: is_listed(f"{primary.name} is responding again"), "the primary's recovery")
    wait_until(lambda: is_listed(f"{replica.name} hung and was killed"), "the replica's hang")


def test_console_can_be_disabled_on_a_running_cluster(cli: CommandLine) -> None:
    port = cli.config.console_port
    cli.succeed("up", "--console-port", "0")

    def is_refused() -> bool:
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", port)) != 0

    wait_until(is_refused, "the console shutdown")
    taken = cli.run("up", "--console-port", str(cli.config.port))
    assert (taken.returncode, "choose another --console-port" in taken.stderr) == (2, True)
