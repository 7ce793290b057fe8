"""The oldest versions that `pyproject.toml` allows work together. The environment reuses the built engine."""

import json
import os
import ssl
import subprocess
import sys
import sysconfig
import tomllib
import urllib.request
import venv
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlencode

import pytest
from support.command_line import CommandLine
from support.waiting import wait_until

from pycluster.client.patterns.database.installation import VERSIONS_MIN
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.configuration.tls_settings import client_files

CHECKOUT = Path(__file__).resolve().parents[2]
COMMAND_TIMEOUT_S = 300
USER_EXTRAS = ("cache", "postgres")
DJANGO_PROGRAM = """
import sys
from django.conf import settings
backend = "pycluster.client.patterns.django.ClusterCache"
settings.configure(CACHES={"default": {"BACKEND": backend, "LOCATION": sys.argv[1]}})
from django.core.cache import cache
cache.set("django", {"a": 1})
assert cache.get("django") == {"a": 1}
"""
pytestmark = [pytest.mark.extended, pytest.mark.timeout(2 * COMMAND_TIMEOUT_S)]


def lowest_requirements() -> list[str]:
    """Pin each direct dependency of users to its lower bound."""
    project = tomllib.loads((CHECKOUT / "pyproject.toml").read_text())["project"]
    extras = (each for name in USER_EXTRAS for each in project["optional-dependencies"][name])
    requirements = [*project["dependencies"], *extras]
    assert all(">=" in each for each in requirements)
    return [each.replace(">=", "==") for each in requirements]


def execute(*args: object) -> str:
    result = subprocess.run(
        [*map(str, args)],
        env={name: value for name, value in os.environ.items() if name != "PYTHONPATH"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=COMMAND_TIMEOUT_S,
        check=False,
    )
    if "connection broken by" in result.stdout and result.returncode:
        pytest.skip("the package index cannot be reached")
    assert result.returncode == 0, result.stdout
    assert "Traceback" not in result.stdout
    return result.stdout


@pytest.fixture(scope="module")
def python(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The interpreter of a new environment with the lowest versions, the oldest Django and this checkout."""
    venv.create(folder := tmp_path_factory.mktemp("lowest"), symlinks=True)
    python, django = folder / "bin" / "python", f"django=={VERSIONS_MIN['django']}"
    pip = (sys.executable, "-m", "pip", "--python", python)
    execute(*pip, "install", "--no-compile", "--only-binary=:all:", *lowest_requirements(), django)
    [packages] = folder.glob("lib/*/site-packages")
    installed = Path(sysconfig.get_path("purelib"))
    for each in (*installed.glob("__editable__*pycluster*"), *installed.glob("pycluster-*.dist-info")):
        (packages / each.name).symlink_to(each)
    return python


@pytest.fixture(scope="module")
def cli(python: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[CommandLine]:
    """A cluster with TLS, a Redis port and the console, which runs in the new environment."""
    with CommandLine(tmp_path_factory.mktemp("cluster") / "data") as cli:
        port = find_free_port_range(10)
        ports = ("--port", port, "--redis-port", port + 8, "--console-port", port + 9)
        run(python, cli, "up", "--detach", "--tls", "--nodes", 2, "--replicas", 1, *ports)
        yield cli


def run(python: Path, cli: CommandLine, command: str, *args: object) -> str:
    return execute(python, "-m", "pycluster", command, "--dir", cli.path, *args)


def test_clients_work_over_tls(python: Path, cli: CommandLine) -> None:
    files = client_files(cli.config.settings) or {}
    names = {"cacert": "ssl_ca_certs", "cert": "ssl_certfile", "key": "ssl_keyfile"}
    query = urlencode({names[name]: path for name, path in files.items()})
    url = f"rediss://127.0.0.1:{cli.config.port}?{query}"
    execute(python, Path(__file__).with_name("client_smoke.py"), url)
    execute(python, "-c", DJANGO_PROGRAM, url)


def test_console_works_over_tls(cli: CommandLine) -> None:
    settings = cli.config.settings
    context = ssl.create_default_context(cafile=settings["tls-ca-cert-file"])
    context.load_cert_chain(settings["tls-cert-file"], settings["tls-key-file"])
    opener = urllib.request.build_opener(
        urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
    )

    def is_healthy() -> bool:
        with opener.open(f"https://127.0.0.1:{cli.config.console_port}/data", timeout=60) as response:
            return bool(json.load(response).get("state") == "ok")

    wait_until(is_healthy, "a healthy state in the console")


def test_command_line_works(python: Path, cli: CommandLine, tmp_path: Path) -> None:
    assert "Examples" in run(python, cli, "up", "--help")
    assert run(python, cli, "cli", "set", "key", "value") == "OK\n"
    assert " is ok" in run(python, cli, "status")
    assert str(cli.config.port) in run(python, cli, "top", "--once")
    assert "no problems found" in run(python, cli, "doctor")
    run(python, cli, "backup", tmp_path / "backup")
    run(python, cli, "cli", "del", "key")
    run(python, cli, "restore", tmp_path / "backup", "--missing")
    assert "value" in run(python, cli, "cli", "get", "key")


def test_libraries_that_the_cluster_has_not_used_work(python: Path) -> None:
    """The follower needs a database, and the key exchange needs a second cluster."""
    program = """
import psycopg, spake2, pycluster.cli.commands.follow
assert psycopg.pq.__impl__ == "binary"
first, second = (spake2.SPAKE2_Symmetric(b"password") for _ in range(2))
to_second, to_first = first.start(), second.start()
assert first.finish(to_first) == second.finish(to_second)
"""
    execute(python, "-c", program)
