"""A mutant: the cluster protocol with one safety rule disabled."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from unittest.mock import patch

import attrs
from simulation.runs import Plan, run_plan


@attrs.frozen(kw_only=True)
class Mutant:
    """A disabled rule, and the scenario or random plan that exposes it.

    Each of `patches` is an object, an attribute name and the replacement value. `seed` is the first seed to
    try; with the current simulator, it exposes the mutant.
    """

    name: str
    patches: tuple[tuple[object, str, object], ...]
    caught_by: Plan | Callable[[int], None]
    seed: int = 0

    def run(self, seed: int) -> None:
        """Run one seed with the patches applied; raise `InvariantViolationError` if the mutant is caught."""
        with self.applied():
            if isinstance(self.caught_by, Plan):
                run_plan(attrs.evolve(self.caught_by, seed=seed))
            else:
                self.caught_by(seed)

    @contextmanager
    def applied(self) -> Iterator[None]:
        """Apply the patches for the duration of the block."""
        with ExitStack() as stack:
            for target, name, value in self.patches:
                stack.enter_context(patch.object(target, name, value))
            yield
