"""Handlers for requests to the bus from nodes, the supervisor, the CLI and other hosts."""
