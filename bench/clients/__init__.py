"""``scripts/bench client``: the rows about the Python client, and their loads."""
