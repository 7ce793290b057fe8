"""How hellos, exits, missed heartbeats and delayed checks affect the health of a host's nodes."""

import pytest
from unit.cluster.plans import incarnation_of, node_id

from pycluster.cluster.controller.node_health import EXITED_INCARNATIONS_MAX, HelloRefusedError, NodeHealth
from pycluster.cluster.controller.progress import Activity
from pycluster.cluster.messages.incarnations import ReplicationState
from pycluster.cluster.view import Health, LinkState

TIMEOUT_MS = 2_000
CHECK_INTERVAL_MS = 200


def new_health() -> NodeHealth:
    return NodeHealth([node_id(0), node_id(1)], node_timeout_ms=TIMEOUT_MS, now_ms=0)


def health(nodes: NodeHealth, index: int) -> Health:
    return nodes.node_states[node_id(index)].health


def run_checks(nodes: NodeHealth, responsive: set[str], *, since_ms: int, until_ms: int) -> list[object]:
    """Run the health check at its regular interval; return the incarnations that were found to be hung."""
    return [
        run
        for now_ms in range(since_ms, until_ms, CHECK_INTERVAL_MS)
        for run in nodes.check(dict.fromkeys(responsive, Activity.PROGRESS), now_ms=now_ms, unix_ms=now_ms)
    ]


def test_node_is_reported_as_loading_until_it_sends_hello():
    nodes = new_health()
    assert health(nodes, 0) is Health.LOADING
    nodes.handle_hello(incarnation_of(0), 1, "127.0.0.1", 7000, unix_ms=77)
    node_state = nodes.node_states[node_id(0)]
    assert (node_state.health, node_state.link, node_state.incarnation, node_state.changed_unix_ms) == (
        Health.ONLINE,
        LinkState.CONNECTED,
        incarnation_of(0),
        77,
    )


def test_hello_from_an_unknown_node_is_refused():
    with pytest.raises(HelloRefusedError, match="not a member"):
        new_health().handle_hello(incarnation_of(7), 1, "127.0.0.1", 7000, unix_ms=0)


def test_exited_node_is_marked_failed_until_it_restarts():
    nodes = new_health()
    nodes.handle_hello(incarnation_of(1), 1, "127.0.0.1", 7000, unix_ms=0)
    nodes.handle_exited(incarnation_of(1), unix_ms=5)
    assert health(nodes, 1) is Health.FAIL
    nodes.handle_started(incarnation_of(1, 2), 2, unix_ms=6)
    assert health(nodes, 1) is Health.FAIL
    nodes.handle_hello(incarnation_of(1, 2), 2, "127.0.0.1", 7000, unix_ms=9)
    assert health(nodes, 1) is Health.ONLINE


def test_new_incarnation_implies_that_the_previous_one_has_exited():
    nodes = new_health()
    assert not nodes.has_exited(incarnation_of(1))
    nodes.handle_started(incarnation_of(1, 2), 2, unix_ms=0)
    assert (nodes.has_exited(incarnation_of(1)), nodes.has_exited(incarnation_of(1, 2))) == (True, False)
    nodes.handle_exited(incarnation_of(1, 2), unix_ms=5)
    assert (nodes.has_exited(incarnation_of(1)), nodes.has_exited(incarnation_of(1, 2))) == (True, True)
    assert not nodes.has_exited(incarnation_of(0))


def test_hello_from_an_exited_incarnation_is_refused():
    nodes = new_health()
    nodes.handle_exited(incarnation_of(1), unix_ms=0)
    with pytest.raises(HelloRefusedError, match="already exited"):
        nodes.handle_hello(incarnation_of(1), 1, "127.0.0.1", 7000, unix_ms=0)


def test_late_events_from_an_old_incarnation_are_ignored():
    nodes = new_health()
    nodes.handle_hello(incarnation_of(1, 2), 2, "127.0.0.1", 7000, unix_ms=0)
    nodes.handle_started(incarnation_of(1), 1, unix_ms=0)
    nodes.handle_exited(incarnation_of(1), unix_ms=0)
    nodes.handle_link_lost(incarnation_of(1), unix_ms=0)
    assert nodes.node_states[node_id(1)].link is LinkState.CONNECTED
    assert health(nodes, 1) is Health.ONLINE


