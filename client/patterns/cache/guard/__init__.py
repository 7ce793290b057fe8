"""The penetration guard: a Bloom filter that rules out nonexistent IDs, with its scripts and its API."""
