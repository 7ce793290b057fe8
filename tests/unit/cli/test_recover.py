"""`recover` distinguishes a lease that is being renewed from an unexpired one whose voters are gone."""

import pytest

from pycluster.cli.commands import recover
from pycluster.cluster.consensus.leases import LEASE_DURATION_MS, RENEW_INTERVAL_MS
from pycluster.runtime import clock
from pycluster.shared_state.lease_page import PAGE_FILE_NAME, LeasePage


class FakeTime:
    """A fake clock that advances on `sleep`, with voters that renew the lease until `voters_until_ms`."""

    def __init__(self, page, voters_until_ms):
        self.page, self.voters_until_ms, self.now_ms = page, voters_until_ms, 0
        page.write(LEASE_DURATION_MS)

    def sleep(self, seconds):
        self.now_ms += round(seconds * 1_000)
        renewed_ms = min(self.now_ms, self.voters_until_ms) // RENEW_INTERVAL_MS * RENEW_INTERVAL_MS
        self.page.write(renewed_ms + LEASE_DURATION_MS)


@pytest.mark.parametrize(
    ("voters_until_ms", "renewed", "expected", "waited_ms"),
    [(0, True, False, LEASE_DURATION_MS), (10_000, True, True, RENEW_INTERVAL_MS), (0, False, True, 0)],
)
def test_lease_check_waits_for_renewal_only_if_requested(
    tmp_path, monkeypatch, voters_until_ms, renewed, expected, waited_ms
):
    page = LeasePage(tmp_path / PAGE_FILE_NAME)
    time = FakeTime(page, voters_until_ms)
    monkeypatch.setattr(recover, "time", time)
    monkeypatch.setattr(clock, "boottime_ms", lambda: time.now_ms)
    assert recover.has_lease(tmp_path, renewed=renewed) is expected
    assert time.now_ms == pytest.approx(waited_ms, abs=recover.LEASE_POLL_INTERVAL_S * 1_000)
    page.close()


def test_host_without_lease_page_needs_no_lease(tmp_path):
    assert recover.has_lease(tmp_path, renewed=True)
