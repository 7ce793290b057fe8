"""Patterns that write to both a database and the cache: write-through and write-behind."""
