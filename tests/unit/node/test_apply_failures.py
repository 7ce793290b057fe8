"""Replicated commands that cannot be applied, and the limit on the full syncs that they trigger."""

from pycluster.node.replication.apply_failures import FULL_SYNCS_MAX, ApplyFailures


def test_repeatedly_failing_command_triggers_only_one_full_sync() -> None:
    failures = ApplyFailures()
    failures.record("VADD")
    assert not failures.has_given_up
    failures.record("ARSET")
    assert not failures.has_given_up
    failures.record("VADD")
    assert failures.has_given_up


def test_full_syncs_caused_by_failing_commands_are_bounded() -> None:
    failures = ApplyFailures()
    syncs = 0
    while not failures.has_given_up:
        failures.record(f"NEW{syncs}")
        syncs += 1
    assert syncs == FULL_SYNCS_MAX + 1
