"""A subscription barrier completes once all other nodes have acknowledged it or disconnected."""

import pytest

from pycluster.cluster.pubsub import barriers as pubsub_checks
from pycluster.cluster.pubsub.barriers import SubscriptionBarriers

A, B, C = "a" * 40, "b" * 40, "c" * 40


def connected(*node_ids: str) -> SubscriptionBarriers:
    checks = SubscriptionBarriers()
    for node_id in node_ids:
        checks.handle_connected(node_id)
    return checks


def test_all_others_are_asked_and_then_the_node_is_answered() -> None:
    checks = connected(A, B, C)
    assert checks.handle_barrier(A, 7) == {B, C}
    assert checks.take_barrier(A) is None
    question = checks.take_barrier(B)
    assert question is not None
    assert question == checks.take_barrier(C)
    assert checks.take_barrier(B) is None
    assert checks.handle_ack(B, question) == frozenset()
    assert checks.take_ack(A) is None
    assert checks.handle_ack(C, question) == {A}
    assert checks.take_ack(A) == 7
    assert checks.take_ack(A) is None


def test_one_answer_counts_for_all_questions_up_to_it_and_for_none_behind() -> None:
    checks = connected(A, B)
    checks.handle_barrier(A, 1)
    checks.handle_barrier(A, 2)
    question = checks.take_barrier(B)
    assert question is not None
    checks.handle_barrier(A, 3)
    assert checks.handle_ack(B, question) == {A}
    assert checks.take_ack(A) == 2


def test_nobody_waits_for_a_node_that_is_gone_or_alone() -> None:
    checks = connected(A, B)
    checks.handle_barrier(A, 1)
    assert checks.handle_lost(B) == {A}
    assert checks.take_ack(A) == 1
    assert checks.handle_barrier(A, 2) == {A}
    assert checks.take_ack(A) == 2


def test_a_node_that_comes_back_is_not_answered_what_it_asked_before() -> None:
    checks = connected(A, B)
    checks.handle_barrier(A, 9)
    question = checks.take_barrier(B)
    assert question is not None
    checks.handle_lost(A)
    checks.handle_connected(A)
    assert checks.handle_ack(B, question) == frozenset()
    assert checks.take_ack(A) is None


def test_checks_that_a_hanging_node_leaves_open_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pubsub_checks, "PENDING_BARRIERS_MAX", 2)
    checks = connected(A, B, C)
    for node_id in (A, C, C):
        checks.handle_barrier(node_id, 1)
    question = checks.take_barrier(B)
    assert question is not None
    checks.handle_ack(A, question)
    assert checks.handle_ack(B, question) == {C}
    assert checks.take_ack(A) is None


def test_nodes_that_live_are_waited_for_until_they_have_connected_to_a_new_bus() -> None:
    checks = SubscriptionBarriers(expected=(A, B, C))
    checks.handle_connected(A)
    assert checks.handle_barrier(A, 7) == frozenset()
    checks.handle_connected(B)
    question = checks.take_barrier(B)
    assert question is not None
    assert checks.handle_ack(B, question) == frozenset()
    # C never connects.
    assert checks.stop_expecting() == {A}
    assert checks.take_ack(A) == 7
    checks.handle_connected(C)
    assert checks.take_barrier(C) is None


def test_a_host_is_asked_for_its_nodes_and_asks_no_other_host() -> None:
    checks = connected(A, B)
    for host in (C, "d" * 40):
        checks.handle_connected(host, is_host=True)
    assert checks.handle_barrier(A, 1) == {B, C, "d" * 40}
    assert checks.handle_barrier(C, 1) == {A, B}


def test_other_hosts_are_waited_for_until_they_have_connected_to_a_new_bus() -> None:
    checks = SubscriptionBarriers(expected_hosts=(B, C))
    checks.handle_connected(A)
    assert checks.handle_barrier(A, 7) == frozenset()
    checks.handle_connected(B, is_host=True)
    question = checks.take_barrier(B)
    assert question is not None
    # B's barrier on behalf of its own nodes does not wait for the third host.
    assert checks.handle_barrier(B, 3) == {A}
    own = checks.take_barrier(A)
    assert own is not None
    assert checks.handle_ack(A, own) == {B}
    assert checks.handle_ack(B, question) == frozenset()
    assert checks.stop_expecting() == {A}
    assert checks.take_ack(A) == 7


def test_a_host_that_asks_before_it_has_connected_is_answered_when_it_has() -> None:
    checks = connected(A)
    assert checks.handle_barrier(B, 5) == {A}
    question = checks.take_barrier(A)
    assert question is not None
    assert checks.handle_ack(A, question) == frozenset()
    checks.handle_connected(B, is_host=True)
    assert checks.take_ack(B) == 5
    # The ack is dropped if the host may have restarted in the meantime.
    checks.handle_lost(B)
    checks.handle_barrier(B, 6)
    checks.drop_barriers(B)
    checks.handle_connected(B, is_host=True)
    assert checks.take_ack(B) is None
