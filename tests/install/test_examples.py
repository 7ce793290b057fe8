"""The example shop works as its README describes, and the Compose file is valid."""

import json
import os
import re
import shutil
import signal
import subprocess
from pathlib import Path
from urllib.error import URLError
from urllib.request import HTTPCookieProcessor, ProxyHandler, build_opener

import pytest
from support.command_line import CommandLine
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range

CHECKOUT = Path(__file__).resolve().parents[2]


class Browser:
    """A visitor with cookies."""

    def __init__(self, port: int) -> None:
        self._url = f"http://127.0.0.1:{port}"
        self._opener = build_opener(ProxyHandler({}), HTTPCookieProcessor())

    def open(self, path: str, form: bytes | None = None) -> str:
        with self._opener.open(self._url + path, form, timeout=60) as response:
            return str(response.read().decode())

    def submit(self, path: str) -> str:
        [token] = re.findall(r'name="csrfmiddlewaretoken" value="(\w+)"', self.open(path))
        return self.open(path, f"csrfmiddlewaretoken={token}".encode())

    def can_connect(self) -> bool:
        try:
            return bool(self.open("/"))
        except URLError:
            return False


@pytest.mark.extended
def test_shop_keeps_its_session_and_runs_its_job_after_all_primaries_are_killed(tmp_path: Path) -> None:
    port, cli = find_free_port_range(20), CommandLine(tmp_path / "cluster")
    environment = {**os.environ, "SHOP_PORT": str(port), "SHOP_DATA": str(tmp_path)}
    browser, console = Browser(port), Browser(port + 1)
    with subprocess.Popen([CHECKOUT / "examples/shop/run"], env=environment) as shop:
        try:
            wait_until(lambda: shop.poll() is not None or browser.can_connect(), "the shop")
            assert browser.open("/") == Browser(port).open("/")
            assert "Teapot" in browser.submit("/products/2/")
            assert "Teapot" not in Browser(port).open("/cart/")
            wait_until(console.can_connect, "the console")

            primaries = [node for node in cli.complete_status()["nodes"] if node["role"] == "primary"]
            assert len(primaries) == 3
            for node in primaries:
                os.kill(node["pid"], signal.SIGKILL)
            assert "Teapot" in browser.open("/cart/")
            browser.submit("/cart/")
            wait_until(lambda: "Order 1 is confirmed" in browser.open("/cart/"), "the worker")
        finally:
            shop.terminate()
    assert shop.returncode == 0
    assert not browser.can_connect()
    assert not console.can_connect()


def test_compose_file_publishes_both_ports_on_loopback() -> None:
    compose = shutil.which("docker-compose", path=f"{CHECKOUT}/build/compose/bin")
    if compose is None:
        pytest.skip("docker-compose is missing; scripts/test installs it with micromamba")
    command = [compose, "--file", f"{CHECKOUT}/deploy/compose/compose.yaml", "config", "--format", "json"]
    [service] = json.loads(subprocess.check_output(command))["services"].values()
    assert Path(service["build"]["context"], service["build"]["dockerfile"]).is_file()
    options = dict(zip(service["command"][::2], service["command"][1::2], strict=True))
    published = [(each["host_ip"], str(each["target"])) for each in service["ports"]]
    assert published == [("127.0.0.1", options["--redis-port"]), ("127.0.0.1", options["--cache-port"])]
