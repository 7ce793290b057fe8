"""A time limit for Hypothesis's shrinking phase."""

import time
from collections.abc import Callable, Hashable

import attrs

SHRINKING_S_MAX = 20.0


@attrs.define
class ShrinkingLimit:
    """Runs only known failing examples once a time limit after the first failure has passed.

    Hypothesis shrinks for up to five minutes. Tests against real servers use all of that time, so the test
    timeout would fire first and hide the failure.
    """

    _max_s: float = SHRINKING_S_MAX
    _failed: set[Hashable] = attrs.field(factory=set, init=False)
    _deadline_s: float | None = attrs.field(default=None, init=False)

    def run(self, example: Hashable, check: Callable[[], None]) -> None:
        """Run `check` for the example identified by `example`. Skipped examples count as passed."""
        if (
            self._deadline_s is not None
            and time.monotonic() > self._deadline_s
            and example not in self._failed
        ):
            return
        try:
            check()
        except Exception:
            self._failed.add(example)
            if self._deadline_s is None:
                self._deadline_s = time.monotonic() + self._max_s
            raise
