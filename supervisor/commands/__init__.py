"""The `pycluster` commands, one per module, and their shared options."""
