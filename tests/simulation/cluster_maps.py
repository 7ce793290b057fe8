"""Initial cluster maps for simulated multi-host clusters."""

from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord, MemberRecord, ShardRecord
from pycluster.cluster.slots import split_evenly

CLUSTER_ID = "c" * 40
PLAIN_PORT = 6379


def identifier(kind: str, number: int) -> str:
    """Return a 40-digit hex id whose first digit, `kind`, shows the type of object that it identifies."""
    return f"{kind}{number:039x}"


def new_cluster_map(hosts: int, shards: int, replicas: int, *, has_witness: bool = False) -> ClusterMap:
    """Return the initial cluster map, with the nodes of each shard on different hosts where possible.

    If there are several shards, the last one is served through a plain port and has no slots.
    """
    host_ids = [identifier("a", number) for number in range(1, hosts + 1)]
    data_hosts = host_ids[:-1] if has_witness else host_ids
    voter_count = min(hosts - (hosts + 1) % 2, 5) or 1
    voters = tuple(host_ids[-voter_count:])
    members, records = [], []
    slots = split_evenly(max(shards - 1, 1))
    for number in range(1, shards + 1):
        shard_id = identifier("5", number)
        for replica_index in range(replicas + 1):
            index = (number - 1) * (replicas + 1) + replica_index
            members.append(
                MemberRecord(
                    node_id=identifier("e", index + 1),
                    host_id=data_hosts[(number - 1 + replica_index) % len(data_hosts)],
                    shard_id=shard_id,
                    name=f"{number}.{replica_index}",
                    host="",
                    port=7000 + index,
                    bus_host="",
                    bus_port=0,
                )
            )
        records.append(
            ShardRecord(
                shard_id=shard_id,
                slots=slots[number - 1 : number],
                config_epoch=number,
                entry_version=number,
                primary_id=members[-replicas - 1].node_id,
                is_new=True,
                plain_port=PLAIN_PORT if number > len(slots) else 0,
            )
        )
    return ClusterMap(
        cluster_id=CLUSTER_ID,
        version=shards,
        voters=voters,
        previous_voters=voters,
        hosts=tuple(HostRecord(host_id=host_id) for host_id in host_ids),
        members=tuple(members),
        shards=tuple(records),
    )
