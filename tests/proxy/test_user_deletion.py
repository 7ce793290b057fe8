"""`ACL DELUSER` at a proxy port returns the number of deleted users or an error, but never a wrong number."""

from collections.abc import Iterator

import pytest
from differential.wire import Wire
from proxy.clusters import ProxiedCluster, connect, proxied_cluster
from proxy.redis_port import call, send
from support.processes import kill_process, suspended
from support.waiting import wait_until

pytestmark = pytest.mark.extended


@pytest.fixture(scope="module")
def cluster() -> Iterator[ProxiedCluster]:
    with proxied_cluster(nodes=4, replicas=1) as running:
        yield running


def test_user_of_a_single_node_is_counted(cluster: ProxiedCluster) -> None:
    for primary in cluster.primaries():
        with Wire(primary.port) as node, Wire(cluster.port) as wire:
            assert call(node, f"ACL SETUSER only-{primary.port}") == b"+OK\r\n"
            assert call(wire, f"ACL DELUSER only-{primary.port} nobody") == b":1\r\n"


@pytest.mark.parametrize("option", ["--redis-port", "--cache-port"])
def test_interrupted_deletion_is_not_repeated(cluster: ProxiedCluster, option: str) -> None:
    port = cluster.open_port(option)
    primary = cluster.plain_primary() if option == "--redis-port" else cluster.primary_of("k")
    replica = cluster.wait_for_replica(primary)
    with Wire(port) as wire, connect(primary.port) as node:
        assert call(wire, "ACL SETUSER ada") == b"+OK\r\n"
        # The node replies only after the supervisor has committed the change.
        with suspended(cluster.cli.supervisor.pid):
            send(wire, "ACL DELUSER ada")
            wait_until(
                lambda: any(each["cmd"] == "acl|deluser" for each in node.client_list()), "the command"
            )
            kill_process(primary.pid)
        assert wire.frames(1)[0].text.startswith(b"NOACK")
        cluster.wait_for_replica(replica)
        assert call(wire, "ACL DELUSER ada") in (b":0\r\n", b":1\r\n")
        assert call(wire, "ACL GETUSER ada") == b"$-1\r\n"
