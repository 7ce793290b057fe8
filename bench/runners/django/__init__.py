"""Runners for the cache calls of a Django application."""
