"""Measurements over time, for `top` and `usage`, and the process that serves `/metrics` and the console."""
