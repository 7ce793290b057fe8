"""Benchmark runners. ``measure`` runs the rounds and selects the runner for each benchmark type."""
