"""``scripts/bench growth``: checks that the cost of an operation does not grow with what else exists."""
