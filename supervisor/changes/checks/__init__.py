"""Checks a change against this host's machine, nodes and data before it is applied."""
