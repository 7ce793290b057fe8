"""Starts and stops processes, and diagnoses why they exited."""
