"""The note about a write lease that expires frequently."""

from contextlib import closing
from pathlib import Path

import pytest

from pycluster.runtime import clock
from pycluster.shared_state.lease_page import PAGE_FILE_NAME, LeasePage
from pycluster.supervisor.diagnostics.checks.host_checks import check_lease_expiries

NOW_MS = 3_600_000


@pytest.mark.parametrize(
    ("ages_minutes", "commands"),
    [((4, 3, 2, 1), []), ((11, 4, 3, 2, 1), []), ((11, 9, 4, 3, 2, 1), ["logs bus"])],
)
def test_five_expiries_within_ten_minutes_are_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, ages_minutes: tuple[int, ...], commands: list[str]
) -> None:
    monkeypatch.setattr(clock, "boottime_ms", lambda: NOW_MS)
    with closing(LeasePage(tmp_path / PAGE_FILE_NAME)) as page:
        for age in ages_minutes:
            page.write(NOW_MS - age * 60_000)
            page.record_expiry()
    assert [each.command for each in check_lease_expiries(tmp_path, str)] == commands
