"""A cluster with a cache port."""

from collections.abc import Iterator
from contextlib import contextmanager

from proxy.clusters import HOST, ProxiedCluster, proxied_cluster
from support.waiting import WAIT_TIMEOUT_S

from pycluster.supervisor.changes.checks.ports import find_free_port_range

REFUSED_COMMANDS = [
    "RENAME a b",
    "SMOVE a b member",
    "SUNIONSTORE a a b",
    "BRPOP a b 1",
    "WATCH a b",
    "WATCH a, MULTI, SET b 1",
    "MULTI, RENAME a b",
    "MULTI, DECR a, INCR b",
    "MULTI, DBSIZE",
    "MULTI, CLIENT ID",
    "BGREWRITEAOF",
    "SORT a BY weight:*",
    "EVAL return 2 a b",
    "EVAL return(redis.call('get','a')) 0",
    "EVAL return(redis.call('keys','*')) 1 a",
    "EVAL return(redis.call('mget','a','b')) 1 a",
    "MULTI, SET a 1, EVAL return(redis.call('keys','*')) 1 a, EXEC",
    "MULTI, SET a 1, EVAL return(redis.call('mget','a','b')) 1 a, EXEC",
    "DEL celery-taskset-meta-1.c",
    "SADD _kombu.binding.celery queue",
]
"""Sequences of commands, of which a cache port refuses the last one."""


class CachePort:
    """A cache port for two shards, which acknowledge a write once their replica has it.

    Attributes:
        cluster: The cluster, which also has proxy ports.
        port: The cache port.
        bare_url: The port's URL without a database or options.
    """

    def __init__(self, cluster: ProxiedCluster) -> None:
        self.cluster = cluster
        self.port = find_free_port_range(1)
        self.bare_url = f"redis://{HOST}:{self.port}"
        cluster.cli.succeed("up", "--detach", "--cache-port", f"{self.port},timeout={WAIT_TIMEOUT_S:.0f}")

    def url(self, db: int = 0) -> str:
        """Return the URL of a database. On a busy machine, a failover can outlast redis-py's timeout."""
        return f"{self.bare_url}/{db}?socket_timeout=120"


@contextmanager
def running_cache_port() -> Iterator[CachePort]:
    with proxied_cluster(nodes=4, replicas=1, settings={"consistency": "acknowledged"}) as cluster:
        yield CachePort(cluster)