def test_hello_marks_the_previous_incarnation_as_exited():
    nodes = new_health()
    nodes.handle_hello(incarnation_of(1), 1, "127.0.0.1", 7000, unix_ms=0)
    nodes.handle_hello(incarnation_of(1, 2), 2, "127.0.0.1", 7000, unix_ms=0)
    assert nodes.has_exited(incarnation_of(1))
    with pytest.raises(HelloRefusedError, match="already exited"):
        nodes.handle_hello(incarnation_of(1), 1, "127.0.0.1", 7000, unix_ms=0)


def test_stopped_node_becomes_pfail_and_is_killed_after_the_node_timeout():
    nodes = new_health()
    nodes.handle_hello(incarnation_of(0), 1, "127.0.0.1", 7000, unix_ms=0)
    nodes.handle_hello(incarnation_of(1), 1, "127.0.0.1", 7000, unix_ms=0)
    assert run_checks(nodes, {node_id(0)}, since_ms=0, until_ms=TIMEOUT_MS) == []
    assert health(nodes, 1) is Health.ONLINE
    assert run_checks(nodes, {node_id(0)}, since_ms=TIMEOUT_MS, until_ms=TIMEOUT_MS + CHECK_INTERVAL_MS) == [
        incarnation_of(1)
    ]
    assert (health(nodes, 0), health(nodes, 1)) == (Health.ONLINE, Health.PFAIL)


def test_node_that_resumes_within_the_timeout_is_not_suspected():
    nodes = new_health()
    nodes.handle_hello(incarnation_of(1), 1, "127.0.0.1", 7000, unix_ms=0)
    run_checks(nodes, set(), since_ms=0, until_ms=TIMEOUT_MS)
    run_checks(nodes, {node_id(1)}, since_ms=TIMEOUT_MS, until_ms=TIMEOUT_MS + CHECK_INTERVAL_MS)
    assert run_checks(nodes, set(), since_ms=TIMEOUT_MS + CHECK_INTERVAL_MS, until_ms=2 * TIMEOUT_MS) == []


def test_delayed_health_check_marks_no_node_as_pfail():
    nodes = new_health()
    nodes.handle_hello(incarnation_of(1), 1, "127.0.0.1", 7000, unix_ms=0)
    assert nodes.check({}, now_ms=3_600_000, unix_ms=0) == []
    assert health(nodes, 1) is Health.ONLINE


def test_disconnected_but_live_node_becomes_pfail_and_is_not_killed():
    nodes = new_health()
    nodes.handle_started(incarnation_of(1), 1, unix_ms=0)
    assert run_checks(nodes, {node_id(1)}, since_ms=0, until_ms=2 * TIMEOUT_MS) == []
    assert health(nodes, 1) is Health.PFAIL
    nodes.handle_hello(incarnation_of(1), 1, "127.0.0.1", 7000, unix_ms=0)
    assert health(nodes, 1) is Health.ONLINE


def test_disconnected_node_is_killed_only_after_a_whole_timeout_without_progress():
    nodes = new_health()
    nodes.handle_started(incarnation_of(1), 1, unix_ms=0)
    run_checks(nodes, {node_id(1)}, since_ms=0, until_ms=2 * TIMEOUT_MS + 1)
    assert (
        run_checks(nodes, set(), since_ms=2 * TIMEOUT_MS + CHECK_INTERVAL_MS, until_ms=3 * TIMEOUT_MS) == []
    )
    assert nodes.check({}, now_ms=3 * TIMEOUT_MS, unix_ms=0) == [incarnation_of(1)]


def test_replication_state_is_dropped_when_the_connection_is_lost():
    nodes = new_health()
    nodes.handle_hello(incarnation_of(0), 1, "127.0.0.1", 7000, unix_ms=0)
    nodes.update_replication_state(incarnation_of(0), ReplicationState(offset=5))
    assert [report.data for report in nodes.reports()] == [ReplicationState(offset=5)]
    nodes.handle_link_lost(incarnation_of(0), unix_ms=0)
    assert [(report.is_connected, report.data) for report in nodes.reports()] == [(False, None)]


def test_list_of_exited_incarnations_is_bounded():
    nodes = new_health()
    for run in range(1, EXITED_INCARNATIONS_MAX + 10):
        nodes.handle_exited(incarnation_of(1, run), unix_ms=0)
    with pytest.raises(HelloRefusedError):
        nodes.handle_hello(incarnation_of(1, EXITED_INCARNATIONS_MAX + 9), 1, "127.0.0.1", 7000, unix_ms=0)
    assert len(nodes.node_states[node_id(1)].exited_run_ids) == EXITED_INCARNATIONS_MAX
