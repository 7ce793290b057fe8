"""Utilities shared by all processes: clock, randomness, logging, files, framing, authentication and TLS."""
