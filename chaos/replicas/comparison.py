"""Compares all data of each replica with that of its primary, at the same replication position.

The nodes send snapshots, because commands hide an expired key according to the time at which they run. The
primary pauses writes, expiry and eviction only until all snapshots have started, so clients may keep writing.
"""

import tempfile
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from typing import IO

from pycluster.chaos.connections import IndeterminateError, NotExecutedError, RespConnection
from pycluster.chaos.replicas.contents import Contents, describe_differences, read_contents
from pycluster.chaos.replicas.rdb_reader import SnapshotFormatError
from pycluster.chaos.topology import Topology
from pycluster.client import Address
from pycluster.client.options import ClientOptions
from pycluster.runtime.member_login import INTERNAL_USER
from pycluster.runtime.parsing.info import parse_info_fields
from pycluster.runtime.polling import poll, retry_on
from pycluster.supervisor.monitoring.connections.probe import Target
from pycluster.transfer.backup.snapshot_link import SnapshotLink
from pycluster.transfer.errors import SourceError

TIMEOUT_S = 60.0
"""How long the nodes of a shard may take to connect to each other and to reach the same position."""
PAUSE_TIMEOUT_S = 10
RETRY_INTERVAL_S, OFFSET_INTERVAL_S = 0.1, 0.005
REPORTED_DIFFERENCES_MAX = 3


class ReplicaDiffersError(Exception):
    """A replica has other data than its primary had at the same replication position."""


class NotComparedError(Exception):
    """A replica could not be compared with its primary, so its data is unknown."""


def compare_cluster(topology: Topology) -> int:
    """Compare every replica in the cluster map, including those of the ports' own shards.

    Returns and raises as `compare_shard`.
    """

    def find_nodes(shard_id: str) -> list[Target]:
        cluster_map = topology.cluster_map
        primary_id = cluster_map.shards_by_id[shard_id].primary_id
        members = sorted(cluster_map.members_by_shard[shard_id], key=lambda each: each.node_id != primary_id)
        return [topology.node_endpoint(each.node_id).target for each in members]

    # A spare has no replica to compare, and its shard disappears when the controller assigns it to another.
    replicated = [
        shard_id for shard_id, nodes in topology.cluster_map.members_by_shard.items() if len(nodes) > 1
    ]
    return sum(compare_shard(partial(find_nodes, shard_id)) for shard_id in replicated)


def compare_shard(find_nodes: Callable[[], Sequence[Target]], timeout_s: float = TIMEOUT_S) -> int:
    """Wait until the replicas follow their primary, and compare them. A difference is never retried.

    Args:
        find_nodes: Returns the current primary, followed by its direct and chained replicas.

    Returns:
        The number of items that were compared, summed over the replicas.

    Raises:
        ReplicaDiffersError: The data differs.
        NotComparedError: The nodes sent no readable snapshots of one position within ``timeout_s``.
    """

    def attempt() -> int:
        with ExitStack() as stack:
            nodes = (RespConnection(each, PAUSE_TIMEOUT_S) for each in find_nodes())
            return _compare(*(stack.enter_context(closing(each)) for each in nodes))

    transient = (NotComparedError, SourceError)
    try:
        return retry_on(transient, attempt, timeout_s, RETRY_INTERVAL_S)
    except (*transient, SnapshotFormatError) as exc:
        raise NotComparedError(f"the replicas could not be compared: {exc}") from exc


def _compare(primary: RespConnection, *replicas: RespConnection) -> int:
    if not replicas:
        return 0
    # Do not pause the primary while a replica is down or syncing.
    for replica in replicas:
        _lag_bytes(primary, replica)
    with ExitStack() as stack:
        files = [stack.enter_context(tempfile.TemporaryFile()) for _ in (primary, *replicas)]
        offset = _download_snapshots(primary, replicas, files)
        expected = _read(files[0])
        for replica, file in zip(replicas, files[1:], strict=True):
            if differences := describe_differences(expected, _read(file)):
                raise ReplicaDiffersError(
                    f"replica {_address(replica)} differs from its primary {_address(primary)} at offset "
                    f"{offset}, in {len(differences)} of {len(expected)} items: "
                    + "; ".join(differences[:REPORTED_DIFFERENCES_MAX])
                )
    return len(expected) * len(replicas)


def _download_snapshots(
    primary: RespConnection, replicas: Sequence[RespConnection], files: Sequence[IO[bytes]]
) -> int:
    """Write a snapshot of each node to its file, and return their common offset."""
    # Each link has a thread, because a node drops a link that is not read.
    with ExitStack() as stack, ThreadPoolExecutor(len(files)) as threads:
        links = [stack.enter_context(_connect(each)) for each in (primary, *replicas)]
        downloads = []
        with _paused_writes(primary):
            for _ in poll(PAUSE_TIMEOUT_S, OFFSET_INTERVAL_S):
                if not any(_lag_bytes(primary, each) for each in replicas):
                    break
            for link, file in zip(links, files, strict=True):
                link.begin()
                downloads.append(threads.submit(link.copy_to, file.write))
        for download in downloads:
            download.result()
    # A heartbeat advances the offset even during a pause.
    if any(link.position != links[0].position for link in links):
        raise NotComparedError(", ".join(f"{link.address} is at {link.position}" for link in links))
    return links[0].position.offset


def _lag_bytes(primary: RespConnection, replica: RespConnection) -> int:
    """Return the replica's lag. Raises `NotComparedError` unless it follows the primary's history."""
    source, follower = (parse_info_fields(_send(each, "INFO", "replication")) for each in (primary, replica))
    if follower.get("master_link_status") != "up" or follower["master_replid"] != source["master_replid"]:
        raise NotComparedError(f"{_address(replica)} does not replicate from {_address(primary)}")
    return int(source["master_repl_offset"]) - int(follower["master_repl_offset"])


@contextmanager
def _paused_writes(primary: RespConnection) -> Iterator[None]:
    _send(primary, "CLIENT", "PAUSE", str(1_000 * PAUSE_TIMEOUT_S), "WRITE")
    try:
        yield
    finally:
        _send(primary, "CLIENT", "UNPAUSE")


def _send(node: RespConnection, *args: str) -> str:
    try:
        [reply] = node.execute(args)
    except (NotExecutedError, IndeterminateError) as exc:
        reply = exc
    if not isinstance(reply, str):
        raise NotComparedError(f"{' '.join(args)} failed at {_address(node)}: {reply}")
    return reply


def _connect(node: RespConnection) -> SnapshotLink:
    options = ClientOptions(
        username=INTERNAL_USER if node.target.secret else None,
        password=node.target.secret or None,
        ssl_context=node.target.tls.context(server_side=False) if node.target.tls else None,
    )
    return SnapshotLink(_address(node), options)


def _read(file: IO[bytes]) -> Contents:
    file.seek(0)
    return read_contents(file)


def _address(node: RespConnection) -> Address:
    return Address(node.target.host, node.target.port)
