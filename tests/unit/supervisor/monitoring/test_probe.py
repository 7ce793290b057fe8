"""The status probe of a node: parsing of CLUSTER INFO, CLUSTER NODES and INFO replies."""

import pytest
from unit.supervisor.samples import run_query

from pycluster.supervisor.monitoring.connections.exchange import ProbeError
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.monitoring.node_problems import memory_advice
from pycluster.supervisor.monitoring.queries import STATUS_QUERY

A, B = "a" * 40, "b" * 40
NODES = (
    f"{A} 127.0.0.1:7000@0,host myself,master - 0 0 3 connected 0-5460 9000 [93->-{B}]\n"
    f"{B} 127.0.0.1:7001@0 slave {A} 0 0 3 connected\n"
)
REPLICATION = "# Replication\r\nrole:slave\r\nmaster_link_status:up\r\nmaster_repl_offset:42\r\n"
INFO = "cluster_state:ok\r\ncluster_slots_assigned:16384\r\n"


def _bulk(text: str) -> bytes:
    return b"$%d\r\n%s\r\n" % (len(text), text.encode())


REPLIES = _bulk(INFO) + _bulk(NODES) + _bulk(REPLICATION)


def _probe(*replies: str | bytes, piece: int = 1_000, is_plain: bool = False) -> NodeInfo:
    return run_query(STATUS_QUERY, *replies, piece=piece, is_plain=is_plain)


@pytest.mark.parametrize("piece", [1, 7, 1_000])
def test_parsing_is_independent_of_chunk_boundaries(piece: int) -> None:
    node_reply = _probe(REPLIES, piece=piece)
    assert node_reply.state_ok
    assert node_reply.myself == A
    assert node_reply.roles[A].slots == ((0, 5460), (9000, 9000))
    assert (node_reply.offset, node_reply.link) == (42, "up")
    assert (node_reply.roles[B].role, node_reply.roles[B].primary_id) == ("replica", A)


def test_loading_state_is_parsed() -> None:
    assert _probe(INFO, NODES, REPLICATION + "# Persistence\r\nloading:1\r\n").is_loading
    assert not _probe(INFO, NODES, REPLICATION + "# Persistence\r\nloading:0\r\n").is_loading


def test_failed_save_or_aof_rewrite_is_reported() -> None:
    good = REPLICATION + "rdb_last_bgsave_status:ok\r\naof_last_write_status:ok\r\n"
    assert _probe(INFO, NODES, good).problems.disk == ""
    bad = good.replace("bgsave_status:ok", "bgsave_status:err")
    assert _probe(INFO, NODES, bad).problems.disk == "could not save its RDB snapshot"
    rewritten = good + "aof_enabled:%d\r\naof_last_bgrewrite_status:err\r\n"
    expected = "could not rewrite its append-only file"
    assert _probe(INFO, NODES, rewritten % 1).problems.disk == expected
    assert _probe(INFO, NODES, rewritten % 0).problems.disk == ""


@pytest.mark.parametrize(
    ("policy", "expires", "used_bytes", "is_refusing"),
    [
        ("noeviction", 9, 20_957_504, True),
        ("noeviction", 0, 20_000_000, False),
        ("volatile-lru", 0, 20_980_000, True),
        ("volatile-lru", 9, 20_980_000, False),
        ("allkeys-lru", 0, 20_980_000, False),
    ],
)
def test_primary_refusing_writes_with_oom_is_reported(
    policy: str, expires: int, used_bytes: int, is_refusing: bool
) -> None:
    memory = f"used_memory:{used_bytes}\r\nmaxmemory:20971520\r\nmaxmemory_policy:{policy}\r\n"
    info = REPLICATION + memory + f"db0:keys=9,expires={expires},avg_ttl=0\r\n"
    assert _probe(INFO, NODES, info).problems.memory == ""
    problem = _probe(INFO, NODES, info.replace("slave", "master")).problems.memory
    assert ("maxmemory (20.0 MiB) is reached" in problem) is is_refusing


@pytest.mark.parametrize(
    ("policy", "percent", "is_reported"),
    [
        ("noeviction", 89, False),
        ("noeviction", 91, True),
        ("volatile-lru", 97, True),
        ("allkeys-lru", 97, False),
        pytest.param("noeviction", 100, False, id="reported as full"),
    ],
)
def test_nearly_full_primary_that_cannot_evict_is_reported(
    policy: str, percent: int, is_reported: bool
) -> None:
    memory = f"used_memory:{percent << 20}\r\nmaxmemory:{100 << 20}\r\nmaxmemory_policy:{policy}\r\n"
    assert _probe(INFO, NODES, REPLICATION + memory).problems.memory_warning == ""
    warning = _probe(INFO, NODES, REPLICATION.replace("slave", "master") + memory).problems.memory_warning
    assert (f"uses {percent} % of maxmemory (100.0 MiB)" in warning) is is_reported


@pytest.mark.parametrize(
    ("stats", "is_refusing"),
    [
        ("current_eviction_exceeded_time:1000\r\nerrorstat_OOM:count=3\r\n", True),
        pytest.param("current_eviction_exceeded_time:9000\r\n", False, id="maxmemory lowered"),
        pytest.param("current_eviction_exceeded_time:9\r\nerrorstat_OOM:count=3\r\n", False, id="evicting"),
    ],
)
@pytest.mark.parametrize("policy", ["allkeys-lru", "volatile-ttl"])
def test_primary_with_only_protected_keys_is_reported_as_refusing_writes(
    policy: str, stats: str, is_refusing: bool
) -> None:
    memory = f"used_memory:21031584\r\nmaxmemory:20971520\r\nmaxmemory_policy:{policy}\r\n"
    info = REPLICATION.replace("slave", "master") + memory + "db0:keys=9,expires=9,avg_ttl=0\r\n" + stats
    problem = _probe(INFO, NODES, info).problems.memory
    assert problem.endswith("no evictable keys remain") is is_refusing


