"""Verifies that the target matches the source, mostly while the source is still receiving writes.

An unmodified key must be equal on both sides once the target has caught up to the point at which the key was
read from the source. Modified keys are tracked in ``changes`` and checked again. When writes stop, only the
most recently modified keys remain to be compared.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence

import attrs
import trio

from pycluster.client import AsyncCluster
from pycluster.transfer.changes import Changes
from pycluster.transfer.copying import copy_keys
from pycluster.transfer.errors import ProofError
from pycluster.transfer.survey import count_keys
from pycluster.transfer.values import Look, ask, look, look_again

KEYS_AT_ONCE = 500
VALUES_AT_ONCE = 200
LOOKS_AT_ONCE = 4
"""The number of batches compared concurrently, so that one can be read while others wait for the target."""
ALL_VALUES_KEYS_MAX = 100_000
"""Above this key count, only a sample of the values and the modified values are compared."""
SAMPLE_KEYS = 1_000
CHANGES_SMALL = 200
"""This many modified keys can be left for the write pause. Comparing them takes tens of milliseconds."""
CHANGES_LARGE = 300_000
"""The maximum number of modified keys awaiting comparison, which bounds the memory used for key names."""
PAUSE_VALUES_MAX = 500
"""The maximum number of modified keys to compare during the write pause. More remain only if writes arrive
about as fast as keys can be compared, and clients should not wait for all of them.
"""
SHRINKING = 0.5
"""Stop once a round leaves more than this fraction of the changes: writes are keeping pace with the
comparison.
"""


@attrs.frozen(kw_only=True)
class Proof:
    """The result of a successful verification: the source's key count, the values compared and the keys
    copied again.
    """

    keys: int
    compared_values: int
    recopied_keys: int


class Comparison:
    """Compares the source and the target of an import.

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
        changes: Changes,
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

    def is_due(self, gaps: int) -> bool:
        """Return whether a full comparison is needed. ``gaps`` counts the times that changes may have been
        missed.
        """
        return not self._all_compared or gaps != self._gaps

    def forget(self) -> None:
        """Require another full comparison."""
        self._all_compared = False

    async def compare_all(self, gaps: int) -> None:
        """Check that every source key exists in the target, and vice versa.

        Args:
            gaps: See :meth:`is_due`.

        Raises:
            ClusterError, TransferError: see :meth:`finish`.
        """
        if gaps != self._gaps:
            self._changes.mark_all_stale()
        self._gaps, self._all_compared, self.keys_done = gaps, True, 0
        self._changes.all_compared = True
        all_values = await count_keys(self._source) <= ALL_VALUES_KEYS_MAX
        async for keys in _scan(self._source):
            there = await ask(self._target, [("EXISTS", key) for key in keys])
            self._changes.touch(
                key for key, is_there in zip(keys, there, strict=True) if all_values or not is_there
            )
            self.keys_done += len(keys)
            await self._not_too_many()
        if not all_values:
            self._changes.touch(await _sample(self._source))
        if self._target_was_empty and await count_keys(self._source) != await count_keys(self._target):
            async for keys in _scan(self._target):
                there = await ask(self._source, [("EXISTS", key) for key in keys])
                self._changes.touch(key for key, is_there in zip(keys, there, strict=True) if not is_there)
                await self._not_too_many()

    async def settle(self) -> None:
        """Compare and copy modified keys until few remain or their number stops shrinking."""
        before = float("inf")
        while CHANGES_SMALL < len(self._changes) <= before * SHRINKING:
            before = len(self._changes)
            await self._look_at_changes()

    async def finish(self) -> Proof:
        """Run the final comparison and return the result. Writes must be paused and the target caught up.

        Raises:
            ProofError: a key differs.
            TargetError: the target rejected a key.
            ClusterError: the source or the target is not responding.
        """
        await self._copy_stale()
        touched = self._changes.take_touched()
        keys = sorted({*touched[:: len(touched) // PAUSE_VALUES_MAX + 1], *self._different})
        different = await self._different_of(keys)
        if different:
            # These keys were written just before the pause and did not replicate correctly. Copy them and
            # compare again.
            self._changes.mark_dirty(different)
            await self._copy_stale()
            different = await self._different_of(list(different))
        for key, (theirs, ours) in different.items():
            raise ProofError(
                f"key {key!r} differs: it is {_shown(theirs)} on the source and {_shown(ours)} in the cluster"
            )
        return Proof(
            keys=await count_keys(self._source),
            compared_values=self._compared,
            recopied_keys=self._recopied,
        )

    async def _not_too_many(self) -> None:
        if len(self._changes) > CHANGES_LARGE:
            await self._look_at_changes()

    async def _look_at_changes(self) -> None:
        different = await self._different_of(self._changes.take_touched(), wait=True)
        # Keys modified since they were read will be compared or copied again anyway.
        lost = different.keys() - self._changes.touched - self._changes.stale
        self._changes.mark_dirty(lost)
        self._different |= lost
        if self._changes.stale:
            # In-flight commands for these keys must not arrive after the copy.
            await self._catch_up()
            await self._copy_stale()

    async def _different_of(
        self, keys: Sequence[bytes], *, wait: bool = False
    ) -> dict[bytes, tuple[Look, Look]]:
        """Return the keys that differ, each with its source and target values."""
        different: dict[bytes, tuple[Look, Look]] = {}
        portions = (keys[at : at + VALUES_AT_ONCE] for at in range(0, len(keys), VALUES_AT_ONCE))

        async def compare_portions() -> None:
            for some in portions:
                theirs = await look(self._source, some)
                if wait:
                    await self._catch_up()
                ours = await look_again(self._target, some, theirs)
                for key, one, other in zip(some, theirs, ours, strict=True):
                    if not one.is_like(other):
                        different[key] = (one, other)
                self._compared += len(some)

        async with trio.open_nursery() as tasks:
            for _ in range(LOOKS_AT_ONCE):
                tasks.start_soon(compare_portions)
        for key, (one, _other) in different.items():
            is_settled = key not in self._changes.dirty and key not in self._changes.touched
            if one.kind == "none" and is_settled and not self._gaps:
                raise ProofError(f"key {key!r} exists in the cluster but not on the source")
        return different

    async def _copy_stale(self) -> None:
        keys = self._changes.take_stale()
        self._recopied += len(keys)
        await copy_keys(self._source, self._target, keys)


async def _scan(cluster: AsyncCluster[bytes]) -> AsyncIterator[list[bytes]]:
    some: list[bytes] = []
    async for key in cluster.scan_iter(count=KEYS_AT_ONCE):
        some.append(key)
        if len(some) == KEYS_AT_ONCE:
            yield some
            some = []
    if some:
        yield some


async def _sample(cluster: AsyncCluster[bytes]) -> set[bytes]:
    primaries = cluster.primaries
    keys = {
        await cluster.execute("RANDOMKEY", node=node)
        for node in primaries
        for _ in range(SAMPLE_KEYS // len(primaries))
    }
    return keys - {None}


def _shown(look: Look) -> str:
    if look.kind == "none":
        return "missing"
    text = repr(look.part)
    return f"a {look.kind} of length {look.size}, {text if len(text) <= 100 else text[:97] + '...'}"
