"""Runners that start a cluster."""
