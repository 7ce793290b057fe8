"""Command routing: the slot table, redirects, retries and multi-node batches."""
