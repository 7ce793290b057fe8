"""Replicated commands that cannot be applied, and the limit on the full syncs that they trigger."""

from pycluster.node.replication.apply_failures import FULL_SYNCS_MAX, ApplyFailures


def test_same_command_triggers_only_one_full_sync() -> None:
    not_run = ApplyFailures()
    not_run.record("VADD")
    assert (not_run.needs_full_sync, not_run.has_given_up) == (True, False)
    not_run.record_synced()
    assert not not_run.needs_full_sync
    not_run.record("ARSET")
    assert not not_run.has_given_up
    not_run.record("VADD")
    assert (not_run.needs_full_sync, not_run.has_given_up) == (True, True)


def test_full_syncs_for_different_commands_are_bounded() -> None:
    not_run = ApplyFailures()
    syncs = 0
    while not not_run.has_given_up:
        not_run.record(f"NEW{syncs}")
        syncs += 1
    assert syncs == FULL_SYNCS_MAX + 1
