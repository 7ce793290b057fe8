"""The runner and the settings module for Django's memcached backend tests. Used by `scripts/django-cache`."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from packages.memcached_server import MemcachedCluster, memcached

LOCATION_VARIABLE = "MEMCACHED_PLACE"
BACKENDS = ("PyMemcacheCache", "PyLibMCCache")

DATABASES = {name: {"ENGINE": "django.db.backends.sqlite3"} for name in ("default", "other")}
SECRET_KEY = "tests"
USE_TZ = False
CACHES = {
    "default": {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"},
    **{
        name: {
            "BACKEND": f"django.core.cache.backends.memcached.{name}",
            "LOCATION": os.environ.get(LOCATION_VARIABLE, ""),
        }
        for name in BACKENDS
    },
}


@contextmanager
def _server(name: str) -> Iterator[int]:
    if name == "memcached":
        with memcached() as port:
            yield port
        return
    with MemcachedCluster() as cluster:
        yield cluster.port


def main(suite: str, name: str = "pycluster") -> int:
    """Run the tests of a Django source distribution and return the exit status."""
    command = [sys.executable, str(Path(suite) / "tests/runtests.py"), "--settings", __spec__.name]
    command += ["--parallel", "1", *(f"cache.tests.{backend}Tests" for backend in BACKENDS)]
    with _server(name) as port:
        return subprocess.run(
            command, env={**os.environ, LOCATION_VARIABLE: f"127.0.0.1:{port}"}, check=False
        ).returncode


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
