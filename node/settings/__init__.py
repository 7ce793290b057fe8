"""A node's settings: units, settings without effect, and differences from the cluster's values."""
