"""The console in a browser, on a cluster with the README's ports and a password."""

import json
import re
from collections.abc import Iterator
from contextlib import ExitStack
from itertools import count

import pytest
import redis
from selenium.webdriver import ActionChains, Keys
from support.command_line import CommandLine
from support.console_page import DESKTOP_WIDTH, PHONE_WIDTH, ConsolePage, open_console
from support.processes import kill_process, suspended
from support.retries import NO_RETRY
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.directory import adoption

pytestmark = [pytest.mark.extended, pytest.mark.timeout(300)]

PASSWORD = "a-long-test-pässword"


@pytest.fixture(scope="module")
def cli(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CommandLine]:
    with CommandLine(tmp_path_factory.mktemp("browser") / "data") as cli:
        port = find_free_port_range(8)
        ports = f"--port {port + 3} --redis-port {port} --cache-port {port + 1} --console-port {port + 2}"
        # With the long node timeout, suspended processes are not replaced.
        options = f"--nodes 2 --replicas 1 --cache 256mb --cluster-node-timeout 600000 {ports}"
        cli.succeed("up", "--detach", *options.split(), "--requirepass", PASSWORD)
        yield cli


@pytest.fixture(scope="module")
def browser(cli: CommandLine) -> Iterator[ConsolePage]:
    with open_console(f"http://127.0.0.1:{cli.config.console_port}/") as page:
        yield page


@pytest.fixture
def page(browser: ConsolePage) -> ConsolePage:
    """The page of a healthy cluster, after a login."""
    browser.resize(DESKTOP_WIDTH)
    browser.driver.refresh()
    browser.log_in(PASSWORD)
    browser.wait_for("#state", "healthy")
    return browser


def connect(port: int) -> redis.Redis:
    return redis.Redis(port=port, password=PASSWORD, retry=NO_RETRY)


def node_port(cli: CommandLine, role: str) -> int:
    nodes = cli.complete_status()["nodes"]
    return next(int(each["port"]) for each in nodes if each["role"] == role and not each["plain_port"])


def test_wrong_password_gets_a_message(browser: ConsolePage) -> None:
    browser.log_in("wrong")
    browser.wait_for("#login-error", "password is wrong")
    assert browser.text("#figures") == ""
    browser.log_in(PASSWORD)
    browser.wait_for("#state", "healthy")
    assert browser.text("#login") == ""


def test_idle_cluster_has_no_clients_and_no_operations(cli: CommandLine, page: ConsolePage) -> None:
    page.wait_for("#usage-time", "sampled")
    page.wait_for("#summary", ", 0 clients")
    top = json.loads(cli.succeed("top", "--once", "--json"))
    assert (top["clients"], {row["rates"]["ops_per_s"] for row in top["rows"]}) == (0, {0})
    with connect(cli.config.port_numbers("redis")[0]) as client:
        client.ping()
        page.wait_for("#summary", ", 1 client")


def test_reads_at_replicas_count_towards_throughput_and_hit_rate(cli: CommandLine, page: ConsolePage) -> None:
    with connect(node_port(cli, "replica")) as replica:
        replica.execute_command("READONLY")

        def is_counted() -> bool:
            assert [replica.get("missing") for _ in range(100)] == [None] * 100
            operations, _latency, hit_rate = page.text("#activity .value").splitlines()
            return operations[0] in "123456789" and hit_rate == "0 %"

        wait_until(is_counted, "the replica's reads in the charts")


def test_full_cache_looks_full_and_is_healthy(cli: CommandLine, page: ConsolePage) -> None:
    [port] = cli.config.port_numbers("cache")
    with connect(port) as client:
        for number in range(1_500):
            client.set(f"page:{number}", b"x" * 100_000)
    tiles = page.wait_for("#contents", "full, evicting")
    assert re.search(rf"cache port {port}\n(9\d|100) % of .* full, evicting", tiles), tiles
    assert tiles.count("full") == 1
    page.wait_for("#state", "healthy")
    cli.wait_until_healthy()


def test_port_that_refuses_large_values_is_full_and_the_remedy_works(
    cli: CommandLine, page: ConsolePage
) -> None:
    [port], value = cli.config.port_numbers("redis"), b"x" * 5_000_000
    with connect(port) as client:
        with pytest.raises(redis.OutOfMemoryError):
            any(not client.set(f"large:{number}", value) for number in count())
        assert f"affects writes of port {port}" in page.wait_for("#troubles", "refuses writes with OOM")
        page.wait_for("#contents", "full, refusing writes")
        states = [page.text("#state"), cli.status()["state"]]
        assert [*states, json.loads(cli.succeed("top", "--once", "--json"))["state"]] == ["degraded"] * 3
        page.resize(PHONE_WIDTH)
        assert page.overflowing() == []
        # This runs outside the cluster's directory, with a smaller cache as its side effect.
        cli.shell(f"cd / && {page.text('#troubles code')}")
        assert client.set("large:new", value)
    page.wait_for("#state", "healthy")


def test_suspended_cluster_gets_a_notice_and_stale_figures(cli: CommandLine, page: ConsolePage) -> None:
    nodes = [each.identity for each in adoption.running_nodes(cli.directory, cli.config).values()]
    console = adoption.lock_holder(cli.directory.metrics_pid_file)
    with ExitStack() as stack:
        for process in (cli.supervisor, cli.bus, cli.proxy, console, *nodes):
            stack.enter_context(suspended(process))
        page.wait_for("#outage", "The figures below are from")
        assert (page.text("#state"), page.opacity() < 0.5) == ("not responding", True)
        command = page.text("#outage code")
    page.wait_for("#state", "healthy")
    assert (page.text("#outage"), page.opacity()) == ("", 1)
    assert " is ok" in cli.shell(f"cd / && {command}")


@pytest.mark.parametrize("width", [320, PHONE_WIDTH, 640, 920, DESKTOP_WIDTH])
def test_tables_fit_the_screen(page: ConsolePage, width: int) -> None:
    page.wait_for("#usage-time", "sampled")
    page.resize(width)
    assert page.overflowing() == []


def test_keyboard_focus_is_visible_and_survives_a_sample(page: ConsolePage) -> None:
    page.wait_for("#usage-time", "sampled")
    for _ in range(len(page.text("#charts h2").splitlines()) + 1):
        ActionChains(page.driver).send_keys(Keys.TAB).perform()
        focused = page.driver.switch_to.active_element
        assert [focused.value_of_css_property(f"outline-{name}") for name in ("style", "width")] == [
            "solid",
            "2px",
        ]
    focused.send_keys(Keys.ENTER)
    page.wait_for("#usage-time", "sampled")
    assert page.driver.switch_to.active_element.text == "Sample again"


def test_failover_gets_a_notice_that_outlasts_the_recovery(cli: CommandLine, page: ConsolePage) -> None:
    assert page.text("#failovers") == ""
    port = node_port(cli, "primary")
    kill_process(cli.pids()[str(port)])
    page.wait_for("#failovers", f"because {port} exited")
    cli.wait_until_healthy()
    page.wait_for("#state", "healthy")
    assert re.search(rf"because {port} exited\. .*writes .*lost", page.text("#failovers"), re.IGNORECASE)
    assert "exited" in cli.shell(f"cd / && {page.text('#failovers code')}")
