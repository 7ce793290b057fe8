"""Checks that replicas hold the same data as their primaries, and generates writes that put this at risk."""
