"""Takes a backup: snapshots of all shards, concurrently for a folder and sequentially for a stream."""

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import FIRST_EXCEPTION, Future, ThreadPoolExecutor, wait
from functools import partial
from typing import Any

import attrs

from pycluster.client import Address, Cluster, ClusterError
from pycluster.client.errors import NoPermissionError
from pycluster.runtime import clock
from pycluster.runtime.parsing.info import dataset_bytes, keys_by_database
from pycluster.transfer.backup.coverage import MigratingSlots, Snapshot, covered_slots, open_slots
from pycluster.transfer.backup.key_count import keys_min
from pycluster.transfer.backup.manifest import BackupError, DataSet, Part
from pycluster.transfer.backup.open_slot_keys import OpenSlotKeys
from pycluster.transfer.backup.snapshot_link import SnapshotLink
from pycluster.transfer.backup.source_client import SourceClient
from pycluster.transfer.backup.sources import (
    ALL_SLOTS,
    BackupSource,
    fetch_functions,
    info,
    keys_by_slot,
    up_to_date_nodes,
)
from pycluster.transfer.backup.writer import BackupWriter
from pycluster.transfer.errors import SourceError, StaleDataError
from pycluster.transfer.freshness import FreshnessVerifier, Position, is_pycluster_node, verify
from pycluster.transfer.proxy_ports import is_single_shard_proxy, reject_proxy_source
from pycluster.transfer.sentinels import check_sentinels
from pycluster.transfer.slot_ownership import OPEN_SLOTS_HINT, Peer, format_slot_bitmap

CONCURRENCY_MAX = 4
"""The maximum number of concurrent snapshots. During a snapshot, a server retains the old values of modified
keys.
"""
ROUNDS_MAX = 20
ROUND_PAUSE_S = 0.5
"""The delay before retrying failed or migrated slots, long enough for a new primary to take over."""
NO_PROGRESS_MS_MAX = 30_000
"""The backup fails once rounds without progress have taken this long in total. Timeouts make such rounds
slow.
"""
PROGRESS_INTERVAL_S = 0.25
KEEPALIVE_INTERVAL_MS = 10_000


