"""Rates, hot keys and the overview for `top` and the console, computed from samples of the cluster."""
