"""The drivers that execute the steps of patterns, their background threads, and the deletion queue."""