class Snapshotter:
    """Takes snapshots and writes them to a backup.

    Args:
        writer: the backup's destination.
        on_progress: called with the bytes copied and the estimated total.
        requires_sentinel: whether a Sentinel must confirm the source's primary.

    Attributes:
        warnings: Messages that do not make the backup fail.
        sentinel_result: The result of `check_sentinels`; empty if the source is not a standalone server.
        is_pycluster_source: Whether the source is a pycluster cluster, which may have other keyspaces.
    """

    def __init__(
        self,
        writer: BackupWriter,
        on_progress: Callable[[int, int], None],
        *,
        requires_sentinel: bool = False,
    ) -> None:
        self._requires_sentinel = requires_sentinel
        self._writer = writer
        self._on_progress = on_progress
        self._links: list[SnapshotLink] = []
        self._names: set[str] = set()
        self._last_error: SourceError | None = None
        self._expected_bytes = 0
        self.warnings: list[str] = []
        self.sentinel_result = ""
        self.is_pycluster_source = False

    @property
    def copied_bytes(self) -> int:
        """The bytes received so far, across all snapshots."""
        return sum(link.received_bytes for link in self._links)

    def take_snapshots(self, source: SourceClient, plain_port: int = 0) -> DataSet:
        """Back up a cluster or a standalone server. Blocking.

        Raises:
            SourceError: some of the data could not be copied.
            BackupError: a snapshot failed partway through a stream, which cannot be rewound.
            OSError: the backup cannot be written.
            ClusterError: no node responds.
        """
        has_slots = source.query(self._check_source)
        missing, parts, no_progress_ms = ALL_SLOTS, list[Part](), 0
        for attempt in range(ROUNDS_MAX):
            started_ms, copied_bytes = clock.monotonic_ms(), self.copied_bytes
            if attempt:
                time.sleep(ROUND_PAUSE_S)
                source.reconnect()
            self._last_error, client = None, source.client
            origin = BackupSource(client, FreshnessVerifier(client.options), plain_port, has_slots)
            new_parts, slots = self._run_round(origin, missing)
            parts += new_parts
            missing &= ~slots
            if not missing:
                functions = source.query(fetch_functions)
                return DataSet(plain_port=plain_port, parts=tuple(parts), functions=functions)
            if self.copied_bytes == copied_bytes:
                no_progress_ms += clock.monotonic_ms() - started_ms
            if no_progress_ms > NO_PROGRESS_MS_MAX:
                break
        raise self._last_error or SourceError(
            f"slots {format_slot_bitmap(missing)} have no owner, or keep migrating"
        )

    def _check_source(self, client: Cluster[bytes]) -> bool:
        """Check that the source can be backed up, and return whether it has slots."""
        fields = info(client, client.primaries[0], "default")
        if not is_single_shard_proxy(fields):
            reject_proxy_source(fields)
        has_slots = fields.get("cluster_enabled") == "1"
        verify(client.options, lambda verifier: verifier.check_quorum(client.primaries[0]))
        self.is_pycluster_source = is_pycluster_node(fields)
        if self._requires_sentinel or not (has_slots or self.is_pycluster_source):
            self._check_sentinels(client)
        return has_slots

    def _check_sentinels(self, client: Cluster[bytes]) -> None:
        primary = verify(client.options, lambda verifier: verifier.primary_of(client.primaries[0]))
        self.sentinel_result = check_sentinels(client.options, primary, is_required=self._requires_sentinel)

    def _run_round(self, origin: BackupSource, missing: int) -> tuple[list[Part], int]:
        """Try once to copy the `missing` slots. Return the files written and the slots that they fully
        cover.
        """
        owners = self._try_job(origin.slots_by_primary) or {}
        jobs = [
            partial(self._snapshot_owned_slots, origin, owner, slots & missing)
            for owner, slots in owners.items()
            if slots & missing
        ]
        snapshots = self._copy_all(jobs)
        # Snapshot the importing nodes last: a key missing from the owner's snapshot has reached the importing
        # node by now.
        migrations = [migration for snapshot in snapshots for migration in snapshot.migrations]
        supplements = self._copy_all(
            [partial(self._snapshot_importing_node, origin, migration) for migration in migrations]
        )
        completed = sum(snapshot.slots for snapshot in supplements)
        parts, copied = list[Part](), 0
        for snapshot in snapshots:
            shared = completed & sum(migration.slots for migration in snapshot.migrations)
            parts.append(
                snapshot.manifest_part(snapshot.slots | shared, shared) if origin.has_slots else snapshot.part
            )
            copied |= snapshot.slots | shared
        parts += [
            attrs.evolve(
                snapshot.without_keys_of(snapshots).manifest_part(snapshot.slots), is_supplement=True
            )
            for snapshot in supplements
        ]
        return parts, copied

    def _copy_all(self, jobs: Sequence[Callable[[], Snapshot]]) -> list[Snapshot]:
        """Run the jobs and return the snapshots of those that succeed."""
        pool = ThreadPoolExecutor(1 if self._writer.is_sequential else CONCURRENCY_MAX)
        try:
            futures = [pool.submit(self._try_job, job) for job in jobs]
            self._watch(futures)
            return [snapshot for future in futures if (snapshot := future.result()) is not None]
        finally:
            for link in self._links:
                link.abort()
            # Do not wait for a thread that may be blocked writing to an unread stream.
            pool.shutdown(wait=not self._writer.is_sequential, cancel_futures=True)

    def _watch(self, futures: Iterable[Future[Any]]) -> None:
        """Report progress and send keepalives until all jobs are done or one fails fatally."""
        last_keepalive_ms = clock.monotonic_ms()
        while True:
            done, running = wait(futures, PROGRESS_INTERVAL_S, FIRST_EXCEPTION)
            self._on_progress(self.copied_bytes, self._expected_bytes)
            if not running or any(future.exception() for future in done):
                return
            if clock.monotonic_ms() - last_keepalive_ms > KEEPALIVE_INTERVAL_MS:
                last_keepalive_ms = clock.monotonic_ms()
                for link in self._links:
                    link.keep_alive()

    def _try_job[T](self, job: Callable[[], T]) -> T | None:
        """Run a job. On a retryable error, record the error and return None."""
        try:
            return job()
        except NoPermissionError:
            raise
        except (SourceError, ClusterError) as exc:
            self._last_error = SourceError(str(exc))
            return None

    def _snapshot_owned_slots(self, origin: BackupSource, primary: Address, slots: int) -> Snapshot:
        """Snapshot `slots` from the shard that owns them. Raises SourceError or ClusterError."""
        before = origin.state_before_snapshot(primary)
        migrations = [
            migration
            for peer, migrating in before.ownership.migrating.items()
            if migrating & slots and (migration := self._inspect_migration(origin, peer, migrating & slots))
        ]
        stable = slots & before.ownership.stable_slots
        for peer, strays in origin.stray_slots(primary, before.ownership, stable).items():
            self._last_error = _open_slots_error(
                strays, peer, "that node is importing them, but their owner is not migrating them"
            )
            stable &= ~strays
        moved_error = SourceError(
            f"slots {format_slot_bitmap(slots)} of {primary} keep migrating: try again when the "
            "migration has finished"
        )
        if not (stable or migrations):
            raise (self._last_error or moved_error) if slots & before.ownership.slots else moved_error
        with self._start_snapshot(origin, primary) as link:
            # Count keys before checking slot ownership, so that the counts of all covered slots are complete.
            slot_key_counts = keys_by_slot(origin.client, primary, slots) if origin.has_slots else {}
            after = origin.state_after_snapshot(primary)
            # Slots that left before the snapshot started may be missing from the snapshot. The next round
            # copies them from their new owner.
            covered, still_open = stable & covered_slots(before, after), open_slots(before, after)
            migrations = [
                attrs.evolve(migration, slots=both)
                for migration in migrations
                if (both := migration.slots & still_open.get(migration.peer, 0))
            ]
            migrating = sum(migration.slots for migration in migrations)
            if not (wanted := covered | migrating):
                raise moved_error
            return attrs.evolve(
                self._write(origin, primary, link, wanted, slot_key_counts, migrating=migrating),
                slots=covered,
                migrations=migrations,
            )

    def _inspect_migration(self, origin: BackupSource, peer: Peer, slots: int) -> MigratingSlots | None:
        """Read the counters of the node that is importing `slots`, or record the error and return None."""
        try:
            if peer.address is not None:
                return MigratingSlots(slots, peer, peer.address, origin.migration_counters(peer.address))
            self._last_error = _open_slots_error(slots, peer, "its address is unknown")
        except ClusterError as exc:
            self._last_error = _open_slots_error(slots, peer, str(exc))
        return None

    def _snapshot_importing_node(self, origin: BackupSource, migration: MigratingSlots) -> Snapshot:
        """Snapshot the importing node, for the keys that have already left the owner. Raises SourceError."""
        try:
            with self._start_snapshot(origin, migration.address) as link:
                slot_key_counts = keys_by_slot(origin.client, migration.address, migration.slots)
                after = origin.state_after_snapshot(migration.address)
                if not after.counters.sent_no_keys_since(migration.counters):
                    raise SourceError("keys are also being migrated away from that node")
                if not (slots := migration.slots & (after.ownership.importing | after.ownership.slots)):
                    raise SourceError("that node is not importing them")
                if slots != migration.slots:
                    self._last_error = _open_slots_error(
                        migration.slots & ~slots, migration.peer, "that node is not importing them"
                    )
                return self._write(
                    origin,
                    migration.address,
                    link,
                    slots,
                    slot_key_counts,
                    migrating=slots,
                    suffix="-arrived",
                )
        except (SourceError, ClusterError) as exc:
            raise _open_slots_error(migration.slots, migration.peer, str(exc)) from exc

    def _write(
        self,
        origin: BackupSource,
        source: Address,
        link: SnapshotLink,
        slots: int,
        slot_key_counts: Mapping[int, int],
        *,
        migrating: int,
        suffix: str = "",
    ) -> Snapshot:
        """Write a started snapshot of `source`'s data to the file for `slots`, of which `migrating` are
        open. Raises SourceError or ClusterError.
        """
        unix_ms = clock.unix_ms()
        expected_keys = keys_min(link.position, info(origin.client, source, "default"))
        fields = info(origin.client, link.address, "default")
        databases = keys_by_database(fields)
        memory_bytes = dataset_bytes(fields)
        saved_bytes = int(fields.get("value_compression_saved_bytes", 0))
        self._expected_bytes += memory_bytes + saved_bytes
        stem = origin.file_stem(slots) + suffix
        while stem in self._names:
            # An earlier round wrote a file with this name, but did not cover all of its slots.
            stem += "-again"
        name = f"{stem}.rdb"
        found = OpenSlotKeys(migrating)

        def write(chunk: memoryview) -> None:
            file.write(chunk)
            found.feed(chunk)

        try:
            with self._writer.create_file(name) as file:
                self._check_key_count(source, link.copy_to(write), expected_keys)
        except SourceError as exc:
            if self._writer.is_sequential:
                raise BackupError(
                    f"{exc}; a stream cannot be rewound, so the backup must be run again"
                ) from exc
            raise
        self._names.add(stem)
        memory_bytes = self._measure_again(origin.client, link.address, memory_bytes)
        # `used_memory_dataset` can omit large values while they are being sent.
        memory_bytes = max(memory_bytes, file.bytes_count - saved_bytes)
        part = Part(
            file=name,
            # In a cluster, keys are counted later, per slot.
            keys=0 if origin.has_slots else sum(databases.values()),
            databases=tuple(databases),
            memory_bytes=memory_bytes,
            saved_bytes=saved_bytes,
            size_bytes=file.bytes_count,
            unix_ms=unix_ms,
        )
        if found.keys is not None:
            # Keys keep moving, so only the file has the right counts for open slots.
            slot_key_counts = {
                slot: len(found.keys.get(slot, ())) if migrating >> slot & 1 else count
                for slot, count in slot_key_counts.items()
            }
        return Snapshot(
            part=part,
            slot_key_counts=slot_key_counts,
            keys_total=sum(databases.values()),
            slots=slots,
            open_slot_keys=found.keys or {},
        )

    def _measure_again(self, client: Cluster[bytes], node: Address, first_bytes: int) -> int:
        """Return the memory of a node's data after its snapshot. `first_bytes` can include queued output."""
        try:
            return min(first_bytes, dataset_bytes(info(client, node, "default")))
        except ClusterError as exc:
            self.warnings.append(
                f"the snapshot of {node} is complete, but `restore` may overestimate the memory that it "
                f"needs, because the node did not reply afterwards: {exc}"
            )
            return first_bytes

    def _check_key_count(self, source: Address, copied: int | None, expected: int) -> None:
        if copied is None:
            self.warnings.append(
                f"the key count of {source} was not verified: its snapshot has an RDB version or a type "
                "that `restore` cannot read"
            )
        elif copied < expected:
            raise SourceError(
                f"the snapshot of {source} is incomplete: it has {copied} keys, but the source reports at "
                f"least {expected}"
            )

    def _start_snapshot(self, origin: BackupSource, source: Address) -> SnapshotLink:
        """Start a snapshot that is verified to be current. Raises `SourceError` or `ClusterError`.

        `source` is a primary, unless the user specified a replica of a standalone server.
        """
        primary = source if origin.has_slots else origin.verifier.primary_of(source)
        current = origin.verifier.check_primary(primary)
        error: SourceError = StaleDataError(source, f"it lags behind its primary {primary}")
        for address in up_to_date_nodes(origin, source, current):
            try:
                return self._open_link(origin, address, primary, current)
            except SourceError as exc:
                # A replica may have lost its primary, or be busy: try the next node.
                error = exc
        raise error

    def _open_link(
        self, origin: BackupSource, address: Address, primary: Address, current: Position
    ) -> SnapshotLink:
        """Start a snapshot at `address` that includes the position `current` of `primary`."""
        link = SnapshotLink(address, origin.client.options)
        self._links.append(link)
        try:
            link.begin()
            # A primary starts a new replication history when its first replica connects.
            is_new_history = address == primary and link.position.replication_id != current.replication_id
            if not (is_new_history or link.position.includes(current)):
                raise StaleDataError(address, "its snapshot is older than the start of the backup")
            origin.verifier.check_copied_position(primary, link.position)
        except BaseException:
            link.close()
            raise
        return link


def _open_slots_error(slots: int, peer: Peer, reason: str) -> SourceError:
    return SourceError(
        f"slots {format_slot_bitmap(slots)} are open, and their keys on {peer} cannot be copied ({reason}): "
        f"{OPEN_SLOTS_HINT}"
    )
