"""`ACL SETUSER` and `ACL DELUSER` at a proxy port take effect once, and their replies are exact or errors."""

from collections.abc import Iterator
from contextlib import ExitStack

import pytest
from differential.wire import Wire
from proxy.clusters import ProxiedCluster, connect, proxied_cluster
from proxy.redis_port import call, send
from support.processes import kill_process, suspended
from support.waiting import wait_until

from pycluster.supervisor.monitoring.report.report import NodeReport

pytestmark = pytest.mark.extended


@pytest.fixture(scope="module")
def cluster() -> Iterator[ProxiedCluster]:
    with proxied_cluster(nodes=4, replicas=1) as running:
        yield running


@pytest.fixture(scope="module")
def ports(cluster: ProxiedCluster) -> dict[str, int]:
    return {option: cluster.open_port(option) for option in ("--redis-port", "--cache-port")}


def test_user_of_a_single_node_is_counted(cluster: ProxiedCluster) -> None:
    for primary in cluster.primaries():
        with Wire(primary.port) as node, Wire(cluster.port) as wire:
            assert call(node, f"ACL SETUSER only-{primary.port}") == b"+OK\r\n"
            assert call(wire, f"ACL DELUSER only-{primary.port} nobody") == b":1\r\n"


def test_only_one_node_applies_the_rules(cluster: ProxiedCluster) -> None:
    """A second node could receive the command after the commit, and apply the rules to their own result."""
    with ExitStack() as stack:
        nodes = [stack.enter_context(connect(each.port)) for each in cluster.local.status().nodes]
        for node in nodes:
            node.config_resetstat()
        with Wire(cluster.port) as wire:
            assert call(wire, "ACL SETUSER bob (~a)") == b"+OK\r\n"
        # The supervisor sends the committed user to each node with the same command.
        calls = [node.info("commandstats")["cmdstat_acl|setuser"]["calls"] for node in nodes]
        assert sum(calls) == len(nodes) + 1
        assert {len(node.acl_getuser("bob")["selectors"]) for node in nodes} == {1}


@pytest.mark.parametrize("option", ["--redis-port", "--cache-port"])
def test_repeated_rules_replace_those_of_a_single_node(
    cluster: ProxiedCluster, ports: dict[str, int], option: str
) -> None:
    with Wire(ports[option]) as wire:
        assert call(wire, "ACL SETUSER eve off") == b"+OK\r\n"
        for each in cluster.local.status().nodes:
            with connect(each.port) as node:
                node.execute_command("ACL", "SETUSER", "eve", "on")
                assert call(wire, "ACL SETUSER eve off") == b"+OK\r\n"
                assert not node.acl_getuser("eve")["enabled"]


@pytest.mark.parametrize(
    ("option", "lines"),
    [
        ("--redis-port", ["ACL DELUSER ada"]),
        ("--cache-port", ["ACL DELUSER ada"]),
        ("--redis-port", ["ACL SETUSER ada (~a)"]),
        ("--cache-port", ["ACL SETUSER ada (~a)"]),
        ("--redis-port", ["MULTI", "ACL SETUSER ada (~a)", "EXEC"]),
    ],
)
def test_interrupted_change_is_not_repeated(
    cluster: ProxiedCluster, ports: dict[str, int], option: str, lines: list[str]
) -> None:
    primaries = [cluster.plain_primary()] if option == "--redis-port" else cluster.primaries()
    replicas = {each.node_id: cluster.wait_for_replica(each) for each in primaries}

    def is_waiting(primary: NodeReport) -> bool:
        with connect(primary.port) as node:
            commands = {each["cmd"] for each in node.client_list() if "b" in each["flags"]}
        return bool(commands & {"acl|setuser", "acl|deluser", "exec"})

    with Wire(ports[option]) as wire:
        assert call(wire, "ACL SETUSER ada reset") == b"+OK\r\n"
        # The node replies only after the supervisor has committed the change.
        with suspended(cluster.cli.supervisor.pid):
            for line in lines:
                send(wire, line)
            wait_until(lambda: any(map(is_waiting, primaries)), "the command")
            primary = next(filter(is_waiting, primaries))
            kill_process(primary.pid)
        assert wire.frames(len(lines))[-1].text.startswith(b"NOACK")
        cluster.wait_for_replica(replicas[primary.node_id])
        assert call(wire, "ACL DELUSER ada") in (b":0\r\n", b":1\r\n")
        assert call(wire, "ACL GETUSER ada") == b"$-1\r\n"


@pytest.mark.parametrize("option", ["--redis-port", "--cache-port"])
def test_concurrent_commands_reply_as_if_they_ran_in_turn(
    cluster: ProxiedCluster, ports: dict[str, int], option: str
) -> None:
    with ExitStack() as stack:
        wires = [stack.enter_context(Wire(ports[option])) for _ in range(3)]

        def replies(line: str) -> list[bytes]:
            with suspended(cluster.cli.supervisor.pid):
                for wire in wires:
                    send(wire, line)
            return sorted(wire.frames(1)[0].raw[:4] for wire in wires)

        # After any other change of the cluster map, the settings version grows by more than one.
        cluster.switch_over(cluster.primaries()[-1])
        assert replies("ACL SETUSER cy >first (~a)") == [b"+OK\r"] * 3
        with connect(ports[option]) as client:
            assert len(client.acl_getuser("cy")["selectors"]) == 3
        assert replies("ACL SETUSER cy <first") == [b"+OK\r", b"-ERR", b"-ERR"]
        assert replies("ACL DELUSER cy") == [b":0\r\n", b":0\r\n", b":1\r\n"]
