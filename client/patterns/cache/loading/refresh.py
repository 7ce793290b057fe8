"""Decides where the refresh of a usable value runs, and whether its caller sees a failure."""

import logging
from collections.abc import Callable

from pycluster.client.errors import ClusterError
from pycluster.client.patterns.cache.loading.holders import can_abort_transaction, may_hold_connection
from pycluster.client.patterns.cache.policy import Policy
from pycluster.client.patterns.errors import LoadTimeoutError
from pycluster.client.patterns.steps.steps import RunInBackground, Steps

log = logging.getLogger(__name__)


def run_refresh[R](policy: Policy, subject: str, reload: Callable[[], Steps[R]]) -> Steps[R | None]:
    """Run ``reload`` in the caller, or in the background if the policy allows that.

    After a failure or a cancellation, the old value remains usable until it expires. It stays marked as fresh
    for ``load_timeout``, so the loader is not retried immediately.

    Returns:
        The result of ``reload``, or None if the caller should use the old value.

    Raises:
        Exception: the loader has failed in a way that may have aborted the caller's database transaction.
    """

    def attempt(*, is_in_caller: bool) -> Steps[R | None]:
        try:
            return (yield from reload())
        except Exception as exc:
            if is_in_caller and _may_have_aborted_transaction(exc):
                raise  # PostgreSQL would silently turn the caller's COMMIT into a rollback
            log.warning("failed to refresh %s; serving the cached value: %r", subject, exc)
            return None

    if policy.background and (yield RunInBackground(lambda: attempt(is_in_caller=False))):
        return None
    return (yield from attempt(is_in_caller=True))


def _may_have_aborted_transaction(error: Exception) -> bool:
    if isinstance(error, ClusterError) and not isinstance(error, LoadTimeoutError):
        return False
    return can_abort_transaction(error) and may_hold_connection(ignores_autocommit=True)
