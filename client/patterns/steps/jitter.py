"""Random numbers for jitter and sampling. A fork from C does not reseed the module ``random``."""

from typing import Final

from pycluster.client.forks import after_fork, check_fork
from pycluster.runtime import clock

_rng: Final = clock.new_rng()
after_fork(_rng.seed)


def random_fraction() -> float:
    """Return a random float in [0, 1). Each forked child has its own sequence."""
    check_fork()
    return _rng.random()
