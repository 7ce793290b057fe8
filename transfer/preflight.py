"""Preflight checks of the source and the target before an import."""

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import closing

import attrs
import trio

from pycluster.client import Address, AsyncCluster
from pycluster.runtime.parsing.info import keys_by_database, parse_info_fields
from pycluster.transfer.concurrency import gather
from pycluster.transfer.databases import blocking_client
from pycluster.transfer.errors import SourceError, TargetError
from pycluster.transfer.freshness import verify_primaries
from pycluster.transfer.proxy_ports import reject_proxy_source
from pycluster.transfer.replies import as_target_error, raise_first_error
from pycluster.transfer.slot_ownership import OPEN_SLOTS_HINT, SlotOwnership, format_slot_bitmap
from pycluster.transfer.unsupported_keys import check_key_types


@attrs.frozen(kw_only=True)
class PreflightResult:
    """The preflight result: the source's primaries and non-empty databases, both sides' key counts, and the
    target's eviction count.
    """

    primaries: tuple[Address, ...]
    has_slots: bool
    databases: tuple[int, ...]
    source_keys: int
    target_keys: int
    target_evicted: int


async def run_preflight(
    source: AsyncCluster[bytes], target: AsyncCluster[bytes], *, replace: bool
) -> PreflightResult:
    """Check that the import is possible, and record the initial state of both sides.

    Args:
        source: A client for the source.
        target: A client for the target.
        replace: Whether the target may already have data.

    Raises:
        SourceError: the source is not a current primary, its slots are migrating, or it has keys of an
            unsupported type.
        TargetError: the target already has data, or is the source itself.
    """
    primaries = source.primaries
    run_ids: set[str | None] = set()
    has_slots = False
    for primary in primaries:
        fields = await info(source, primary)
        reject_proxy_source(fields)
        if fields.get("role") == "slave":
            upstream = f"{fields.get('master_host')}:{fields.get('master_port')}"
            raise SourceError(f"{primary} is a replica: import from its primary, {upstream}")
        run_ids.add(fields.get("run_id"))
        has_slots = fields.get("cluster_enabled") == "1"
    await trio.to_thread.run_sync(verify_primaries, source.options, primaries, abandon_on_cancel=True)
    if has_slots:
        await check_all_primaries_replicated(source, primaries)
    source_keys = await _count_keys_by_database(source)
    with as_target_error("cannot query the cluster"):
        target_ids = {(await info(target, node)).get("run_id") for node in target.primaries}
        target_evicted = await _count_evicted(target)
        target_keys = (await _count_keys_by_database(target)).total()
    if run_ids & target_ids:
        raise TargetError("source and target are the same servers")
    if target_keys and not replace:
        raise TargetError(
            f"the cluster already has data (keys: {target_keys}): use --replace to import anyway "
            "and overwrite keys with the same name"
        )
    await trio.to_thread.run_sync(_check_key_types, source, sorted(source_keys), abandon_on_cancel=True)
    return PreflightResult(
        primaries=primaries,
        has_slots=has_slots,
        databases=tuple(sorted(source_keys)),
        source_keys=source_keys.total(),
        target_keys=target_keys,
        target_evicted=target_evicted,
    )


def _check_key_types(source: AsyncCluster[bytes], databases: Sequence[int]) -> None:
    with closing(blocking_client(source)) as client:
        check_key_types(client, databases)


async def check_all_primaries_replicated(source: AsyncCluster[bytes], primaries: Sequence[Address]) -> None:
    """Check that no node other than `primaries` holds keys of the source. Raises SourceError or
    ClusterError.
    """
    replies = await gather(lambda node: source.execute("CLUSTER", "NODES", node=node), primaries)
    ownerships = [SlotOwnership.parse(reply, node) for reply, node in zip(replies, primaries, strict=True)]
    replicated_ids = {ownership.node_id for ownership in ownerships}
    owned = 0
    for ownership in ownerships:
        owned |= ownership.slots
    for ownership in ownerships:
        for peer, slots in ownership.migrating.items():
            if peer.node_id not in replicated_ids:
                raise SourceError(
                    f"keys of slots {format_slot_bitmap(slots)} are migrating to {peer}, which is not being "
                    f"imported because it had no slots: {OPEN_SLOTS_HINT}; then run the import again"
                )
        for peer, slots in ownership.peer_slots.items():
            if peer.node_id not in replicated_ids and slots & ~owned:
                raise SourceError(
                    f"slots {format_slot_bitmap(slots & ~owned)} have moved to {peer}, which is not being "
                    "imported: run the import again"
                )


async def check_evictions(target: AsyncCluster[bytes], preflight: PreflightResult) -> None:
    """Raise TargetError if the target has evicted keys since the preflight check."""
    with as_target_error("the cluster is not responding"):
        evicted = await _count_evicted(target) - preflight.target_evicted
    if evicted > 0:
        raise TargetError(
            f"the cluster is out of memory: it evicted keys during the import ({evicted}); raise "
            "its maxmemory"
        )


async def _count_evicted(target: AsyncCluster[bytes]) -> int:
    stats = await gather(lambda node: info(target, node, "stats"), target.primaries)
    return sum(int(each.get("evicted_keys", 0)) for each in stats)


async def info(cluster: AsyncCluster[bytes], node: Address, section: str = "default") -> Mapping[str, str]:
    """Return the fields of one section of a node's INFO. Raises ClusterError."""
    reply: bytes | str = await cluster.execute("INFO", section, node=node)
    return parse_info_fields(reply.decode("utf-8", "replace") if isinstance(reply, bytes) else reply)


async def _count_keys_by_database(cluster: AsyncCluster[bytes]) -> Counter[int]:
    counts: Counter[int] = Counter()
    for primary in cluster.primaries:
        counts.update(keys_by_database(await info(cluster, primary, "keyspace")))
    return counts


async def count_keys(cluster: AsyncCluster[bytes]) -> int:
    """Return the key count of the client's database on all primaries. Raises ClusterError."""
    return sum(raise_first_error(await cluster.execute_all("DBSIZE")))
