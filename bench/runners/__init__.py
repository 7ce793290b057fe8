"""Carrying out the rows: ``measure`` has the rounds, and chooses the runner for a kind of work."""
