"""The key counts in the summary of `restore`."""

from pycluster.transfer.backup.key_restorer import RestoreCounts
from pycluster.transfer.backup.restore_run import describe_counts


def test_one_key_is_no_plural() -> None:
    assert describe_counts(
        RestoreCounts(restored=1, replaced=1, already_present=1, expired=1), dry_run=False
    ) == ("1 key restored, in place of another; 1 was there already, and stays as it is; 1 has expired")
    assert describe_counts(RestoreCounts(restored=2, replaced=2), dry_run=True) == (
        "2 keys would be restored, 2 of them in place of others"
    )
