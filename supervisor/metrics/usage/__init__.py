"""Estimates the keys, memory, reads and evictions of each key pattern, for `usage` and the console."""
