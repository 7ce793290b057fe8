"""Reports the states in which a ring can return old values."""

import logging
import warnings
from typing import Final

from pycluster.client.errors import UsageError
from pycluster.client.patterns.errors import StaleRingWarning

log = logging.getLogger(__name__)


class StaleRisks:
    """Raises an error, warns or does nothing, if ``strict`` is True, None or False. Thread-safe."""

    def __init__(self, strict: bool | None) -> None:
        self.is_strict: Final = bool(strict)
        self.is_accepted: Final = strict is not None and not strict
        self._reported: dict[str, object] = {}

    def report(self, kind: str, message: str, cause: Exception | None = None) -> None:
        """Report a risk, with at most one warning per ``kind``. A strict client raises ``cause``, if any."""
        if self.is_strict:
            raise cause or UsageError(message)
        claim = object()
        if not self.is_accepted and self._reported.setdefault(kind, claim) is claim:
            message += ". Pass strict=True to get errors instead, or strict=False to accept old values"
            log.warning("%s", message)
            warnings.warn(message, StaleRingWarning, stacklevel=2)
