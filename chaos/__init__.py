"""Fault injection for a running cluster, with a client workload whose history is checked for consistency."""
