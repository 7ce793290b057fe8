"""The servers and the cache settings of ``scripts/bench django``."""

import contextlib
import itertools
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from pycluster.bench.runners.cluster.ports import SHARDED_NODES
from pycluster.bench.runners.django.site import CLUSTER_BACKEND, REDIS_BACKEND, running_pylibmc_cache
from pycluster.bench.runners.durability import NO_SYNC_DELAY_OPTIONS, start_replication
from pycluster.bench.servers import (
    NO_PERSISTENCE_OPTIONS,
    ServerKind,
    info,
    is_serving_slots,
    pycluster_command,
    running_process,
    running_server,
    temporary_directory,
)
from pycluster.bench.tls_port import TlsPort
from pycluster.bench.wire import execute
from pycluster.supervisor.changes.checks.ports import find_free_port_range

OURS, REDIS, VCACHE, PYLIBMC = "pycluster", "RedisCache", "vcache", "pylibmc"
_USER, _PASSWORD = "site", "secret"
_COMMAND_RULES = "+@read +@write +@connection +@scripting +@transaction -@dangerous +cluster|slots"
_ACL_RULES = ("on", f">{_PASSWORD}", "~site-*", *_COMMAND_RULES.split())


def cache_alias(backend: str, *, has_tls: bool = False, is_restricted: bool = False) -> str:
    """Return the name of a configuration in `CACHES`."""
    return backend + "-tls" * has_tls + "-restricted" * is_restricted


@contextlib.contextmanager
def running_caches(valkey: ServerKind) -> Iterator[dict[str, Any]]:
    """Run six nodes, Valkey with a replica, and memcached. Yield Django's `CACHES` setting for them."""
    with (
        temporary_directory() as directory,
        _running_cluster(directory) as node_port,
        _running_valkey(valkey, directory / "tls") as valkey_ports,
        running_pylibmc_cache() as pylibmc,
    ):
        backends: dict[str, tuple[str, tuple[int, int], dict[str, Any]]] = {
            OURS: (CLUSTER_BACKEND, (node_port, node_port), {"serializer": "pickle", "unix_sockets": False}),
            REDIS: (REDIS_BACKEND, valkey_ports, {}),
            VCACHE: ("django_vcache.backend.ValkeyCache", valkey_ports, {"SERIALIZER": "pickle"}),
        }
        caches = {PYLIBMC: pylibmc}
        for name, has_tls, is_restricted in itertools.product(backends, (False, True), (False, True)):
            backend, ports, options = backends[name]
            credentials = f"{_USER}:{_PASSWORD}@" if is_restricted else ""
            caches[cache_alias(name, has_tls=has_tls, is_restricted=is_restricted)] = {
                "BACKEND": backend,
                "LOCATION": f"{'rediss' if has_tls else 'redis'}://{credentials}127.0.0.1:{ports[has_tls]}",
                "KEY_PREFIX": f"site-{name}",
                "OPTIONS": options | ({"ssl_ca_certs": str(directory / "tls/ca.crt")} if has_tls else {}),
            }
        yield caches


@contextlib.contextmanager
def _running_cluster(directory: Path) -> Iterator[int]:
    """Yield the port of a node, which accepts both plaintext and TLS. Replication is in plaintext."""
    base = find_free_port_range(SHARDED_NODES)
    ports = range(base, base + SHARDED_NODES)
    argv = [*pycluster_command(), "up", "--dir", str(directory), "--port", str(base), "--replicas", "1"]
    argv += ["--nodes", str(SHARDED_NODES), "--tls", "--tls-cluster", "no", "--user", _USER, *_ACL_RULES]
    # The peers have no persistence either.
    argv += NO_PERSISTENCE_OPTIONS

    def is_ready() -> bool:
        links = (info(port, "replication").get("master_link_status") for port in ports)
        return all(map(is_serving_slots, ports)) and list(links).count("up") == SHARDED_NODES // 2

    with running_process("the cluster", argv, is_ready, core=None):
        yield base


@contextlib.contextmanager
def _running_valkey(kind: ServerKind, certificates: Path) -> Iterator[tuple[int, int]]:
    """Yield the primary's plaintext port and its TLS port, which uses the cluster's certificate."""
    options = NO_SYNC_DELAY_OPTIONS
    with running_server(kind, core=None, options=options) as replica:
        tls = TlsPort(
            port=find_free_port_range(1), certificate=certificates / "host.crt", key=certificates / "host.key"
        )
        with running_server(kind, core=None, options=(*options, *tls.server_options)) as primary:
            start_replication(replica.port, primary.port)
            execute(primary.port, ("ACL", "SETUSER", _USER, *_ACL_RULES))
            yield primary.port, tls.port
