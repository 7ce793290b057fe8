"""``scripts/bench client``: benchmarks of the Python client and their workloads."""
