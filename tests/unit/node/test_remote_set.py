"""The node's side of the handshake that changes the in-sync replicas on other hosts."""

from collections.abc import Sequence

import attrs
import pytest
from unit.cluster.plans import planned_view
from unit.node.fake_engine import EngineStandIn

from pycluster.cluster.messages.incarnations import SetProposal
from pycluster.cluster.shard_mode import Consistency, ShardMode
from pycluster.node.replication.remote_set import RemoteSet, configured_mode
from pycluster.supervisor.configuration.settings import trial_engine

MEMBER, JOINER = "a" * 40, "b" * 40
RECORD = attrs.evolve(
    planned_view().nodes[0], entry_version=5, remote_in_sync=(MEMBER,), consistency=Consistency.REPLICATED
)
PROPOSAL = SetProposal(entry_version=5, run_ids=(JOINER,))


class FakeEngine(EngineStandIn):
    def __init__(self) -> None:
        self.awaited: tuple[object, ...] = ()
        self.has_caught_up = False

    def set_remote_replicas(
        self, run_ids: Sequence[str], next: Sequence[str] | None = None, *, confirms_all_writes: bool = False
    ) -> None:
        self.awaited = (run_ids, next, confirms_all_writes)

    def is_next_remote_set_confirmed(self) -> bool:
        return self.has_caught_up


def proposed_primary() -> tuple[RemoteSet, FakeEngine]:
    engine = FakeEngine()
    remote_set = RemoteSet(engine)
    remote_set.apply_record(RECORD, is_primary=True)
    assert remote_set.accept(PROPOSAL)
    return remote_set, engine


def test_primary_waits_for_a_proposed_replica_until_the_entry_changes() -> None:
    remote_set, engine = proposed_primary()
    remote_set.apply_record(RECORD, is_primary=True)
    assert (engine.awaited, remote_set.poll()) == (((MEMBER,), (JOINER,), True), False)
    engine.has_caught_up = True
    assert remote_set.poll()
    assert remote_set.is_confirmed
    remote_set.apply_record(attrs.evolve(RECORD, entry_version=6), is_primary=True)
    assert (engine.awaited, remote_set.is_confirmed) == (((MEMBER,), None, True), False)


def test_second_proposal_does_not_replace_one_whose_commit_may_be_in_flight() -> None:
    remote_set, engine = proposed_primary()
    assert not remote_set.accept(SetProposal(entry_version=5, run_ids=()))
    assert engine.awaited == ((MEMBER,), (JOINER,), True)


def test_proposal_for_another_version_is_ignored() -> None:
    remote_set, _ = proposed_primary()
    remote_set.apply_record(attrs.evolve(RECORD, entry_version=6), is_primary=True)
    assert not remote_set.accept(PROPOSAL)


def test_demotion_does_not_release_the_waiting_replies() -> None:
    remote_set, engine = proposed_primary()
    remote_set.apply_record(attrs.evolve(RECORD, entry_version=6, remote_in_sync=()), is_primary=False)
    assert engine.awaited[0] == (MEMBER,)


@pytest.mark.parametrize(
    ("settings", "consistency"),
    [
        ({}, Consistency.EVENTUAL),
        ({"consistency-default": "eventual"}, Consistency.EVENTUAL),
        ({"consistency-default": "replicated"}, Consistency.REPLICATED),
        ({"consistency-default": "replicated", "consistency": "acknowledged"}, Consistency.ACKNOWLEDGED),
    ],
)
def test_node_reports_its_effective_consistency(settings: dict[str, str], consistency: Consistency) -> None:
    with trial_engine(settings) as engine:
        assert configured_mode(engine) == ShardMode(consistency=consistency, fsync_always=False)


@pytest.mark.parametrize(
    ("run_id", "consistency", "is_awaited"),
    [(MEMBER, "eventual", True), (JOINER, "eventual", False), (MEMBER, "acknowledged", False)],
)
def test_stopping_replica_waits_only_to_leave_a_set_that_deletions_wait_for(
    run_id: str, consistency: str, is_awaited: bool
) -> None:
    with trial_engine({"consistency": consistency}) as engine:
        remote_set = RemoteSet(engine)
        remote_set.apply_record(attrs.evolve(RECORD, run_id=run_id, consistency=None), is_primary=False)
        assert remote_set.is_awaited == is_awaited
