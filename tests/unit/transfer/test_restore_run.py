"""The key counts in the summary of `restore`."""

from pycluster.transfer.backup.key_restorer import RestoreCounts
from pycluster.transfer.backup.restore_run import describe_counts


def test_counts_use_singular_and_plural_forms() -> None:
    assert describe_counts(
        RestoreCounts(restored=1, replaced=1, already_present=1, expired=1), dry_run=False
    ) == ("1 key restored, replacing an existing key; 1 already existed and is unchanged; 1 has expired")
    assert describe_counts(RestoreCounts(restored=2, replaced=2), dry_run=True) == (
        "2 keys would be restored, 2 of them replacing existing keys"
    )
