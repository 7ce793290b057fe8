"""Unmodified programs see no error and lose no job at the port that is meant for them.

All programs run concurrently on one cluster, through one sequence of faults. They use their default settings,
except for timeouts that a failover on a busy machine could exceed. The Go and Java programs need `--all`.
"""

from collections.abc import Callable
from contextlib import closing
from functools import partial

import limits
import pytest
from django.core.cache.backends.redis import RedisCache
from packages.programs import clients, external, queues
from packages.programs.runner import Runs
from proxy import test_libraries as caches
from proxy.clusters import HOST, proxied_cluster
from proxy.load import Workload
from support.tiers import RUN_ALL

pytestmark = [pytest.mark.extended, pytest.mark.timeout(1_500)]

Programs = dict[str, Callable[[str], Workload]]

CLIENTS: Programs = {
    "redis-py": clients.redis_py,
    "redis-py with client-side caching": clients.redis_py_cache,
    "ioredis": partial(external.node, "ioredis"),
    "node-redis with client-side caching": partial(external.node, "node-redis-cache"),
}
CACHES: Programs = {
    "Django": lambda url: caches.django_cache(RedisCache(url, {})),
    "django-redis": caches.django_redis_extensions,
    "Django sessions": partial(external.django, "sessions"),
    "Flask-Caching": lambda url: caches.flask_cache({"CACHE_TYPE": "RedisCache", "CACHE_REDIS_URL": url}),
    **{f"limits {name}": partial(caches.rate_limits, strategy=name) for name in limits.strategies.STRATEGIES},
}
STORES: Programs = {
    "Celery": queues.celery_worker,
    "RQ": queues.rq_worker,
    "Dramatiq": queues.dramatiq_worker,
    "Huey": queues.huey_worker,
    "Channels": queues.channel_layer,
    "cacheops": partial(external.django, "cacheops"),
    "BullMQ": partial(external.node, "bullmq"),
    "Socket.IO": partial(external.node, "socket.io"),
}
if RUN_ALL:
    CLIENTS["go-redis"] = partial(external.go, "go-redis")
    CLIENTS["rueidis"] = partial(external.go, "rueidis")
    CLIENTS["Lettuce"] = partial(external.java, "lettuce")
    STORES["Spring Session"] = partial(external.java, "spring-session")

PROGRAMS = {
    f"{name} at {option}": (option, program)
    for option, programs in (("--redis-port", CLIENTS | STORES), ("--cache-port", CLIENTS | CACHES))
    for name, program in programs.items()
}


@pytest.fixture(scope="module")
def runs():
    with (
        proxied_cluster(nodes=4, replicas=1, settings={"consistency": "acknowledged"}) as cluster,
        closing(Runs()) as runs,
    ):
        ports = {option: cluster.open_port(option) for option in ("--redis-port", "--cache-port")}
        for name, (option, program) in PROGRAMS.items():
            try:
                runs.start(name, program(f"redis://{HOST}:{ports[option]}?socket_timeout=120"))
            except external.NotInstalledError as exc:
                runs.not_installed[name] = str(exc)
        runs.require_progress("the start")
        for primary in (cluster.plain_primary(), *cluster.primaries()):
            cluster.kill(primary)
            runs.require_progress(f"the failover of {primary.name}")
        cluster.cli.succeed("restart", "--rolling")
        runs.require_progress("the rolling restart")
    return runs


@pytest.mark.parametrize("name", PROGRAMS)
def test_program_sees_no_error(runs, name):
    runs.check(name)
