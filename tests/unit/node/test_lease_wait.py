"""When a replica may start to replicate from a primary on another host."""

from contextlib import closing
from pathlib import Path

from pycluster.node.replication.lease_wait import has_lease
from pycluster.runtime import clock
from pycluster.shared_state.lease_page import PAGE_FILE_NAME, LeasePage

OPEN = b"user default on nopass ~* &* +@all\n"
GUARDED = b"user default on #0123 ~* &* +@all\n"


def test_only_a_node_with_users_or_a_password_needs_a_lease(tmp_path: Path) -> None:
    assert has_lease(tmp_path, lambda: GUARDED), "a single-host cluster has no lease page and needs no lease"
    with closing(LeasePage(tmp_path / PAGE_FILE_NAME)) as page:
        assert has_lease(tmp_path, lambda: OPEN)
        assert not has_lease(tmp_path, lambda: GUARDED)
        assert not has_lease(tmp_path, lambda: OPEN + b"user ada on nopass\n")
        page.write(clock.boottime_ms() + 60_000)
        assert has_lease(tmp_path, lambda: GUARDED)
