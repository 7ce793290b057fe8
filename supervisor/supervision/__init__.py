"""Supervises the processes of one host, from startup to shutdown."""
