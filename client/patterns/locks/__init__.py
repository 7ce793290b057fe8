"""Distributed locks for threads, tasks and processes across machines."""
