"""SENTINEL commands on a plain port, and the +switch-master notification."""

from typing import Any, cast

import attrs
import pytest
import trio
from trio.testing import wait_all_tasks_blocked
from unit.cluster.plans import CLUSTER_ID, node_id, run_id
from unit.node.fake_engine import EngineStandIn

from pycluster.cluster.messages.cached_view import CachedView
from pycluster.cluster.view import AnnouncedAddress, ClusterView, Health, NodeRecord, Role
from pycluster.node.commands.cluster import ClusterState
from pycluster.node.commands.cluster_replies import ClusterReplies, LinkCounters
from pycluster.node.commands.handling import CommandCall
from pycluster.node.commands.sentinel import SentinelCommands, client_independent_address
from pycluster.node.member.switch_master import PUBLISH_DELAY_S, SwitchMasterNotifier
from pycluster.node.replies import CommandError, CommandReply, SimpleString

PORT = 6379


class FakeSettings(EngineStandIn):
    def config_get(self, pattern: str) -> dict[str, str]:
        return {pattern: {"sentinel-master-names": "mymaster  jobs", "cluster-node-timeout": "2000"}[pattern]}


def record(index: int, *, host: str = "10.0.0.1", is_primary: bool = False, **changes: Any) -> NodeRecord:
    fields: dict[str, Any] = {
        "node_id": node_id(index),
        "shard_id": "5" * 40,
        "name": f"node-{index}",
        "host": host,
        "port": 7000 + index,
        "bus_host": host,
        "bus_port": 17000,
        "role": Role.PRIMARY if is_primary else Role.REPLICA,
        "config_epoch": 3 if is_primary else 0,
        "health": Health.ONLINE,
        "run_id": run_id(index),
        "plain_port": PORT,
        "is_in_sync": not is_primary,
    }
    return NodeRecord(**fields | changes)


def view(*nodes: NodeRecord) -> ClusterView:
    return ClusterView(cluster_id=CLUSTER_ID, version=1, current_epoch=3, nodes=nodes)


ONE_HOST = view(record(0, is_primary=True), record(1), record(2, health=Health.FAIL))
THREE_HOSTS = view(
    record(0, is_primary=True),
    record(1, host="10.0.0.2", health=Health.FAIL),
    record(2, host="10.0.0.2"),
    record(3, host="10.0.0.3", health=Health.PFAIL),
)


def execute(
    command: str,
    cluster_view: ClusterView = ONE_HOST,
    *,
    node_index: int = 0,
    local_address: str = "192.0.2.1",
) -> Any:
    state = ClusterState(
        replies=ClusterReplies(cluster_view, node_id(node_index)),
        has_view=True,
        serving=True,
        counters=LinkCounters(),
        offsets=lambda: {node_id(1): 70},
    )
    return execute_with_state(command, state, local_address)


def execute_with_state(command: str, state: ClusterState, local_address: str = "192.0.2.1") -> Any:
    subcommand, *arguments = command.split()
    handler = SentinelCommands(lambda: state, FakeSettings()).table()[f"SENTINEL {subcommand}"]
    call = CommandCall(arguments=tuple(map(str.encode, arguments)), local_address=local_address)
    return cast(CommandReply, handler(call))


@pytest.mark.parametrize("node_index", [0, 1])
def test_any_master_name_resolves_to_the_plain_port(node_index: int) -> None:
    assert execute("GET-MASTER-ADDR-BY-NAME any", node_index=node_index) == ["192.0.2.1", "6379"]
    primary = execute("MASTER any", node_index=node_index)
    assert (primary["name"], primary["ip"], primary["port"]) == (b"any", "192.0.2.1", "6379")
    assert (primary["runid"], primary["flags"], primary["num-slaves"]) == (run_id(0), "master", "2")


def test_announced_address_takes_precedence() -> None:
    announced = view(record(0, is_primary=True, announced=AnnouncedAddress(ip="198.51.100.7")))
    assert execute("GET-MASTER-ADDR-BY-NAME any", announced) == ["198.51.100.7", "6379"]


def test_sentinel_masters_lists_the_configured_names() -> None:
    assert [each["name"] for each in execute("MASTERS")] == ["mymaster", "jobs"]


@pytest.mark.parametrize("subcommand", ["REPLICAS", "SLAVES"])
def test_replicas_are_listed_with_their_own_ports_and_down_flags(subcommand: str) -> None:
    fields = ("name", "port", "flags", "slave-repl-offset")
    assert [[each[field] for field in fields] for each in execute(f"{subcommand} any")] == [
        ["192.0.2.1:7001", "7001", "slave", "70"],
        ["192.0.2.1:7002", "7002", "s_down,o_down,slave,disconnected", "0"],
    ]