@pytest.mark.parametrize(
    ("used", "limit", "is_refusing"), [(99, 100, False), (100, 100, True), (100, 0, False)]
)
def test_primary_at_its_coordination_limit_is_reported(used: int, limit: int, is_refusing: bool) -> None:
    memory = "used_memory:1000\r\nmaxmemory:20971520\r\nmaxmemory_policy:allkeys-lru\r\n"
    memory += f"used_memory_coordination:{used}\r\nmaxmemory_coordination:{limit}\r\n"
    problem = _probe(INFO, NODES, REPLICATION.replace("slave", "master") + memory).problems.memory
    assert ("coordination-memory-max" in problem) is is_refusing


def test_stalled_replication_link_is_reported_after_five_seconds() -> None:
    lines = "master_link_problem:lost the primary: closed\r\nmaster_link_problem_since_seconds:%d\r\n"
    assert _probe(INFO, NODES, REPLICATION + lines % 4).problems.link == ""
    expected = "has made no replication progress for 5 s: lost the primary: closed"
    assert _probe(INFO, NODES, REPLICATION + lines % 5).problems.link == expected
    primary = REPLICATION.replace("slave", "master") + "connected_slaves:1\r\n"
    primary += "slave0:ip=::1,port=7001,state=online,offset=1,lag=0,type=replica\r\n"
    assert _probe(INFO, NODES, primary).problems.link == ""
    behind = _probe(INFO, NODES, primary + "slave0_behind:seconds=9,bytes=30\r\n").problems.link
    assert behind == "has a replica that has been lagging for 9 s: ::1:7001 is 30 bytes behind"


def test_failed_replicated_commands_are_counted() -> None:
    assert _probe(INFO, NODES, REPLICATION).number("master_commands_not_run") == 0
    assert (
        _probe(INFO, NODES, REPLICATION + "master_commands_not_run:2\r\n").number("master_commands_not_run")
        == 2
    )


def test_link_state_reflects_full_sync_and_is_absent_on_a_primary() -> None:
    loading = REPLICATION.replace("up", "down") + "master_sync_in_progress:1\r\n"
    assert _probe(INFO, NODES, loading).link == "sync"
    primary = REPLICATION.replace("slave", "master")
    assert _probe(INFO, NODES, primary).link is None


def test_cluster_state_fail_is_not_ok() -> None:
    assert not _probe(INFO.replace("ok", "fail"), NODES, REPLICATION).state_ok


@pytest.mark.parametrize(
    "data",
    [
        pytest.param(b"-NOAUTH Authentication required.\r\n" * 3, id="error reply"),
        pytest.param(b":1\r\n" * 3, id="integer reply"),
        pytest.param(
            _bulk(INFO) + _bulk(NODES.replace("myself,", "")) + _bulk(REPLICATION), id="no myself flag"
        ),
        pytest.param(_bulk(INFO) + _bulk("nonsense\n") + _bulk(REPLICATION), id="invalid nodes line"),
        pytest.param(
            _bulk(INFO) + _bulk(NODES.replace("9000", "9x")) + _bulk(REPLICATION), id="invalid slot"
        ),
        pytest.param(_bulk(INFO) + _bulk(NODES) + _bulk("role:slave\r\n"), id="no offset"),
    ],
)
def test_invalid_reply_raises_probe_error(data: bytes) -> None:
    with pytest.raises(ProbeError):
        _probe(data)


def test_plain_port_node_is_probed_with_info_only() -> None:
    replica = (
        f"node_id:{A}\r\nrole:slave\r\nmaster_port:7006\r\nmaster_link_status:up\r\nmaster_repl_offset:4\r\n"
    )
    node_reply = _probe(_bulk(replica), is_plain=True)
    role = node_reply.roles[node_reply.myself]
    assert (node_reply.state_ok, node_reply.myself, role.role, role.primary_port) == (
        True,
        A,
        "replica",
        7006,
    )
    # A replica that has just started has no primary yet.
    assert not _probe(replica.replace("7006", "0"), is_plain=True).state_ok
    assert _probe(f"node_id:{A}\r\nrole:master\r\nmaster_repl_offset:4\r\n", is_plain=True).state_ok
    with pytest.raises(ProbeError):
        _probe("role:master\r\n", is_plain=True)


def test_memory_advice_is_given_only_for_clearly_higher_hit_rate() -> None:
    advice = {
        "advice_hit_rate": "70.0",
        "advice_hit_rate_allkeys-lfu": "72.9",
        "advice_hit_rate_memory_125": "72",
    }
    assert memory_advice({}) == memory_advice(advice) == ""
    message = memory_advice({**advice, "advice_hit_rate_memory_125": "74.4"})
    assert message == "would have a hit rate of 74 % with 25 % more memory, up from 70 %"
    # Changing the policy costs nothing, so it is preferred over more memory.
    message = memory_advice(
        {**advice, "advice_hit_rate_memory_125": "80", "advice_hit_rate_allkeys-s3fifo": "75"}
    )
    assert message == "would have a hit rate of 75 % with maxmemory-policy allkeys-s3fifo, up from 70 %"
