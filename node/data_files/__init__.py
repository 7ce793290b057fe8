"""A node's snapshots and AOF. `scan` lists them, `plan` selects one, and `apply` moves the others."""
