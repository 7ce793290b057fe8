"""Reads and converts the files that earlier releases wrote to the cluster directory.

The migrations that need the supervisor's configuration are in `supervisor/directory/migrations/`, because the
bus and the nodes must not import it.
"""
