"""Collects node statistics for `/metrics` and `top`."""
