"""Verifies that the target matches the source, mostly while the source is still receiving writes.

An unmodified key must be equal on both sides once the target has caught up to the point at which the key was
read from the source. Modified keys are tracked in ``changes`` and checked again. When writes stop, only the
most recently modified keys remain to be compared.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence

import attrs
import trio

from pycluster.client import AsyncCluster
from pycluster.transfer.changes import ChangeTracker
from pycluster.transfer.concurrency import gather
from pycluster.transfer.copying import copy_keys
from pycluster.transfer.errors import VerificationError
from pycluster.transfer.preflight import count_keys
from pycluster.transfer.values import ValueSample, execute_pipeline, sample_same_elements, sample_values

KEY_BATCH_SIZE = 500
VALUE_BATCH_SIZE = 200
CONCURRENT_BATCHES = 4
"""The number of batches compared concurrently, so that one can be read while others wait for the target."""
FULL_COMPARE_KEYS_MAX = 100_000
"""Above this key count, only the modified values and a sample of all values are compared."""
SAMPLE_KEYS = 1_000
CONVERGED_CHANGES_MAX = 200
"""This many modified keys can be left for the write pause. Comparing them takes tens of milliseconds."""
PENDING_CHANGES_MAX = 300_000
"""The maximum number of modified keys awaiting comparison, which bounds the memory used for key names."""
PAUSE_COMPARE_KEYS_MAX = 500
"""The maximum number of modified keys to compare during the write pause. More keys remain only if writes
arrive about as fast as keys can be compared, and clients should not wait for all of them.
"""
CONVERGENCE_RATIO = 0.5
"""Stop once a round leaves more than this fraction of the changes: writes are keeping pace with the
comparison.
"""


@attrs.frozen(kw_only=True)
class VerificationResult:
    """The result of a successful verification: the source's key count, the values compared and the keys
    copied again.
    """

    keys: int
    compared_values: int
    recopied_keys: int

    def __add__(self, other: VerificationResult) -> VerificationResult:
        return VerificationResult(
            keys=self.keys + other.keys,
            compared_values=self.compared_values + other.compared_values,
            recopied_keys=self.recopied_keys + other.recopied_keys,
        )


class Comparison:
    """Compares one database of the source and the target of an import.

    Args:
        source, target: Clients for both sides.
        changes: The keys that the replication streams modify in the meantime.
        catch_up: Waits until the target has everything that the sources had at the time of the call.
        target_was_empty: Whether all of the target's keys came from the source.
    """

    def __init__(
        self,
        source: AsyncCluster[bytes],
        target: AsyncCluster[bytes],
        changes: ChangeTracker,
        catch_up: Callable[[], Awaitable[None]],
        *,
        target_was_empty: bool,
    ) -> None:
        self._source = source
        self._target = target
        self._changes = changes
        self._catch_up = catch_up
        self._target_was_empty = target_was_empty
        self._different: set[bytes] = set()
        self._compared = 0
        self._recopied = 0
        self.keys_done = 0
        """The number of source keys that have been checked against the target."""
        self._gaps = 0
        self._all_compared = False

    def needs_full_comparison(self, gaps: int) -> bool:
        """Return whether a full comparison is needed. ``gaps`` counts the times that changes may have been
        missed.
        """
        return not self._all_compared or gaps != self._gaps

    def reset(self) -> None:
        """Require another full comparison."""
        self._all_compared = False

    async def compare_all(self, gaps: int) -> None:
        """Check that every source key exists in the target, and vice versa.

        Args:
            gaps: See :meth:`needs_full_comparison`.

        Raises:
            ClusterError, TransferError: see :meth:`finish`.
        """
        if gaps != self._gaps:
            self._changes.mark_all_stale()
        self._gaps, self._all_compared, self.keys_done = gaps, True, 0
        self._changes.all_compared = True
        all_values = await count_keys(self._source) <= FULL_COMPARE_KEYS_MAX
        async for keys in _scan(self._source):
            exists_replies = await execute_pipeline(self._target, [("EXISTS", key) for key in keys])
            self._changes.touch(
                key for key, exists in zip(keys, exists_replies, strict=True) if all_values or not exists
            )
            self.keys_done += len(keys)
            await self._limit_pending_changes()
        if not all_values:
            self._changes.touch(await _sample(self._source))
        if self._target_was_empty and await count_keys(self._source) != await count_keys(self._target):
            async for keys in _scan(self._target):
                exists_replies = await execute_pipeline(self._source, [("EXISTS", key) for key in keys])
                self._changes.touch(
                    key for key, exists in zip(keys, exists_replies, strict=True) if not exists
                )
                await self._limit_pending_changes()

    async def converge(self) -> None:
        """Compare and copy modified keys until few remain or their number stops shrinking."""
        before = float("inf")
        while CONVERGED_CHANGES_MAX < len(self._changes) <= before * CONVERGENCE_RATIO:
            before = len(self._changes)
            await self._compare_changes()

    async def finish(self) -> VerificationResult:
        """Run the final comparison and return the result. Writes must be paused and the target caught up.

        Raises:
            VerificationError: a key differs.
            TargetError: the target rejected a key.
            ClusterError: the source or the target is not responding.
        """
        await self._copy_stale_keys()
        touched = self._changes.take_touched()
        keys = sorted({*touched[:: len(touched) // PAUSE_COMPARE_KEYS_MAX + 1], *self._different})
        different = await self._find_differences(keys)
        if different:
            # These keys were written just before the pause and did not replicate correctly. Copy them and
            # compare again.
            self._changes.mark_dirty(different)
            await self._copy_stale_keys()
            different = await self._find_differences(list(different))
        for key, (on_source, on_target) in different.items():
            raise VerificationError(
                f"key {key!r} differs: it is {_describe_value(on_source)} on the source and "
                f"{_describe_value(on_target)} in the cluster"
            )
        # `count_keys` would spend another round trip of the pause on reloading the slots.
        counts = await gather(lambda node: self._source.execute("DBSIZE", node=node), self._source.primaries)
        return VerificationResult(
            keys=sum(counts),
            compared_values=self._compared,
            recopied_keys=self._recopied,
        )

    async def _limit_pending_changes(self) -> None:
        if len(self._changes) > PENDING_CHANGES_MAX:
            await self._compare_changes()

    async def _compare_changes(self) -> None:
        different = await self._find_differences(self._changes.take_touched(), wait=True)
        # Keys modified since they were read will be compared or copied again anyway.
        mismatched = different.keys() - self._changes.touched - self._changes.stale
        self._changes.mark_dirty(mismatched)
        self._different |= mismatched
        if self._changes.stale:
            # In-flight commands for these keys must not arrive after the copy.
            await self._catch_up()
            await self._copy_stale_keys()

    async def _find_differences(
        self, keys: Sequence[bytes], *, wait: bool = False
    ) -> dict[bytes, tuple[ValueSample, ValueSample]]:
        """Return the keys that differ, each with its source and target values."""
        different: dict[bytes, tuple[ValueSample, ValueSample]] = {}
        batches = (keys[at : at + VALUE_BATCH_SIZE] for at in range(0, len(keys), VALUE_BATCH_SIZE))

        async def compare_batches() -> None:
            for batch in batches:
                on_source = await sample_values(self._source, batch)
                if wait:
                    await self._catch_up()
                on_target = await sample_same_elements(self._target, batch, on_source)
                for key, source_value, target_value in zip(batch, on_source, on_target, strict=True):
                    if not source_value.matches(target_value):
                        different[key] = (source_value, target_value)
                self._compared += len(batch)

        async with trio.open_nursery() as tasks:
            for _ in range(CONCURRENT_BATCHES):
                tasks.start_soon(compare_batches)
        for key, (source_value, _target_value) in different.items():
            is_settled = key not in self._changes.dirty and key not in self._changes.touched
            if source_value.kind == "none" and is_settled and not self._gaps:
                raise VerificationError(f"key {key!r} exists in the cluster but not on the source")
        return different

    async def _copy_stale_keys(self) -> None:
        keys = self._changes.take_stale()
        self._recopied += len(keys)
        await copy_keys(self._source, self._target, keys)


async def _scan(cluster: AsyncCluster[bytes]) -> AsyncIterator[list[bytes]]:
    batch: list[bytes] = []
    async for key in cluster.scan_iter(count=KEY_BATCH_SIZE):
        batch.append(key)
        if len(batch) == KEY_BATCH_SIZE:
            yield batch
            batch = []
    if batch:
        yield batch


async def _sample(cluster: AsyncCluster[bytes]) -> set[bytes]:
    primaries = cluster.primaries
    keys = {
        await cluster.execute("RANDOMKEY", node=node)
        for node in primaries
        for _ in range(SAMPLE_KEYS // len(primaries))
    }
    return keys - {None}


def _describe_value(value: ValueSample) -> str:
    if value.kind == "none":
        return "missing"
    text = repr(value.part)
    return f"a {value.kind} of length {value.size}, {text if len(text) <= 100 else text[:97] + '...'}"