def test_replica_is_flagged_down_until_it_is_in_sync() -> None:
    (empty,) = execute("REPLICAS any", view(record(0, is_primary=True), record(1, is_in_sync=False)))
    assert (empty["flags"], empty["master-link-status"]) == ("s_down,slave", "err")


def test_other_hosts_are_listed_as_sentinels() -> None:
    assert execute("SENTINELS any") == []
    found = execute("SENTINELS any", THREE_HOSTS)
    assert {each["ip"]: each["flags"] for each in found} == {
        "10.0.0.2": "sentinel",
        "10.0.0.3": "s_down,sentinel",
    }
    assert {each["port"] for each in found} == {"6379"}
    primary = execute("MASTER any", THREE_HOSTS)
    assert (primary["num-other-sentinels"], primary["quorum"]) == ("2", "2")
    expected = "OK 2 usable Sentinels. Quorum and failover authorization can be reached"
    assert execute("CKQUORUM any", THREE_HOSTS) == SimpleString(expected)


def test_sentinel_reports_master_down_when_there_is_no_primary() -> None:
    vacant = execute("MASTER any", view(record(1)), node_index=1)
    assert (vacant["flags"], vacant["runid"], vacant["num-slaves"]) == ("s_down,o_down,master", "", "1")


def test_node_without_a_view_returns_clusterdown() -> None:
    replies = ClusterReplies(ONE_HOST, node_id(0))
    without_view = ClusterState(
        replies=replies, has_view=False, serving=False, counters=LinkCounters(), offsets=dict
    )
    with pytest.raises(CommandError, match=r"^CLUSTERDOWN"):
        execute_with_state("MASTERS", without_view)


@attrs.define
class RecordingPublisher(EngineStandIn):
    messages: list[bytes] = attrs.field(factory=list)

    def publish(self, channel: bytes, message: bytes) -> None:
        assert channel == b"+switch-master"
        self.messages.append(message)


BEFORE = view(record(0, is_primary=True), record(1, host="10.0.0.2"))
AFTER = view(record(0), record(1, host="10.0.0.2", is_primary=True))


@pytest.mark.parametrize(
    ("node", "views", "expected"),
    [
        (1, [BEFORE, AFTER], [b"a 10.0.0.1 6379 10.0.0.2 6379", b"b 10.0.0.1 6379 10.0.0.2 6379"]),
        (0, [BEFORE, AFTER], []),
        (1, [AFTER, AFTER], []),
        (1, [BEFORE, AFTER, BEFORE], []),
        (0, [view(record(0, host="", is_primary=True), record(1, host="")), view(record(0, host=""))], []),
    ],
    ids=["new primary", "old primary", "start", "changed back", "no primary"],
)
async def test_new_primary_publishes_switch_master(
    mock_clock: trio.testing.MockClock, node: int, views: list[ClusterView], expected: list[bytes]
) -> None:
    published = RecordingPublisher()
    notifier = SwitchMasterNotifier(node_id(node), published, lambda: ["a", "b"], client_independent_address)
    async with trio.open_nursery() as tasks:
        tasks.start_soon(notifier.run)
        for each in views:
            notifier.handle_view(CachedView(each))
        await wait_all_tasks_blocked()
        assert published.messages == []
        mock_clock.jump(PUBLISH_DELAY_S)
        await wait_all_tasks_blocked()
        assert published.messages == expected
        tasks.cancel_scope.cancel()


async def test_switch_master_is_not_published_for_a_wildcard_address(
    mock_clock: trio.testing.MockClock,
) -> None:
    published = RecordingPublisher()
    notifier = SwitchMasterNotifier(node_id(1), published, lambda: ["a"], client_independent_address)
    wildcard_views = [
        view(record(0, host="0.0.0.0", is_primary=first), record(1, host="0.0.0.0", is_primary=not first))
        for first in (True, False)
    ]
    async with trio.open_nursery() as tasks:
        tasks.start_soon(notifier.run)
        for each in wildcard_views:
            notifier.handle_view(CachedView(each))
        await wait_all_tasks_blocked()
        mock_clock.jump(PUBLISH_DELAY_S)
        await wait_all_tasks_blocked()
        assert published.messages == []
        tasks.cancel_scope.cancel()


@pytest.mark.parametrize(
    ("host", "expected_ip"), [("0.0.0.0", "127.0.0.1"), ("::", "::1"), ("10.0.0.1", "10.0.0.1")]
)
def test_unix_socket_client_gets_an_address_of_this_host(host: str, expected_ip: str) -> None:
    cluster_view = view(attrs.evolve(record(0, is_primary=True), host=host))
    assert execute("GET-MASTER-ADDR-BY-NAME any", cluster_view, local_address="") == [expected_ip, "6379"]
    assert {primary["ip"] for primary in execute("MASTERS", cluster_view, local_address="")} == {expected_ip}
