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


def test_barrier_completes_after_all_other_nodes_acknowledge_it() -> None:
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


def test_ack_covers_earlier_barriers_but_not_later_ones() -> None:
    checks = connected(A, B)
    checks.handle_barrier(A, 1)
    checks.handle_barrier(A, 2)
    question = checks.take_barrier(B)
    assert question is not None
    checks.handle_barrier(A, 3)
    assert checks.handle_ack(B, question) == {A}
    assert checks.take_ack(A) == 2


def test_barrier_completes_when_no_other_node_is_connected() -> None:
    checks = connected(A, B)
    checks.handle_barrier(A, 1)
    assert checks.handle_lost(B) == {A}
    assert checks.take_ack(A) == 1
    assert checks.handle_barrier(A, 2) == {A}
    assert checks.take_ack(A) == 2


def test_reconnected_node_gets_no_ack_for_its_old_barrier() -> None:
    checks = connected(A, B)
    checks.handle_barrier(A, 9)
    question = checks.take_barrier(B)
    assert question is not None
    checks.handle_lost(A)
    checks.handle_connected(A)
    assert checks.handle_ack(B, question) == frozenset()
    assert checks.take_ack(A) is None


def test_pending_barriers_are_bounded_when_a_node_hangs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pubsub_checks, "PENDING_BARRIERS_MAX", 2)
    checks = connected(A, B, C)
    for node_id in (A, C, C):
        checks.handle_barrier(node_id, 1)
    question = checks.take_barrier(B)
    assert question is not None
    checks.handle_ack(A, question)
    assert checks.handle_ack(B, question) == {C}
    assert checks.take_ack(A) is None


def test_new_bus_waits_for_expected_nodes_to_connect() -> None:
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


def test_barrier_from_a_host_is_not_forwarded_to_other_hosts() -> None:
    checks = connected(A, B)
    for host in (C, "d" * 40):
        checks.handle_connected(host, is_host=True)
    assert checks.handle_barrier(A, 1) == {B, C, "d" * 40}
    assert checks.handle_barrier(C, 1) == {A, B}


def test_new_bus_waits_for_expected_hosts_to_connect() -> None:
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


def test_barrier_from_a_host_that_is_not_connected_yet_is_acked_on_connect() -> None:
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
