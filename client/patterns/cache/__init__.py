"""The read-through cache: cached functions, keys, tags and stampede protection."""
