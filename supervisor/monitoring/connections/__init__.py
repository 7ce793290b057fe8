"""Connections from the CLI and the supervisor to nodes, to the bus and to each other."""
