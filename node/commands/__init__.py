"""Handlers for the commands that the engine delegates to Python."""
