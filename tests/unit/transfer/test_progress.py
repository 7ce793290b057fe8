"""Progress reporting of an import."""

import attrs

from pycluster.transfer.progress import ProgressState, RateMeter, format_progress

STATE = ProgressState(
    copying=True,
    keys=5,
    keys_total=20,
    bytes_copied=0,
    compared=3,
    commands=7,
    lag_bytes=9,
    dirty_keys=0,
)


def test_rate_covers_only_recent_window() -> None:
    rate = RateMeter()
    assert rate.update(0, now_ms=0) == 0
    assert rate.update(1_000, now_ms=500) == 2_000
    assert rate.update(1_000, now_ms=4_000) == 0


def test_rate_after_long_gap_is_averaged_over_gap() -> None:
    rate = RateMeter()
    rate.update(0, now_ms=0)
    assert rate.update(20_000, now_ms=10_000) == 2_000


def test_progress_line_scales_rate_unit_and_shows_lag() -> None:
    assert format_progress(STATE, 40_000) == "5 of 20 keys, 40 kB/s"
    assert format_progress(STATE, 2_340_000) == "5 of 20 keys, 2.3 MB/s"
    following = attrs.evolve(STATE, copying=False, dirty_keys=2)
    assert (
        format_progress(following, 0) == "5 keys, 3 compared, 7 changes, 9 bytes behind, 2 keys copied again"
    )
