"""Waits for deletions that a primary has executed, but that a failover could still undo."""

from collections.abc import Collection

from pycluster.client.errors import raise_first_error
from pycluster.client.patterns.steps.scripts import is_refused
from pycluster.client.patterns.steps.steps import SendAll, Steps, write_request


def confirm_deletions(keys: Collection[str]) -> Steps[None]:
    """Wait as a deletion of `keys` would, without deleting anything. A missing key may return until then."""
    if keys:
        # An expiry time in the past counts as a deletion, but is never greater than the key's own.
        replies = yield SendAll([write_request("PEXPIRE", key, 0, "GT", repeatable=True) for key in keys])
        raise_first_error([reply for reply in replies if not is_refused(reply)])
