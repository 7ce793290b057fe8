"""Stops nodes without losing their data: for a restart, or together with the rest of their host."""
