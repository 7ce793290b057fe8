"""Logs and terminal output."""
