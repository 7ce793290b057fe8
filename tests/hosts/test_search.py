"""Search commands cover the shards of all hosts, with TLS, a password and a restricted user."""

from typing import Any

import pytest
import redis
from hosts.checklist import PASSWORD
from hosts.machines import PORT, Host, connect, running_witness, wait_for_replicas, wait_for_voters
from support.retries import NO_RETRY

from pycluster.chaos.namespaces import Lan

KEYS = [f"doc:{number}" for number in range(20)]


@pytest.mark.extended
def test_search_uses_tls_between_hosts_and_survives_a_lost_host(lan: Lan, hosts: tuple[Host, ...]) -> None:
    first, second, third = hosts
    first.up("--nodes", "2", "--replicas", "0")
    second.join(first)
    tls: dict[str, Any] = {"ssl": True, "ssl_ca_certs": str(first.cli.path / "tls" / "ca.crt"), "protocol": 2}
    with running_witness(third, first), lan.machines[-1].in_namespace():
        wait_for_voters(first, 3)
        wait_for_replicas(first, 1)
        with redis.RedisCluster(first.machine.address, PORT, password=PASSWORD, **tls) as cluster:
            cluster.execute_command("FT.CREATE", "idx", "PREFIX", 1, "doc:", "SCHEMA", "n", "NUMERIC")
            cluster.execute_command("FT.CREATE", "all", "SCHEMA", "n", "NUMERIC")
            for number, key in enumerate(KEYS):
                cluster.hset(key, "n", str(number))
        for port in (PORT, PORT + 1):
            with connect(first.machine.address, port, password=PASSWORD, **tls) as primary:
                assert primary.wait(1, 0) == 1
        with connect(second.machine.address, PORT, password=PASSWORD, **tls) as admin:
            admin.execute_command("ACL SETUSER", "ada", "on", ">ada", "~doc:*", "+@all")
        login: dict[str, Any] = {
            "username": "ada",
            "password": "ada",
            "retry": NO_RETRY,
            "socket_timeout": 30,
        }
        with redis.Redis(second.machine.address, PORT, decode_responses=True, **login, **tls) as ada:
            ada.response_callbacks.clear()
            query = ("*", "NOCONTENT", "SORTBY", "n", "LIMIT", 0, 100)
            assert ada.execute_command("FT.SEARCH", "idx", *query) == [len(KEYS), *KEYS]
            with pytest.raises(redis.exceptions.NoPermissionError):
                ada.execute_command("FT.SEARCH", "all", *query)
            with lan.isolate(first.machine):
                # The long TIMEOUT extends the wait for the failover on a busy machine.
                assert ada.execute_command("FT.SEARCH", "idx", *query, "TIMEOUT", 0) == [len(KEYS), *KEYS]
