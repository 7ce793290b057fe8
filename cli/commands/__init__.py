"""The `pycluster` commands, one per module."""
