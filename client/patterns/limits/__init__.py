"""Rate limiters shared by all processes."""

from pycluster.client.patterns.limits.algorithms import Permit

# Earlier versions pickled `Permit` under this module path.
__all__ = ["Permit"]
