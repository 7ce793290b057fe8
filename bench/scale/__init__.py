"""Measures clusters of up to 50 hosts in three zones, as real processes in network namespaces."""
