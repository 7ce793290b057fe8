"""Runners that start a whole cluster."""
