"""The cluster directory: its files, and the pid records of running processes."""
