"""Near caches (client-side caching): in-process copies of hot values."""
