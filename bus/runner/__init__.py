"""Drives a host's state machine with a real clock, a disk and the node processes."""
