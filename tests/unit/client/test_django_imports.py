"""Every `manage.py` command creates the Django backend, which therefore imports little until it is used."""

import subprocess
import sys

CREATE_BACKEND = """
from django.conf import settings
settings.configure()
from pycluster.client.patterns.django import ClusterCache
cache = ClusterCache("redis://127.0.0.1:1", {})
"""
NEVER_FOR_BLOCKING_CALLS = {
    *("anyio", "trio", "django.db", "django.http"),
    *("pycluster.client.async_cluster", "pycluster.client.commands.namespaces"),
    *("pycluster.client.patterns.cache.loading.lookup", "pycluster.client.patterns.database"),
    *("pycluster.client.patterns.locks.lock", "pycluster.client.patterns.near.state"),
}


def modules_after(*steps: str) -> list[set[str]]:
    """Return the loaded modules after each step of a new process."""
    program = "import sys\n" + "".join(f"{step}\nprint(*sys.modules)\n" for step in steps)
    output = subprocess.check_output([sys.executable, "-c", program], text=True)
    return [set(line.split()) for line in output.splitlines()]


def test_backend_imports_only_the_client_that_is_used() -> None:
    created, used = modules_after(CREATE_BACKEND, "cache._client")
    assert "pycluster.client.cluster" in used - created
    assert used & NEVER_FOR_BLOCKING_CALLS == set()


def test_backend_defers_no_import_of_the_client_under_uwsgi() -> None:
    use = """
import asyncio
async def create_cache():
    CLIENTS.async_cache(cache._config, {})
from pycluster.client.patterns.django.clients import CLIENTS
cache.lock("a"), cache.alock("a"), cache.cached(1), cache._client.json()
CLIENTS.blocking_cache(cache._config, {}), asyncio.run(create_cache())
"""
    created, used = modules_after(f"sys.modules['uwsgi'] = sys\n{CREATE_BACKEND}", use)
    lazy = {name for name in used - created if name.startswith("pycluster")}
    assert lazy == set()
