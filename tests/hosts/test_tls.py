"""Hosts with certificates accept plaintext only from local programs, and require TLS from everyone else."""

import ssl
from pathlib import Path

import pymemcache
import pytest
import redis
from hosts.checklist import APPLICATION_LOGIN, PASSWORD
from hosts.machines import Host, connect, wait_for_replicas
from support.certificates import Authority

from pycluster.chaos.namespaces import Lan

MEMCACHED_PORT = 11211


def test_replication_and_remote_clients_require_tls(
    lan: Lan, hosts: tuple[Host, ...], tmp_path: Path
) -> None:
    first, second, _ = hosts
    authority = Authority.make(tmp_path / "authority")

    def certificate_args(host: Host) -> list[str]:
        name = f"host-{host.machine.address}"
        files = authority.issue(name, hosts=f"IP:{host.machine.address}")
        return [word for setting, path in files.items() for word in (f"--{setting}", path)]

    first.up("--nodes", "2", "--replicas", "0", "--tls-auth-clients", "no", *certificate_args(first))
    second.join(first, *certificate_args(second))
    # Plaintext is refused for remote nodes too, so these replicas must have synced over TLS.
    wait_for_replicas(first, 1)
    assert first.node().ping()
    for host in (first, second):
        host.cli.succeed("up", "--memcached-port", str(MEMCACHED_PORT))
    with lan.machines[-1].in_namespace():
        for host in (first, second):
            with pytest.raises(redis.RedisError, match="takes TLS connections only"):
                connect(host.machine.address, 7000)
            options = {"password": PASSWORD, "ssl": True, "ssl_ca_certs": str(authority.certificate)}
            with connect(host.machine.address, 7000, **options) as client:
                assert client.info("cluster")["cluster_enabled"] == 1
        context = ssl.create_default_context(cafile=authority.certificate)
        # One of the two ports relays to the other host's node, which presents that host's certificate.
        context.check_hostname = False
        for host in (first, second):
            address = (host.machine.address, MEMCACHED_PORT)
            memcached_client = pymemcache.Client(address, tls_context=context, timeout=30)
            assert memcached_client.set("login", " ".join(APPLICATION_LOGIN.values()), noreply=False)
            assert memcached_client.get("by") == (None if host is first else b"first")
            assert memcached_client.set("by", "first", noreply=False)
