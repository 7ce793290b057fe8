"""The read-through cache: its API, policy, tags and direct operations. The subpackages implement the rest."""
