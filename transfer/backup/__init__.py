"""``pycluster backup`` and ``restore``: a cluster's data in files that Redis and Valkey read too.

A backup asks one node of each shard for an image (``image_link``): a replica that has everything, or else
the primary (``origins``). The moment of an image is settled when the node begins it, and only those slots
count in it that the shard owned before and after (``coverage``). So what has moved or failed meanwhile is
copied from its new owner, and nothing is missing (``taking``). An open slot counts only together with a later
image of the node that its keys go to, a *supplement*. Before and after an image begins,
``transfer.freshness`` verifies that it belongs to the current primary's replication history. The files are
written into a folder beside the final one, which is renamed at the end (``writing``).

Before anything is restored, all files are compared with their digests (``reading``). ``restoring`` cuts
them into keys with the engine's ``RdbSplitter`` and sends each to the node that has its slot now. Functions
come before the keys, users and settings after them (``restore_run``).
"""
