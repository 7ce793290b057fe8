"""Parses a source's replication stream and translates it into commands that a cluster can execute."""
