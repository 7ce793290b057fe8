"""Slot migration, backup and restore."""

import tempfile
from pathlib import Path

from pycluster.chaos.matrix.events.base import NotCarriedOutError, Stage
from pycluster.chaos.matrix.ports import MEMCACHED_PORTS, Port, keyspace_of

_MAY_REFUSE_BACKUP = MEMCACHED_PORTS | {Port.PROXY, Port.CACHE}


def migrate(stage: Stage) -> None:
    """Swap the slots of the two shards, so that every key moves. Neither shard is ever without slots."""
    cluster_map = stage.deployment.topology.cluster_map
    first, second = (shard for shard in cluster_map.shards if shard.slots)
    kept, *rest = (slot for each in first.slots for slot in range(each.start, each.end + 1))
    moves = [
        (_ranges(rest), second),
        ([f"{each.start}-{each.end}" for each in second.slots], first),
        ([str(kept)], second),
    ]
    for slots, target in moves:
        primary = stage.deployment.topology.cluster_map.shards_by_id[target.shard_id].primary_id
        stage.run("move-slots", *slots, "--to", primary, *_consent_to_eviction(stage))


def backup_and_restore(stage: Stage, *, source: Port | None) -> None:
    """Back up the cluster's directory or one port, delete the data that it covers, and restore it.

    A port that cannot provide snapshots may refuse, which leaves the data in place.
    """
    url, address = stage.deployment.url, stage.deployment.address
    origin = () if source is None else ("--from", url(address(source), as_admin=True))
    keyspaces = stage.deployment.keyspaces if source is None else [keyspace_of(source)]
    has_slots = source is None or Port.NODE in keyspaces
    target = () if has_slots else ("--redis-port", str(address(keyspaces[0])[1]))
    # The host may have its own /tmp.
    shared = stage.deployment.directories[0].path.parent
    with tempfile.TemporaryDirectory(dir=shared) as folder, stage.load.paused():
        backup = str(Path(folder) / "backup")
        if error := stage.deployment.first_host.run_command("backup", backup, *origin):
            if source in _MAY_REFUSE_BACKUP:
                return
            raise NotCarriedOutError(error)
        stage.load.handle_restore()
        for port in keyspaces:
            stage.flush(port)
        stage.run("restore", backup, "--missing", *target, *_consent_to_eviction(stage))


def _consent_to_eviction(stage: Stage) -> tuple[str, ...]:
    return ("--yes",) if stage.deployment.profile.is_full_cache else ()


def _ranges(slots: list[int]) -> list[str]:
    present = set(slots)
    starts = [slot for slot in slots if slot - 1 not in present]
    ends = [slot for slot in slots if slot + 1 not in present]
    return [f"{start}-{end}" for start, end in zip(starts, ends, strict=True)]
