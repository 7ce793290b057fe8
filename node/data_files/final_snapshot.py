"""Records whether a snapshot is *final*: its shard has taken no write since it was saved.

Any other snapshot may hold write-behind changes that are older than their rows in the database. The mark is
an extended attribute, so a later snapshot and a plain copy of the file lack it.
"""

import errno
import logging
import os
from pathlib import Path
from typing import Final

log = logging.getLogger(__name__)

_ATTRIBUTE: Final = "user.pycluster.final"


def mark_final(snapshot: Path) -> None:
    """Mark the snapshot of a shard that has stopped accepting writes."""
    try:
        os.setxattr(snapshot, _ATTRIBUTE, b"")
    except OSError as exc:
        log.info(
            "cannot mark %s as final, so pending write-behind changes will be set aside: %s", snapshot, exc
        )


def take_final_mark(snapshot: Path) -> bool:
    """Return whether a snapshot is final. Removes its mark durably, because writes will follow."""
    try:
        with snapshot.open("rb") as file:
            os.removexattr(file.fileno(), _ATTRIBUTE)
            os.fsync(file.fileno())
    except OSError as exc:
        if exc.errno not in (errno.ENODATA, errno.ENOTSUP):
            log.warning("cannot remove the attribute %s of %s: %s", _ATTRIBUTE, snapshot, exc)
        return False
    return True
