"""Comparison of replication positions, and when a replica is up to date."""

import attrs
import pytest
from unit.cluster.plans import incarnation_of, run_id

from pycluster.cluster.controller.incarnation_table import is_up_to_date
from pycluster.cluster.messages.incarnations import IncarnationReport, ReplicationState
from pycluster.cluster.replication_position import ReplicationPosition


def position(version: int, replication_id: str, offset: int) -> ReplicationPosition:
    return ReplicationPosition(version=version, replication_id=replication_id, offset=offset)


def test_positions_with_the_same_replication_id_are_ordered_by_offset() -> None:
    older_version = position(3, "a", 200)
    assert older_version.is_ahead_of(position(5, "a", 100))
    assert not position(5, "a", 100).is_ahead_of(older_version)


def test_positions_with_different_replication_ids_are_ordered_by_version() -> None:
    emptied = position(7, "b", 10)
    assert emptied.is_ahead_of(position(5, "a", 1_000_000))
    assert not position(5, "a", 1_000_000).is_ahead_of(emptied)


def test_equal_positions_are_not_ahead_of_each_other() -> None:
    assert not position(5, "a", 7).is_ahead_of(position(5, "a", 7))


def replica(**data: object) -> IncarnationReport:
    return IncarnationReport(incarnation=incarnation_of(1), is_connected=True, data=ReplicationState(**data))  # type: ignore[arg-type]


def primary(up_to_date: tuple[str, ...] | None) -> IncarnationReport:
    return IncarnationReport(
        incarnation=incarnation_of(0),
        is_connected=True,
        data=ReplicationState(up_to_date_replicas=up_to_date),
    )


@pytest.mark.parametrize(
    ("primary_report", "expected"),
    [(primary((run_id(1),)), True), (primary(()), False), (primary(None), False), (None, False)],
    ids=["listed by primary", "not listed by primary", "no list", "no report from the primary"],
)
def test_replica_is_up_to_date_if_it_replicates_from_the_primary_without_lag(
    primary_report, expected
) -> None:
    assert is_up_to_date(replica(upstream_run_id=run_id(0)), incarnation_of(0), primary_report) is expected
    assert not is_up_to_date(replica(), incarnation_of(0), primary_report)
    assert not is_up_to_date(replica(upstream_run_id=run_id(2)), incarnation_of(0), primary_report)


def test_replica_is_not_up_to_date_without_a_primary_or_when_disconnected() -> None:
    following = replica(upstream_run_id=run_id(0))
    assert not is_up_to_date(following, None, primary(None))
    assert not is_up_to_date(attrs.evolve(following, is_connected=False), incarnation_of(0), primary(None))
    assert not is_up_to_date(None, incarnation_of(0), primary(None))
