"""Runs `application.py` under gunicorn or uvicorn, with one cache for each measured backend."""

import contextlib
import json
import shutil
import socket
import sysconfig
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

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
from pycluster.bench.runners.django.calls import CacheCall
from pycluster.bench.runners.memcached import MEMORY_MB, running_memcached
from pycluster.bench.runners.setup import Cores, Setup
from pycluster.bench.servers import (
    WAIT_TIMEOUT_S,
    ServerKind,
    running_process,
    send_inline,
    server_kind,
    temporary_directory,
)
from pycluster.supervisor.changes.checks.ports import find_free_port_range

_DJANGO_BACKENDS = "django.core.cache.backends"
CLUSTER_BACKEND = "pycluster.client.patterns.django.ClusterCache"
REDIS_BACKEND = f"{_DJANGO_BACKENDS}.redis.RedisCache"
# The environment of another commit has no Django or gunicorn. Its own packages take precedence.
_GUNICORN = f"""
import importlib.util, sys
if not all(map(importlib.util.find_spec, ("django", "gunicorn"))):
    sys.path.append({sysconfig.get_path("purelib")!r})
from gunicorn.app.wsgiapp import run
run()
"""


class Times(NamedTuple):
    """The elapsed time and the application's CPU time, per call or request."""

    elapsed_us: float
    cpu_us: float


@attrs.frozen(kw_only=True)
class Site:
    """A running application. ``aliases`` has each backend's name in `CACHES`; a peer has one for all."""

    port: int
    pid: int
    aliases: Mapping[str, str] = attrs.field(factory=dict)
    log: Path

    def get(self, path: str) -> bytes:
        """Return the body of a page. Raises `BenchError` unless the status is 200 or 204."""
        # `http.client` would take about as long as the request that is measured.
        with socket.create_connection(("127.0.0.1", self.port), WAIT_TIMEOUT_S) as connection:
            connection.sendall(f"GET /{path} HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n".encode())
            head, _, body = b"".join(iter(lambda: connection.recv(65_536), b"")).partition(b"\r\n\r\n")
        if head.split()[1:2] not in ([b"200"], [b"204"]):
            raise self.failure(path.partition("?")[0])
        return body

    def lap(
        self, alias: str, call: CacheCall, *, is_async: bool = False, threads: int = 1, pause_s: float = 0
    ) -> Times:
        """Measure ``call.count`` calls in each thread, after an unmeasured lead-in and a pause."""
        conditions = {
            "is_async": is_async,
            "threads": threads,
            "pause_s": pause_s,
            "lead_in": call.count // 5,
        }
        query = quote(json.dumps(attrs.asdict(call) | conditions))
        return Times(**json.loads(self.get(f"lap/{alias}?call={query}")))

    def failure(self, path: str) -> BenchError:
        """Return the error for a failed request, with the last line of the application's log."""
        return BenchError(f"the request for /{path} failed: {self.log.read_text().splitlines()[-1]}")


@contextlib.contextmanager
def running_site(kind: ServerKind, deployment: Deployment) -> Iterator[Site]:
    """Run the application with the client of ``kind``, and fill its caches. Raises `BenchError`."""
    with contextlib.ExitStack() as stack:
        if kind.name == "pycluster":
            backends = _backend_settings(deployment, stack.enter_context(running_pylibmc_cache()))
            aliases = {backend: f"cache{index}" for index, backend in enumerate(BACKENDS)}
        else:
            backends = {CACHE_PORT: _redis_cache(deployment)}
            aliases = dict.fromkeys(BACKENDS, "cache0")
        caches = {aliases[name]: {**each, "KEY_PREFIX": aliases[name]} for name, each in backends.items()}
        site = stack.enter_context(running_application(kind.interpreter, caches))
        # Only an older commit may lack an option.
        if (rejected := json.loads(site.get("fill"))) and kind.checkout is None:
            raise BenchError(f"the client rejected the options of a cache: {rejected}")
        yield attrs.evolve(
            site, aliases={name: each for name, each in aliases.items() if each not in rejected}
        )


@contextlib.contextmanager
def running_application(
    python: str, caches: Mapping[str, Any], *, is_asgi: bool = False, checkout: Path | None = None
) -> Iterator[Site]:
    """Run one worker of uvicorn, or one synchronous worker of gunicorn. Raises `BenchError`.

    With ``checkout``, the application imports the client from that built checkout.
    """
    port = find_free_port_range(1)
    if is_asgi:
        argv = [python, "-m", "uvicorn", "--host=127.0.0.1", f"--port={port}", "--no-access-log"]
        argv += [f"--timeout-keep-alive={WAIT_TIMEOUT_S:.0f}", "--factory", "application:create_asgi"]
    else:
        argv = [python, "-c", _GUNICORN, f"--bind=127.0.0.1:{port}", "--timeout=0", "application:create()"]

    def is_ready() -> bool:
        return send_inline(port, b"GET / HTTP/1.0\r\n").startswith(b"HTTP/")

    with temporary_directory() as directory:
        shutil.copy(Path(__file__).with_name("application.py"), directory)
        (directory / "caches.json").write_text(json.dumps(caches))
        if checkout is not None:
            folders = [str(checkout), str(checkout / "package")]
            (directory / "pycluster.py").write_text(f"__path__ = {folders!r}\n")
        # All instances would share one control socket. Versions without that socket ignore the setting.
        (directory / "gunicorn.conf.py").write_text("control_socket_disable = True\n")
        with running_process("the Django site", argv, is_ready, core=None, directory=directory) as pid:
            yield Site(port=port, pid=pid, log=directory / "output")


@contextlib.contextmanager
def running_pylibmc_cache() -> Iterator[dict[str, Any]]:
    """Run memcached, and yield the settings of a cache that uses it."""
    unpinned = Setup(server_kind("memcached"), Cores(server=None, load=None), quick=False)
    with running_memcached(unpinned, MEMORY_MB) as server:
        yield {
            "BACKEND": f"{_DJANGO_BACKENDS}.memcached.PyLibMCCache",
            "LOCATION": f"127.0.0.1:{server.port}",
        }


def _backend_settings(deployment: Deployment, pylibmc: dict[str, Any]) -> dict[str, dict[str, Any]]:
    def cluster_cache(**options: Any) -> dict[str, Any]:
        return {
            "BACKEND": CLUSTER_BACKEND,
            "LOCATION": f"redis://127.0.0.1:{deployment.ports['node port']}",
            "OPTIONS": {"serializer": "pickle", **options},
        }

    return {
        CLUSTER_CACHE: cluster_cache(),
        TCP: cluster_cache(unix_sockets=False),
        NEAR_CACHE: cluster_cache(near_cache=True),
        CACHE_PORT: _redis_cache(deployment),
        PYLIBMC: pylibmc,
        LOCMEM: {"BACKEND": f"{_DJANGO_BACKENDS}.locmem.LocMemCache", "OPTIONS": {"MAX_ENTRIES": 10_000}},
    }


def _redis_cache(deployment: Deployment) -> dict[str, Any]:
    location = f"redis://127.0.0.1:{deployment.ports['cache port']}"
    return {"BACKEND": REDIS_BACKEND, "LOCATION": location}
