"""``pycluster backup`` and ``restore``: cluster backups as RDB files that Redis and Valkey can also read.

A backup requests a snapshot from one node of each shard (``snapshot_link``): an up-to-date replica, or else
the primary (``sources``). A snapshot's point in time is fixed when the node starts it, and it covers only the
slots that the shard owned both before and after that point (``coverage``). Slots that migrated or failed over
in the meantime are copied from their new owner, so none is missed (``snapshotter``). A migrating (open) slot
is covered only together with a later snapshot of the importing node, called a *supplement*. Before and after
a snapshot starts, ``transfer.freshness`` verifies that the snapshot belongs to the current primary's
replication history. The files are written to a temporary sibling directory, which is renamed at the end
(``writer``).

A restore first verifies the checksums of all files (``reader``). ``key_restorer`` splits the files into keys
with the engine's ``RdbSplitter`` and sends each key to the current owner of its slot. Functions and search
indexes are restored before the keys. Users and settings are restored after the keys
(``user_restorer``, ``settings_restorer``). ``restore_run`` orders these steps, after ``restore_checks``.
"""
