"""Runs `application.py` under gunicorn, with one cache for each measured backend."""

import contextlib
import json
import shutil
import socket
import sysconfig
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import attrs

from pycluster.bench.definitions.kinds.django import (
    BACKENDS,
    CACHE_PORT,
    CLUSTER_CACHE,
    LOCMEM,
    NEAR_CACHE,
    PYLIBMC,
    TCP,
)
from pycluster.bench.errors import BenchError
from pycluster.bench.runners.cluster.ports import Deployment
from pycluster.bench.runners.memcached import MEMORY_MB, running_memcached
from pycluster.bench.runners.setup import Cores, Setup
from pycluster.bench.servers import (
    START_TIMEOUT_S,
    ServerKind,
    running_process,
    send_inline,
    server_kind,
    temporary_directory,
)
from pycluster.supervisor.changes.checks.ports import find_free_port_range

_DJANGO_BACKENDS = "django.core.cache.backends"
# The environment of another commit has no Django or gunicorn. Its own packages take precedence.
_GUNICORN = (
    f"import sys; sys.path.append({sysconfig.get_path('purelib')!r}); "
    "from gunicorn.app.wsgiapp import run; run()"
)


@attrs.frozen(kw_only=True)
class Site:
    """A running application. ``aliases`` has each backend's name in `CACHES`; a peer has one for all."""

    port: int
    aliases: Mapping[str, str]
    log: Path

    def get(self, path: str) -> bytes:
        """Return the body of a page. Raises `BenchError` unless the status is 200."""
        # `http.client` would take about as long as the request that is measured.
        with socket.create_connection(("127.0.0.1", self.port), START_TIMEOUT_S) as connection:
            connection.sendall(f"GET /{path} HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n".encode())
            head, _, body = b"".join(iter(lambda: connection.recv(65_536), b"")).partition(b"\r\n\r\n")
        if head.split()[1:2] != [b"200"]:
            raise BenchError(f"the request for /{path} failed: {self.log.read_text().splitlines()[-1]}")
        return body


@contextlib.contextmanager
def running_site(kind: ServerKind, deployment: Deployment) -> Iterator[Site]:
    """Run the application with the client of ``kind``, and fill its caches. Raises `BenchError`."""
    with contextlib.ExitStack() as stack:
        if kind.name == "pycluster":
            unpinned = Setup(server_kind("memcached"), Cores(server=None, load=None), quick=False)
            memcached = stack.enter_context(running_memcached(unpinned, MEMORY_MB))
            backends = _backend_settings(deployment, memcached.port)
            aliases = {backend: f"cache{index}" for index, backend in enumerate(BACKENDS)}
        else:
            backends = {CACHE_PORT: _redis_cache(deployment)}
            aliases = dict.fromkeys(BACKENDS, "cache0")
        caches = {aliases[name]: {**each, "KEY_PREFIX": aliases[name]} for name, each in backends.items()}
        directory = stack.enter_context(temporary_directory())
        port = stack.enter_context(_running_gunicorn(kind, caches, directory))
        site = Site(port=port, aliases=aliases, log=directory / "output")
        # Only an older commit may lack an option.
        if (rejected := json.loads(site.get("fill"))) and kind.checkout is None:
            raise BenchError(f"the client rejected the options of a cache: {rejected}")
        yield attrs.evolve(
            site, aliases={name: each for name, each in aliases.items() if each not in rejected}
        )


def _backend_settings(deployment: Deployment, memcached_port: int) -> dict[str, dict[str, Any]]:
    def cluster_cache(**options: Any) -> dict[str, Any]:
        return {
            "BACKEND": "pycluster.client.patterns.django.ClusterCache",
            "LOCATION": f"redis://127.0.0.1:{deployment.ports['node port']}",
            "OPTIONS": {"serializer": "pickle", **options},
        }

    return {
        CLUSTER_CACHE: cluster_cache(),
        TCP: cluster_cache(unix_sockets=False),
        NEAR_CACHE: cluster_cache(near_cache=True),
        CACHE_PORT: _redis_cache(deployment),
        PYLIBMC: {
            "BACKEND": f"{_DJANGO_BACKENDS}.memcached.PyLibMCCache",
            "LOCATION": f"127.0.0.1:{memcached_port}",
        },
        LOCMEM: {"BACKEND": f"{_DJANGO_BACKENDS}.locmem.LocMemCache"},
    }


def _redis_cache(deployment: Deployment) -> dict[str, Any]:
    location = f"redis://127.0.0.1:{deployment.ports['cache port']}"
    return {"BACKEND": f"{_DJANGO_BACKENDS}.redis.RedisCache", "LOCATION": location}


@contextlib.contextmanager
def _running_gunicorn(kind: ServerKind, caches: Mapping[str, Any], directory: Path) -> Iterator[int]:
    """Run one synchronous worker in ``directory``, and yield its port."""
    port = find_free_port_range(1)
    shutil.copy(Path(__file__).with_name("application.py"), directory)
    (directory / "caches.json").write_text(json.dumps(caches))
    # All instances would share one control socket. Versions without that socket ignore the setting.
    (directory / "gunicorn.conf.py").write_text("control_socket_disable = True\n")
    argv = [kind.interpreter, "-c", _GUNICORN, "--bind", f"127.0.0.1:{port}", "application:create()"]

    def is_ready() -> bool:
        return send_inline(port, b"GET / HTTP/1.0\r\n").startswith(b"HTTP/")

    with running_process("gunicorn", argv, is_ready, core=None, directory=directory):
        yield port
