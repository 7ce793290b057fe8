"""Joining a cluster: which settings the new host provides, and which it inherits."""

from pathlib import Path
from typing import Any

import attrs
import pytest
from unit.cluster.plans import HOST_ID, node_id, planned_cluster_map

from pycluster.bus.peers.handshake import PeerIdentity
from pycluster.bus.runner.runner import NO_QUORUM_ERROR
from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.cluster.map.placement import Placement
from pycluster.cluster.messages.constants import COORDINATOR_CHANGED_ERROR
from pycluster.cluster.messages.join import ClusterInfoReply, JoinReply, JoinRequest
from pycluster.supervisor.changes.joining import (
    JoiningHost,
    JoinTarget,
    UndecidedError,
    UnreachableError,
)
from pycluster.supervisor.changes.options import auto_nodes, host_options
from pycluster.supervisor.changes.options.host_options import HostOptions, read_secret
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.supplies import Supplies
from pycluster.supervisor.diagnostics.hosts import format_host_lines, is_needed_for_quorum
from pycluster.supervisor.errors import InputError

SECRET = "known to all of them"
SETTINGS = {"maxmemory": "100mb", "aclfile": "/etc/users.acl", "consistency": "acknowledged"}


@pytest.fixture(autouse=True)
def no_retry_delay(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pycluster.supervisor.changes.joining.RETRY_DELAY_MIN_S", 0.0)


def joining_host() -> JoiningHost:
    return JoiningHost(
        JoinTarget(host="10.0.0.1", port=17000, secret=SECRET),
        PeerIdentity(host_id="b" * 40, bus_host="10.0.0.2", bus_port=17000),
        ClusterInfoReply(
            cluster_map=planned_cluster_map(),
            coordinator=HOST_ID,
            replicas=1,
            settings=SETTINGS,
            secret="of nodes",
        ),
    )


@pytest.mark.parametrize(
    ("address", "host", "port"),
    [
        ("10.0.0.1:17000", "10.0.0.1", 17000),
        ("[::1]:1", "::1", 1),
        ("cache.example:17000", "cache.example", 17000),
    ],
)
def test_join_target_parses_bus_address_and_hides_secret(address: str, host: str, port: int) -> None:
    target = JoinTarget.parse(address, SECRET, {})
    assert (target.host, target.port) == (host, port)
    assert SECRET not in repr(target)


@pytest.mark.parametrize("address", ["", "10.0.0.1", ":17000", "10.0.0.1:", "10.0.0.1:70000", "10.0.0.1:x"])
def test_invalid_join_address_is_rejected(address: str) -> None:
    with pytest.raises(InputError, match="HOST:BUSPORT"):
        JoinTarget.parse(address, SECRET, {})


@pytest.mark.parametrize(("is_auto", "count", "reason"), [(True, 9, "12 usable cores"), (False, 2, "manual")])
def test_auto_nodes_follow_the_placement_and_ports_of_the_cluster(
    monkeypatch, is_auto, count, reason
) -> None:
    monkeypatch.setattr(auto_nodes, "usable_cores_count", lambda: 12)
    monkeypatch.setattr(auto_nodes, "total_memory_bytes", lambda _pid: 64 << 30)
    joiner = joining_host()
    *sharded, last = joiner.cluster.cluster_map.shards
    cluster_map = attrs.evolve(
        joiner.cluster.cluster_map,
        shards=(*sharded, attrs.evolve(last, slots=(), plain_port=6379)),
        placement=Placement(is_auto=is_auto, replicas=2),
    )
    joiner.cluster = attrs.evolve(joiner.cluster, cluster_map=cluster_map)
    config = auto_nodes.with_auto_nodes(
        UpOptions(bind="10.0.0.2", has_auto_nodes=True), joiner
    ).config_for_join(joiner, Supplies())
    reported = auto_nodes.auto_node_count(config, cluster_map)
    assert len(config.sharded_nodes) == reported.count == count
    assert reason in reported.reason


def test_joining_host_replicates_and_serves_plain_port() -> None:
    joiner = joining_host()
    *sharded, last = joiner.cluster.cluster_map.shards
    shards = (*sharded, attrs.evolve(last, slots=(), plain_port=6379))
    joiner.cluster = attrs.evolve(
        joiner.cluster, cluster_map=attrs.evolve(joiner.cluster.cluster_map, shards=shards)
    )
    config = UpOptions(bind="10.0.0.2").config_for_join(joiner, Supplies())
    assert [(plan.replica_of, plan.plain_port) for plan in config.nodes if plan.plain_port] == [
        (last.primary_id, 6379)
    ]
    assert (config.plain_ports, config.relayed_ports) == ((6379,), ())
    assert UpOptions(bind="10.0.0.2", nodes=1).config_for_join(joiner, Supplies()).plain_ports == (6379,)
    with pytest.raises(InputError, match="port 6379 is a plain port of the cluster"):
        UpOptions(bind="10.0.0.2", port=6378).config_for_join(joiner, Supplies())


def test_joining_host_replicates_every_shard_by_default() -> None:
    replicated = {plan.replica_of for plan in joining_host().plan_nodes(port=7000, nodes=None, primaries=0)}
    assert replicated == {node_id(index) for index in range(3)}
    plans = joining_host().plan_nodes(port=7000, nodes=3, primaries=1)
    assert [plan.port for plan in plans] == [7000, 7001, 7002]
    assert [plan.replica_of is None for plan in plans] == [True, False, False]


def test_settings_are_inherited_except_paths_and_explicit_overrides() -> None:
    settings = joining_host().merge_settings({"maxmemory": "50mb"})
    assert settings == {"maxmemory": "50mb", "consistency": "acknowledged"}
    with pytest.raises(InputError, match="must be the same on all hosts, and the cluster uses --consistency"):
        joining_host().merge_settings({"consistency": "eventual"})
    with pytest.raises(InputError, match="the cluster uses --appendonly no"):
        joining_host().merge_settings({"appendonly": "yes"})
    assert joining_host().merge_settings({"appendonly": "no"})["appendonly"] == "no"


def test_joining_host_config_is_derived_from_cluster() -> None:
    up_options = UpOptions(
        bind="10.0.0.2", port=7100, hosts=HostOptions(join="10.0.0.1:17000", secret=SECRET)
    )
    config = up_options.config_for_join(joining_host(), Supplies())
    assert (config.secret, config.bus_secret) == ("of nodes", SECRET)
    assert (config.public_host, config.bus_port, len(config.nodes)) == ("10.0.0.2", 17000, 3)
    with pytest.raises(InputError, match="is already assigned to a node"):
        attrs.evolve(up_options, port=17000).config_for_join(joining_host(), Supplies())
    for announced, host in (("cache-2", "cache-2"), (None, "cache-2"), ("", "10.0.0.2")):
        config = HostOptions(announce_host=announced).applied_to(config, Supplies())
        assert config.public_host == host


@pytest.mark.parametrize(
    ("options", "bind", "has_moved", "announced"),
    [
        # The route to --join may use another interface until the private one is up.
        (HostOptions(join="10.0.1.1:17000"), "0.0.0.0", True, ""),
        (HostOptions(join="10.0.1.1:17000"), "0.0.0.0", False, "10.0.0.2"),
        (HostOptions(), "0.0.0.0", True, ""),
        (HostOptions(), "10.0.1.3", False, ""),
        (HostOptions(announce_host="10.0.0.2"), "0.0.0.0", True, "10.0.0.2"),
    ],
)
def test_only_a_detected_address_follows_the_machine(
    monkeypatch: pytest.MonkeyPatch, options: HostOptions, bind: str, announced: str, *, has_moved: bool
) -> None:
    monkeypatch.setattr(host_options, "is_foreign_ip", lambda _host: has_moved)
    joined = attrs.evolve(joining_host(), is_address_detected=True).host_config("0.0.0.0", {})
    config = options.applied_to(
        attrs.evolve(joined, host=bind, bind=bind),
        Supplies(address=host_options.retained_address(joined, bind)),
    )
    assert config.announce_host == announced
    assert (
        HostOptions(join=options.join)
        .applied_to(config, Supplies(address=host_options.retained_address(config, bind)))
        .announce_host
        == announced
    )


def test_joining_host_inherits_memory_limits_by_default() -> None:
    joiner = joining_host()
    ports = {"6379": {"maxmemory": "100mb"}}
    joiner.cluster = attrs.evolve(joiner.cluster, settings={}, cache="60%", port_settings=ports)
    config = UpOptions(bind="10.0.0.2").config_for_join(joiner, Supplies())
    assert (config.cache, config.port_settings) == ("60%", {6379: {"maxmemory": "100mb"}})
    config = UpOptions(bind="10.0.0.2", settings={"maxmemory": "50mb"}).config_for_join(joiner, Supplies())
    assert (config.cache, config.settings["maxmemory"]) == ("", "50mb")
    config = UpOptions(bind="10.0.0.2", cache="1gb").config_for_join(joining_host(), Supplies())
    assert (config.cache, config.settings) == ("1gb", {"consistency": "acknowledged"})


@pytest.mark.parametrize(
    ("up_options", "message"),
    [({"join": "10.0.0.1:17000"}, "--secret-file"), ({"primaries": 1}, "--primaries requires --join")],
)
def test_missing_join_option_is_named(up_options: dict[str, Any], message: str) -> None:
    with pytest.raises(InputError, match=message):
        HostOptions(**up_options).contact_cluster("127.0.0.1", 7000, {})


@pytest.mark.parametrize(("text", "message"), [("short", "at least 16 characters"), (None, "No such file")])
def test_short_or_missing_secret_is_rejected(tmp_path: Path, text: str | None, message: str) -> None:
    path = tmp_path / "secret"
    if text is not None:
        path.write_text(text)
    with pytest.raises(InputError, match=message):
        read_secret(path)


def test_status_warns_about_the_only_voter() -> None:
    other = HostRecord(host_id="b" * 40, bus_host="10.0.0.2", bus_port=17000)
    cluster_map = attrs.evolve(planned_cluster_map(), hosts=(HostRecord(host_id=HOST_ID), other))
    assert format_host_lines(cluster_map, HOST_ID, {other.host_id: "cannot talk to it"}) == [
        "host aaaaaaaa: this host, 6 nodes, voter",
        "host bbbbbbbb at 10.0.0.2:17000: no nodes, cannot talk to it",
        "host aaaaaaaa is the only voter: if it is lost, the cluster refuses writes (add a third "
        "host, which can be a `pycluster witness`)",
    ]


def test_host_is_needed_for_quorum_if_remaining_voters_lack_a_majority() -> None:
    cluster_map = planned_cluster_map()
    assert not is_needed_for_quorum(cluster_map, HOST_ID), "there are no other hosts"
    second, third = (HostRecord(host_id=digit * 40) for digit in "bc")
    two = attrs.evolve(cluster_map, hosts=(*cluster_map.hosts, second))
    assert is_needed_for_quorum(two, HOST_ID)
    assert not is_needed_for_quorum(two, second.host_id), "the second host is not a voter"
    voters = (HOST_ID, second.host_id, third.host_id)
    three = attrs.evolve(two, hosts=(*two.hosts, third), voters=voters, previous_voters=voters)
    assert not is_needed_for_quorum(three, HOST_ID)
    lost = attrs.evolve(three, hosts=(*two.hosts, attrs.evolve(third, is_fenced=True)))
    assert is_needed_for_quorum(lost, HOST_ID)


def test_join_retries_at_new_coordinator_if_old_one_is_unreachable(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    joiner, other = joining_host(), "d" * 40
    [host] = joiner.cluster.cluster_map.hosts
    hosts = (
        attrs.evolve(host, bus_host="10.0.0.9", bus_port=17000),
        HostRecord(host_id=other, bus_host="10.0.0.3", bus_port=17000),
    )
    joiner.cluster = attrs.evolve(
        joiner.cluster, cluster_map=attrs.evolve(joiner.cluster.cluster_map, hosts=hosts)
    )
    requests = []

    def fake_query_bus(
        target: JoinTarget, _me: object, request: object, _kind: object
    ) -> tuple[Any, None, str]:
        requests.append((target.host, type(request).__name__))
        if target.host == "10.0.0.9":
            raise UnreachableError("it is lost")
        if isinstance(request, JoinRequest):
            return JoinReply(cluster_map=joiner.cluster.cluster_map), None, ""
        return attrs.evolve(joiner.cluster, coordinator=other), None, ""

    monkeypatch.setattr("pycluster.supervisor.changes.joining.query_remote_bus", fake_query_bus)
    joiner.join(UpOptions(bind="10.0.0.2").config_for_join(joiner, Supplies()))
    assert requests == [
        ("10.0.0.9", "JoinRequest"),
        ("10.0.0.1", "ClusterInfoRequest"),
        ("10.0.0.3", "JoinRequest"),
    ]


def test_joining_host_merges_cluster_users_with_its_own() -> None:
    joining = joining_host()
    joining = attrs.evolve(joining, cluster=attrs.evolve(joining.cluster, settings={"user": "bob on\ncy on"}))
    assert joining.merge_settings({"user": "bob off\neve on"})["user"] == "cy on\nbob off\neve on"


def test_join_retries_at_new_coordinator_after_no_quorum(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    joiner, other = joining_host(), "d" * 40
    hosts = (
        *joiner.cluster.cluster_map.hosts,
        HostRecord(host_id=other, bus_host="10.0.0.3", bus_port=17000),
    )
    joiner.cluster = attrs.evolve(
        joiner.cluster, cluster_map=attrs.evolve(joiner.cluster.cluster_map, hosts=hosts)
    )
    requests = []

    def fake_query_bus(
        target: JoinTarget, _me: object, request: object, _kind: object
    ) -> tuple[Any, None, str]:
        if not isinstance(request, JoinRequest):
            return attrs.evolve(joiner.cluster, coordinator=other), None, ""
        requests.append(target.host)
        if target.host == "10.0.0.3":
            return JoinReply(cluster_map=joiner.cluster.cluster_map), None, ""
        return JoinReply(problem=NO_QUORUM_ERROR), None, ""

    monkeypatch.setattr("pycluster.supervisor.changes.joining.query_remote_bus", fake_query_bus)
    joiner.join(UpOptions(bind="10.0.0.2").config_for_join(joiner, Supplies()))
    assert requests == ["10.0.0.1", "10.0.0.3"]


def script_join_replies(
    monkeypatch: pytest.MonkeyPatch, joiner: JoiningHost, *outcomes: JoinReply | InputError
) -> list[JoinRequest]:
    """Answer the join requests with `outcomes` in turn. Return the list that receives the requests."""
    requests: list[JoinRequest] = []

    def fake_query_bus(_target: object, _me: object, request: object, _kind: object) -> tuple[Any, None, str]:
        if not isinstance(request, JoinRequest):
            return joiner.cluster, None, ""
        requests.append(request)
        if isinstance(outcome := outcomes[len(requests) - 1], InputError):
            raise outcome
        return outcome, None, ""

    monkeypatch.setattr("pycluster.supervisor.changes.joining.query_remote_bus", fake_query_bus)
    return requests


def test_join_repeats_the_same_request_while_the_cluster_is_busy(monkeypatch: pytest.MonkeyPatch) -> None:
    joiner = joining_host()
    requests = script_join_replies(
        monkeypatch,
        joiner,
        JoinReply(problem=NO_QUORUM_ERROR),
        JoinReply(problem=COORDINATOR_CHANGED_ERROR),
        UndecidedError("timed out"),
        UnreachableError("timed out"),
        JoinReply(cluster_map=joiner.cluster.cluster_map),
    )
    cluster_map, _ = joiner.join(UpOptions(bind="10.0.0.2").config_for_join(joiner, Supplies()))
    assert cluster_map == joiner.cluster.cluster_map
    assert requests == [requests[0]] * 5


@pytest.mark.parametrize(
    ("problem", "timeout_ms", "message"),
    [
        (NO_QUORUM_ERROR, 0, "could not decide.*recover --lost bbbbbbbb"),
        ("Slot 1 is already busy", 60_000, "rejected this host: Slot 1"),
    ],
)
def test_join_ends_at_its_timeout_or_at_a_rejection(
    monkeypatch: pytest.MonkeyPatch, problem: str, timeout_ms: int, message: str
) -> None:
    joiner = joining_host()
    requests = script_join_replies(monkeypatch, joiner, JoinReply(problem=problem))
    with pytest.raises(InputError, match=message):
        joiner.join(UpOptions(bind="10.0.0.2").config_for_join(joiner, Supplies()), timeout_ms=timeout_ms)
    assert len(requests) == 1
