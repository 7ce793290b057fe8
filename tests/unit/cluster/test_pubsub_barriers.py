"""A subscription barrier completes once all other nodes have acknowledged it or disconnected."""

import pytest

from pycluster.cluster.pubsub import barriers as pubsub_checks
from pycluster.cluster.pubsub.barriers import SubscriptionBarriers

A, B, C = "a" * 40, "b" * 40, "c" * 40


def connected(*node_ids: str) -> SubscriptionBarriers:
    barriers = SubscriptionBarriers()
    for node_id in node_ids:
        barriers.handle_connected(node_id)
    return barriers


def test_barrier_completes_after_all_other_nodes_acknowledge_it() -> None:
    barriers = connected(A, B, C)
    assert barriers.handle_barrier(A, 7) == {B, C}
    assert barriers.take_barrier(A) is None
    seq = barriers.take_barrier(B)
    assert seq is not None
    assert seq == barriers.take_barrier(C)
    assert barriers.take_barrier(B) is None
    assert barriers.handle_ack(B, seq) == frozenset()
    assert barriers.take_ack(A) is None
    assert barriers.handle_ack(C, seq) == {A}
    assert barriers.take_ack(A) == 7
    assert barriers.take_ack(A) is None


def test_ack_covers_earlier_barriers_but_not_later_ones() -> None:
    barriers = connected(A, B)
    barriers.handle_barrier(A, 1)
    barriers.handle_barrier(A, 2)
    seq = barriers.take_barrier(B)
    assert seq is not None
    barriers.handle_barrier(A, 3)
    assert barriers.handle_ack(B, seq) == {A}
    assert barriers.take_ack(A) == 2


def test_barrier_completes_when_no_other_node_is_connected() -> None:
    barriers = connected(A, B)
    barriers.handle_barrier(A, 1)
    assert barriers.handle_disconnected(B) == {A}
    assert barriers.take_ack(A) == 1
    assert barriers.handle_barrier(A, 2) == {A}
    assert barriers.take_ack(A) == 2


def test_reconnected_node_gets_no_ack_for_its_old_barrier() -> None:
    barriers = connected(A, B)
    barriers.handle_barrier(A, 9)
    seq = barriers.take_barrier(B)
    assert seq is not None
    barriers.handle_disconnected(A)
    barriers.handle_connected(A)
    assert barriers.handle_ack(B, seq) == frozenset()
    assert barriers.take_ack(A) is None


def test_pending_barriers_are_bounded_when_a_node_hangs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pubsub_checks, "PENDING_BARRIERS_MAX", 2)
    barriers = connected(A, B, C)
    for node_id in (A, C, C):
        barriers.handle_barrier(node_id, 1)
    seq = barriers.take_barrier(B)
    assert seq is not None
    barriers.handle_ack(A, seq)
    assert barriers.handle_ack(B, seq) == {C}
    assert barriers.take_ack(A) is None


def test_new_bus_waits_for_expected_nodes_to_connect() -> None:
    barriers = SubscriptionBarriers(expected=(A, B, C))
    barriers.handle_connected(A)
    assert barriers.handle_barrier(A, 7) == frozenset()
    barriers.handle_connected(B)
    seq = barriers.take_barrier(B)
    assert seq is not None
    assert barriers.handle_ack(B, seq) == frozenset()
    # C never connects.
    assert barriers.stop_waiting_for_peers() == {A}
    assert barriers.take_ack(A) == 7
    barriers.handle_connected(C)
    assert barriers.take_barrier(C) is None


def test_barrier_from_a_host_is_not_forwarded_to_other_hosts() -> None:
    barriers = connected(A, B)
    for host in (C, "d" * 40):
        barriers.handle_connected(host, is_host=True)
    assert barriers.handle_barrier(A, 1) == {B, C, "d" * 40}
    assert barriers.handle_barrier(C, 1) == {A, B}


def test_new_bus_waits_for_expected_hosts_to_connect() -> None:
    barriers = SubscriptionBarriers()
    barriers.set_expected_hosts(frozenset({B, C}))
    barriers.handle_connected(A)
    assert barriers.handle_barrier(A, 7) == frozenset()
    barriers.handle_connected(B, is_host=True)
    seq = barriers.take_barrier(B)
    assert seq is not None
    # B's barrier on behalf of its own nodes does not wait for the third host.
    assert barriers.handle_barrier(B, 3) == {A}
    local_seq = barriers.take_barrier(A)
    assert local_seq is not None
    assert barriers.handle_ack(A, local_seq) == {B}
    assert barriers.handle_ack(B, seq) == frozenset()
    assert barriers.stop_waiting_for_peers() == frozenset()
    assert barriers.set_expected_hosts(frozenset({B})) == {A}
    assert barriers.take_ack(A) == 7


def test_barrier_waits_for_a_disconnected_host_until_it_returns() -> None:
    barriers = connected(A)
    barriers.set_expected_hosts(frozenset({B}))
    barriers.handle_connected(B, is_host=True)
    barriers.handle_barrier(A, 1)
    assert barriers.handle_disconnected(B) == frozenset()
    assert barriers.handle_barrier(A, 2) == frozenset()
    barriers.handle_connected(B, is_host=True)
    seq = barriers.take_barrier(B)
    assert seq is not None
    assert barriers.handle_ack(B, seq) == {A}
    assert barriers.take_ack(A) == 2


def test_barrier_from_an_unconnected_host_is_acked_on_connect() -> None:
    barriers = connected(A)
    assert barriers.handle_barrier(B, 5) == {A}
    seq = barriers.take_barrier(A)
    assert seq is not None
    assert barriers.handle_ack(A, seq) == frozenset()
    barriers.handle_connected(B, is_host=True)
    assert barriers.take_ack(B) == 5
    # The ack is dropped if the host may have restarted in the meantime.
    barriers.handle_disconnected(B)
    barriers.handle_barrier(B, 6)
    barriers.drop_barriers(B)
    barriers.handle_connected(B, is_host=True)
    assert barriers.take_ack(B) is None
