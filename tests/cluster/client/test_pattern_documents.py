"""The Python examples in the guides for cache patterns, frameworks, memcached and testing run."""

import re
import subprocess
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest
from starlette.testclient import TestClient
from support.type_checkers import CHECKOUT

from pycluster.supervisor import LocalCluster

DOCUMENTED_ADDRESS = re.compile(r'127\.0\.0\.1(:|", )(\d+)')
TIMEOUT_S = 120
PATTERN_PAGES = (
    "patterns.md",
    "locks.md",
    "database-writes.md",
    "hot-keys.md",
    "cache-penetration.md",
)


def examples(page: str) -> list[str]:
    """Return the Python code blocks of a guide."""
    return re.findall(r"^```python\n(.*?)^```", (CHECKOUT / "docs/guides" / page).read_text(), re.M | re.S)


def with_ports(example: str, ports: Mapping[int, int]) -> str:
    """Replace each documented port with the port of a test server. Raise `KeyError` for an unmapped port."""
    return DOCUMENTED_ADDRESS.sub(lambda match: f"127.0.0.1{match[1]}{ports[int(match[2])]}", example)


def run(example: str, ports: Mapping[int, int]) -> dict[str, Any]:
    """Run an example in this process and return its global variables."""
    names: dict[str, Any] = {"__name__": "example"}
    exec(compile(with_ports(example, ports), "<example>", "exec"), names)
    return names


def run_python(folder: Path, *args: str) -> str:
    """Run Python in `folder` and return its output. Django and Celery need this for their global state."""
    done = subprocess.run(
        [sys.executable, *args], cwd=folder, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def ports() -> Iterator[dict[int, int]]:
    """Maps the ports in the guides to those of a cluster with a Redis port and a cache port."""
    with LocalCluster(nodes=1, replicas=0, redis_port=0, cache_port=0) as cluster:
        yield {7000: cluster.address[1], 6379: cluster.redis_address[1], 6380: cluster.cache_address[1]}


@pytest.mark.parametrize(
    ("page", "number"), [(page, number) for page in PATTERN_PAGES for number in range(len(examples(page)))]
)
def test_pattern_example_runs(
    scripted: tuple[str, int], pycluster_cluster: LocalCluster, page: str, number: int
) -> None:
    example = examples(page)[number]
    # Valkey has no Bloom filters.
    address = pycluster_cluster.address if "PenetrationGuard" in example else scripted
    names = run(example, {7000: address[1]})
    if "database" in names:
        assert names["database"].execute("SELECT id, name FROM users").fetchall() == [("user:7", "Barbara")]


@pytest.mark.extended
def test_fastapi_example_caches_invalidates_and_rate_limits(scripted: tuple[str, int]) -> None:
    [example] = examples("fastapi.md")
    names = run(example, {7000: scripted[1]})
    with TestClient(names["app"]) as browser:
        assert browser.get("/products/1").json() == {"number": 1, "price": 5.0}
        names["PRICES"][1] = 6.0
        assert browser.get("/products/1").json()["price"] == 5.0
        assert browser.put("/products/1", params={"price": 7.0}).status_code == 200
        assert browser.get("/products/1").json()["price"] == 7.0
    with TestClient(names["app"]) as browser:
        responses = [browser.get("/products/9") for _ in range(100)]
    assert (responses[0].status_code, responses[-1].status_code) == (404, 429)
    assert 0 < int(responses[-1].headers["Retry-After"]) <= 60


DJANGO_CHECK = """
import os
os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
import django
django.setup()
from django.contrib.sessions.backends.cache import SessionStore
from django.test import Client

browser = Client()
for number in (1, 2, 1):
    assert browser.get(f"/articles/{number}").json() == {"title": f"Article {number}"}
assert browser.get("/last-rendered").json() == {"number": 2}, "the third response was not cached"
session = SessionStore()
session["user"] = "Ada"
session.save()
assert SessionStore(session.session_key)["user"] == "Ada"
"""


@pytest.mark.extended
@pytest.mark.parametrize("backend", ["pycluster", "django"])
def test_django_example_caches_pages_and_sessions(
    ports: dict[int, int], tmp_path: Path, backend: str
) -> None:
    own_settings, urls, django_settings, *shell = examples("django.md")
    settings = with_ports(own_settings + (django_settings if backend == "django" else ""), ports)
    project = 'SECRET_KEY = "test"\nALLOWED_HOSTS = ["testserver"]\nROOT_URLCONF = "urls"\n'
    (tmp_path / "settings.py").write_text(project + settings)
    (tmp_path / "urls.py").write_text(urls)
    run_python(tmp_path, "-c", DJANGO_CHECK + ("".join(shell) if backend == "pycluster" else ""))


CELERY_CHECK = """
from celery.contrib.testing.worker import start_worker
from tasks import add, app, wait_for

with start_worker(app, perform_ping_check=False, pool="threads", shutdown_timeout=30):
    assert add.delay(1, 2).get(timeout=60) == 3
    # Without the subscription, the result's message is missed.
    app.backend.result_consumer.consume_from = lambda task_id: None
    assert wait_for(add.apply_async((2, 3), countdown=0.2), 60) == 5
"""


@pytest.mark.extended
def test_celery_example_runs_a_task(ports: dict[int, int], tmp_path: Path) -> None:
    tasks = "\n".join(examples("celery.md"))
    (tmp_path / "tasks.py").write_text(with_ports(tasks, ports))
    run_python(tmp_path, "-c", CELERY_CHECK)


def test_cache_port_example_stores_keys_of_several_slots(ports: dict[int, int]) -> None:
    with run(examples("cache-port.md")[0], ports)["client"] as client:
        assert client.mget("a", "b", "c") == [b"1", b"2", b"3"]


def test_memcached_example_stores_a_value() -> None:
    with LocalCluster(nodes=1, replicas=0, memcached_port=0) as cluster:
        client = run(examples("memcached.md")[0], {11211: cluster.memcached_address[1]})["client"]
        assert client.get("greeting") == b"hello"
        client.close()


@pytest.mark.extended("test_fixtures_share_one_cluster_of_the_configured_size")
def test_pytest_fixture_example_passes(tmp_path: Path) -> None:
    page = (CHECKOUT / "docs/guides/testing.md").read_text()
    (ini,) = re.findall(r"^```ini\n(.*?)^```", page, re.M | re.S)
    (tmp_path / "pytest.ini").write_text(ini)
    (tmp_path / "test_example.py").write_text(examples("testing.md")[0])
    assert "3 passed" in run_python(tmp_path, "-m", "pytest", "-p", "no:pytest_redis", "--strict-config")


@pytest.mark.extended
@pytest.mark.parametrize("number", range(1, len(examples("testing.md"))))
def test_local_server_and_cluster_examples_run(number: int) -> None:
    run(examples("testing.md")[number], {})
