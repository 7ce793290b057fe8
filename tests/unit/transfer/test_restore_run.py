"""What `restore` says has become of the keys."""

from pycluster.transfer.backup.restore_run import describe
from pycluster.transfer.backup.restoring import Counts


def test_one_key_is_no_plural() -> None:
    assert describe(Counts(restored=1, replaced=1, kept=1, expired=1), is_dry=False) == (
        "1 key restored, in place of another; 1 was there already, and stays as it is; 1 has expired"
    )
    assert describe(Counts(restored=2, replaced=2), is_dry=True) == (
        "2 keys would be restored, 2 of them in place of others"
    )
